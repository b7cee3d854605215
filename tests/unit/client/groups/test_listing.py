"""How the console and `odradek groups` treat a broker that does not list its groups."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from odradek.broker.console.api.groups import groups as console_groups
from odradek.cli.admin import groups as command
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.list_groups import ListedGroup, ListGroupsResponse
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed
from tests.support.commands import run

UNAVAILABLE = ListGroupsResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)


def listed(name, code=ErrorCode.NONE):
    return ListGroupsResponse(error_code=code, groups=[ListedGroup(group_id=name, group_state="Empty")])


def client_with(*answers):
    """Each broker gives its response, or raises its exception."""
    asked = []

    def call_broker(broker, *_):
        asked.append(broker)
        if isinstance(answers[broker], Exception):
            raise answers[broker]
        return answers[broker]

    return SimpleNamespace(brokers=lambda: range(len(answers)), call_broker=call_broker, asked=asked)


def list_with(monkeypatch, client):
    monkeypatch.setattr(command, "cluster", lambda _: nullcontext(client))
    return run("groups", "list", "--bootstrap-server", "127.0.0.1:1")


def test_the_console_names_the_silent_brokers_and_shows_the_groups_of_the_others():
    client = client_with(
        ConnectionFailed("refused"),
        listed("b"),
        UnsupportedVersion("too old"),
        ApiError(ErrorCode.BROKER_NOT_AVAILABLE, "gone"),
        UNAVAILABLE,
        listed("a", ErrorCode.COORDINATOR_LOAD_IN_PROGRESS),
    )
    assert console_groups(client, None) == {
        "groups": [["a", "classic", "Empty", 5], ["b", "classic", "Empty", 1]],
        "silent": {0: "refused", 2: "too old", 3: "gone", 4: "COORDINATOR_NOT_AVAILABLE"},
    }


def test_the_console_raises_a_failed_login():
    with pytest.raises(AuthenticationFailed):
        console_groups(client_with(listed("a"), AuthenticationFailed("wrong password")), None)


def test_the_command_lists_the_groups_of_a_broker_that_is_loading(monkeypatch):
    done = list_with(monkeypatch, client_with(listed("beta"), listed("alpha", ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)))
    assert (done.code, [each for each in done.out.split() if each in ("alpha", "beta")]) == (0, ["alpha", "beta"])


def test_the_command_names_the_broker_that_responds_with_an_error(monkeypatch):
    done = list_with(monkeypatch, client_with(listed("a"), UNAVAILABLE))
    assert (done.code, "broker 1: " in done.err, "COORDINATOR_NOT_AVAILABLE" in done.err) == (1, True, True)


def test_the_command_waits_for_no_further_broker_after_a_silent_one():
    client = client_with(ConnectionFailed("refused"), listed("a"))
    with pytest.raises(ConnectionFailed):
        command._list(client, ())
    assert client.asked == [0]
