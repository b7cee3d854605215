"""The errors of the Python API name its arguments, not the flags of commands."""

import pytest

from odradek._calls.advice import for_python
from odradek.client.cures import CURES, describe
from odradek.network.protocol.errors import ErrorCode


@pytest.mark.parametrize("code", CURES, ids=lambda code: code.name)
def test_no_cure_names_a_flag_or_a_command(code):
    text = for_python(describe(code, "The disk of broker 1 is full" if code is ErrorCode.NOT_ENOUGH_REPLICAS else None))
    assert code.name in text
    assert "--" not in text
    assert "`odradek" not in text


def test_the_rest_of_a_cure_and_the_users_words_stay():
    assert "need offsets.topic.replication.factor=1" in for_python(describe(ErrorCode.COORDINATOR_NOT_AVAILABLE, None))
    assert for_python("topic --if-not-exists: no leader") == "topic --if-not-exists: no leader"
