"""Sessions of followers take the room of consumers' sessions, so who only says to be a follower gets none of these."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from odradek.broker.api.fetch import handle
from odradek.broker.fetching.fetch_contexts import SessionErrorContext
from odradek.broker.requests.registry import Call
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader
from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.network.server.connection_info import ConnectionInfo


@pytest.mark.parametrize(
    ("replica_id", "may_act_as_broker", "privileged"), [(2, True, True), (2, False, False), (-1, True, False)]
)
def test_who_gets_a_session_of_followers(replica_id: int, may_act_as_broker: bool, privileged: bool) -> None:
    asked: list[Any] = []
    responses: list[Any] = []

    def context(version: int, session_id: int, epoch: int, privileged: bool, *_: Any) -> SessionErrorContext:
        asked.append(privileged)
        return SessionErrorContext(ErrorCode.FETCH_SESSION_ID_NOT_FOUND)  # enough has been seen

    broker: Any = SimpleNamespace(
        authorizer=SimpleNamespace(allows_everything=False, authorize=lambda *_, **__: may_act_as_broker),
        fetch_manager=SimpleNamespace(context=context),
        fetch_max_bytes=1 << 20,
        replica_manager=SimpleNamespace(selects_replicas=False),
        metadata_cache=SimpleNamespace(snapshot=SimpleNamespace(topic_names={})),
    )
    raw: Any = SimpleNamespace(
        header=RequestHeader(1, 12, 1),
        connection=ConnectionInfo("id", principal="User:mallory"),
        dequeued_ns=1,
        respond=responses.append,
    )
    handle(Call(raw, FetchRequest(replica_id=replica_id, topics=[], forgotten_topics_data=[]), broker))
    assert [response.error_code for response in responses] == [ErrorCode.FETCH_SESSION_ID_NOT_FOUND]
    assert asked == [privileged]
