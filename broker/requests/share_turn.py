"""The ShareFetch or ShareAcknowledge requests of a turn: the acknowledgements of a share partition share one write.

Each request takes the general handler. A fetch continues once that write is replicated, so the waiting fetches are
also checked once for the turn instead of once for each request.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from odradek.broker.requests.context import BrokerContext
from odradek.broker.share_partitions.sessions import ShareSessions
from odradek.broker.share_partitions.state_sync import StateSync
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.handler_pool import run_request
from odradek.network.server.requests.request import Request

MAX_PARTITIONS: Final = 200
"""Of a session and its request together, if that is served on the event loop."""
_MAX_BYTES: Final = 16 << 10
"""Of a request that is decoded on the event loop."""


class ShareGroups:
    """`handle` is the group handler of both APIs; `serve` is the dispatcher's."""

    def __init__(self, broker: BrokerContext, serve: Callable[[Request], None]) -> None:
        self._broker = broker
        self._serve = serve

    def handle(self, requests: list[Request]) -> list[Request]:
        if not self._broker.features.has_kafka4:
            return requests
        declined, small, sessions = [], [], self._broker.share_partitions().sessions
        for request in requests:
            if _is_small(request, sessions):
                small.append(request)
            else:
                declined.append(request)
        waiting, postponed = iter(small), dict[StateSync, None]()
        if small and len(requests) > 1 and self._broker.replica_manager.disks.has_several:
            small[0].continue_in_turn(partial(self._serve_all, waiting, postponed))
            small[0].continue_in_turn(partial(_hand_over, waiting, postponed))
        else:
            self._serve_all(waiting, postponed)
        return declined

    def _serve_all(self, waiting: Iterator[Request], postponed: dict[StateSync, None]) -> None:
        with self._broker.share_partitions().shared_writes(postponed):
            for request in waiting:
                run_request(request, self._serve, request.responder.now_ns())


def _hand_over(waiting: Iterator[Request], postponed: dict[StateSync, None]) -> None:
    """Nothing is left unless a disk has stopped `_serve_all`. That may continue now: each request is taken once."""
    for request in waiting:
        request.dispatch_again()
    for sync in list(postponed):
        sync.run_apart()


def _is_small(request: Request, sessions: ShareSessions) -> bool:
    """A request that starts or ends its session is not: it may load or release any number of partitions."""
    if request.size > _MAX_BYTES:
        return False
    try:
        message = request.message
    except ProtocolError:
        return False
    session = sessions.get(message.group_id, message.member_id)
    if session is None or message.share_session_epoch <= 0:
        return False
    count = len(session.partitions)
    for topic in message.topics:
        count += len(topic.partitions)
    return count <= MAX_PARTITIONS
