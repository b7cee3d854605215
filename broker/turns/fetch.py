"""A turn's Fetch requests: which of them the event loop can afford. `broker.api.fetch` handles those as one group."""

from __future__ import annotations

from struct import Struct
from typing import Final

from odradek.broker.api._fetch_responses import MAX_COPIES_BYTES as MAX_COPIES_BYTES
from odradek.broker.api.fetch import _serve
from odradek.broker.fetching._encoding import MAX_COPIED_BYTES as MAX_COPIED_BYTES
from odradek.broker.fetching._parsing import Asked, Parsed, of_message, parse, session_position
from odradek.broker.fetching.old_consumers import FIRST_VERSION_OF_MAGIC_2
from odradek.broker.requests._failures import fail_request
from odradek.broker.requests.context import BrokerContext
from odradek.network.server.request import Request

_MAX_REQUEST_BYTES: Final = 64 << 10
"""Parsed in some milliseconds."""
MAX_SESSION_PARTITIONS: Final = 1_000
"""Of one request, with those of its session: a request of 40 bytes may ask for very many."""
_MAX_TURN_PARTITIONS: Final = 4_000
_SESSION: Final = Struct(">ii").unpack_from


class FetchGroups:
    """`handle` is the group handler of Fetch."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker

    def handle(self, requests: list[Request]) -> list[Request]:
        """Declines requests for very many partitions, and those whose records may need down-conversion."""
        broker = self._broker
        snapshot, size_of = broker.metadata_cache.snapshot, broker.fetch_manager.size_of
        alike: dict[tuple[int, bytes, bytes], Asked] = {}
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
            asked = key = None
            if len(requests) > 1:  # requests that differ only in their sessions are parsed once
                session_at = at + session_position(version) if version >= 7 else len(frame)
                key = (version, frame[at:session_at], frame[session_at + 8 :])
                asked = alike.get(key)
            try:
                if asked is not None:
                    parsed = (asked, *_SESSION(frame, session_at)) if version >= 7 else (asked, 0, -1)
                else:
                    names = snapshot.topic_names
                    parsed = parse(frame, at, version, names) or of_message(request.message, version, names)
                    asked = parsed[0]
                    if key is not None:
                        alike[key] = asked
            except Exception as error:
                fail_request(request, broker, error)
                continue
            cost = len(asked.wanted) + len(asked.forgotten)
            if parsed[2] > 0 and (held := size_of(parsed[1])) > cost:
                cost = held
            if cost > MAX_SESSION_PARTITIONS:
                declined.append(request)
                left -= len(asked.wanted) // 8  # parsing is a small part of the cost
            else:
                accepted.append((request, parsed))
                left -= cost
        if accepted:
            _serve(broker, snapshot, accepted, broker.quotas.is_active)
            if broker.action_queue.actions:  # a follower's progress may have completed a coordinator's append
                broker.action_queue.run()
        return declined
