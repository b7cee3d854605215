"""The names that a fault's error may have."""

import pytest

from odradek.client.errors import CommandError
from odradek.dev.faults.rules import Rule


@pytest.mark.parametrize("given", ["NOT_LEADER_OR_FOLLOWER", "NotLeaderOrFollower", "NOT_LEADER_FOR_PARTITION", 6, "6"])
def test_an_error_is_known_as_clients_name_it(given):
    assert Rule("Produce", error=given).checked(1).error == "NOT_LEADER_OR_FOLLOWER"


@pytest.mark.parametrize("given", [0, -195, True])
def test_a_code_that_no_broker_sends_is_refused(given):
    with pytest.raises(CommandError, match="there is no error"):
        Rule("Produce", error=given).checked(1)
