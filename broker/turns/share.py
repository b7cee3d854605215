"""The ShareFetch or ShareAcknowledge requests of a turn: the acknowledgements of a share partition share one write.

Each request takes the general handler. A fetch continues once that write is replicated, so the waiting fetches are
also checked once for the turn instead of once for each request.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.broker.internal_topic_names import SHARE_TOPIC
from odradek.broker.requests.context import BrokerContext
from odradek.broker.turns.produce import is_quick_to_append
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.handler_pool import run_request
from odradek.network.server.request import Request

MAX_PARTITIONS: Final = 200
"""Of a session and its request together, if that is served on the event loop."""


class ShareGroups:
    """`handle` is the group handler of both APIs; `serve` is the dispatcher's."""

    def __init__(self, broker: BrokerContext, serve: Callable[[Request], None]) -> None:
        self._broker = broker
        self._serve = serve

    def handle(self, requests: list[Request]) -> list[Request]:
        if not self._broker.features.has_kafka4 or not self._is_state_quick_to_append():
            return requests
        declined = []
        with self._broker.share_partitions().shared_writes():
            for request in requests:
                if self._is_small(request):
                    run_request(request, self._serve, request.responder.now_ns())
                else:
                    declined.append(request)
        return declined

    def _is_state_quick_to_append(self) -> bool:
        count = self._broker.metadata_cache.partition_count(SHARE_TOPIC) or 0
        log_of = self._broker.replica_manager.partitions.log_of
        log = next(filter(None, (log_of(SHARE_TOPIC, number) for number in range(count))), None)
        return log is None or is_quick_to_append(log.config)

    def _is_small(self, request: Request) -> bool:
        """A request that starts or ends its session is not: it may load or release any number of partitions."""
        try:
            message = request.message
        except ProtocolError:
            return False
        session = self._broker.share_partitions().sessions.get(message.group_id, message.member_id)
        if session is None or message.share_session_epoch <= 0:
            return False
        return len(session.partitions) + sum(len(topic.partitions) for topic in message.topics) <= MAX_PARTITIONS
