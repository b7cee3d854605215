"""A name that a client chose cannot move the cursor or forge a line in a command's output."""

import pytest

from odradek.network.client.cluster_client import TRANSACTION_COORDINATOR
from odradek.network.client.group_offsets import commit_offsets
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from tests.support import commands

NAME = "a\x1b]0;title\x07\nforged\x9b2J"
SHOWN = r"a\x1b]0;title\x07\nforged\x9b2J"


@pytest.fixture(scope="module")
def run(cluster):
    topic = cluster.create_topic()
    with cluster.client() as client:
        assert not any(commit_offsets(client, NAME, {(topic, 0): (0, "")}).values())
        request = InitProducerIdRequest(transactional_id=NAME, transaction_timeout_ms=60_000)
        assert not client.call_coordinator(NAME, TRANSACTION_COORDINATOR, request).error_code
    return lambda *arguments: commands.run(*arguments, "-b", cluster.bootstrap)


@pytest.mark.parametrize("command", ["groups list", "groups list --state", "groups describe", "transactions list"])
def test_control_characters_are_escaped(run, command):
    done = run(*command.split())
    assert done.code == 0
    assert SHOWN in done.out
    assert all(line.isprintable() and not line.startswith("forged") for line in (done.out + done.err).split("\n"))


def test_json_has_the_name_itself_and_no_control_character(run):
    done = run("groups", "list", "--json")
    assert [group["group"] for group in done.json] == [NAME]
    assert done.out.replace("\n", "").isprintable()
