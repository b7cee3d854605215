"""A turn's Fetch requests: which of them the event loop can afford. `serve` handles those as one group."""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.admission import serve
from odradek.broker.requests.fetch.old_consumers import FIRST_VERSION_OF_MAGIC_2
from odradek.broker.requests.fetch.wire import Asked, Parsed, of_message, parse, session_position
from odradek.broker.requests.fetch_session_cache import FINAL_EPOCH
from odradek.network.protocol.api import API, ApiKey
from odradek.network.server.requests.request import Request

_MAX_REQUEST_BYTES: Final = 64 << 10
"""Parsed in some milliseconds."""
MAX_SESSION_PARTITIONS: Final = 1_000
"""Of one request, with those of its session: a request of 40 bytes may ask for very many."""
_MAX_TURN_PARTITIONS: Final = 4_000
_SESSION: Final = Struct(">ii").unpack_from
_SESSION_AT: Final = [
    session_position(version) if version >= 7 else _MAX_REQUEST_BYTES
    for version in range(API[ApiKey.FETCH].max_version + 1)
]
"""By version; beyond the end of a request that has no session."""


class FetchGroups:
    """`handle` is the group handler of Fetch."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker

    def handle(self, requests: list[Request]) -> list[Request]:
        """Declines requests for very many partitions, and those whose records may need down-conversion."""
        broker = self._broker
        snapshot, size_of = broker.metadata_cache.snapshot, broker.fetch_bounds.size_of
        names = snapshot.topic_names
        alike: dict[tuple[int, bytes, bytes], Asked] | None = {} if len(requests) > 1 else None
        accepted: list[tuple[Request, Parsed]] = []
        declined = []
        left = _MAX_TURN_PARTITIONS
        for request in requests:
            version, at, frame = request.header.api_version, request.body_offset, request.frame
            if version < FIRST_VERSION_OF_MAGIC_2 or request.size > _MAX_REQUEST_BYTES or left <= 0:
                declined.append(request)
                continue
            if type(frame) is not bytes:
                frame = bytes(frame)
            asked = None
            if alike is not None:  # requests that differ only in their sessions are parsed once
                session_at = at + _SESSION_AT[version]
                key = version, frame[at:session_at], frame[session_at + 8 :]
                asked = alike.get(key)
            if asked is None:
                try:
                    parsed = parse(frame, at, version, names) or of_message(request.message, version, names)
                except Exception as error:
                    fail_request(request, broker, error)
                    continue
                asked, session_id, epoch = parsed
                if alike is not None:
                    alike[key] = asked
            else:
                session_id, epoch = _SESSION(frame, session_at) if version >= 7 else (0, FINAL_EPOCH)
            cost = asked.count
            if epoch > 0 and (held := size_of(session_id)) > cost:
                cost = held
            if cost > MAX_SESSION_PARTITIONS:
                declined.append(request)
                left -= asked.count // 8  # parsing is a small part of the cost
            else:
                accepted.append((request, (asked, session_id, epoch)))
                left -= cost
        if accepted:
            serve(broker, snapshot, accepted, broker.quotas.is_active)
            if broker.action_queue.actions:  # a follower's progress may have completed a coordinator's append
                broker.action_queue.run()
        return declined
