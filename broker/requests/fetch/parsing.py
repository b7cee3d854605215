"""What a Fetch request asks for, from the rows of the protocol codec."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from operator import attrgetter
from struct import Struct
from typing import Final

from odradek.broker.requests.fetch_session_cache import FINAL_EPOCH
from odradek.network.protocol.codec.rows import Row
from odradek.network.protocol.messages.fetch import FetchRequest
from odradek.network.server.requests.request import ParsedRequest, Request

FIRST_VERSION_WITH_TOPIC_IDS: Final = 13
_DECODERS: Final = FetchRequest.decode_rows
_SESSION: Final = Struct(">ii").unpack_from


class FetchSpec:
    """All of a request but its session. Requests with equal bytes may share one object."""

    __slots__ = (
        "count",
        "forgotten",
        "is_shared",
        "isolation_level",
        "max_bytes",
        "max_wait_ms",
        "min_bytes",
        "rack_id",
        "replica_epoch",
        "replica_id",
        "topics",
        "version",
    )
    version: int
    replica_id: int
    replica_epoch: int
    max_wait_ms: int
    min_bytes: int
    max_bytes: int
    isolation_level: int
    rack_id: str
    topics: Sequence[tuple[str, bytes, list[Row]]]
    """Each has a name or an id, and rows of `FetchPartition`."""
    forgotten: Sequence[tuple[str, bytes, list[int]]]
    count: int
    """The partitions in `topics` and `forgotten`."""
    is_shared: bool


settings_of: Final = attrgetter(
    "version", "replica_id", "replica_epoch", "max_wait_ms", "min_bytes", "max_bytes", "isolation_level", "rack_id"
)
"""What holds for all partitions of an `FetchSpec`."""

Parsed = tuple[FetchSpec, int, int]
"""With the session id and epoch."""


@dataclass(slots=True)
class ParsedFetch(ParsedRequest):
    """What a Fetch request that is too costly for the event loop takes to the pool."""

    fields: Parsed


def parse(request: Request, max_entries: int) -> Parsed:
    """Decode a Fetch request into its spec, session id and epoch. Raises `ProtocolError` or `TooManyEntriesError`."""
    asked = FetchSpec()
    version = asked.version = request.header.api_version
    (
        _, replica_id, replica_state, asked.max_wait_ms, asked.min_bytes, asked.max_bytes, asked.isolation_level,
        session_id, epoch, topics, forgotten, asked.rack_id,
    ) = _DECODERS[version](request.frame, request.body_offset, max_entries)  # fmt: skip
    asked.replica_id, asked.replica_epoch = replica_state or (replica_id, -1)
    count = 0
    for _, _, partitions in topics + forgotten if forgotten else topics:
        count += len(partitions)
    asked.topics, asked.forgotten, asked.count, asked.is_shared = topics, forgotten, count, False
    return asked, session_id, epoch


def parse_once(seen: dict[tuple[int, bytes, bytes], FetchSpec], request: Request, max_entries: int) -> Parsed:
    """`parse` for one of several. Consumers at the same place send the same bytes, but for the eight of a session."""
    version, frame, start = request.header.api_version, request.frame, request.body_offset
    if type(frame) is not bytes:
        frame = bytes(frame)
    at = len(frame) if version < 7 else start + (17 if version < 15 else 13)
    if (asked := seen.get(key := (version, frame[start:at], frame[at + 8 :]))) is None:
        seen[key], _, _ = parsed = parse(request, max_entries)
        return parsed
    asked.is_shared = True
    session_id, epoch = (0, FINAL_EPOCH) if version < 7 else _SESSION(frame, at)
    return asked, session_id, epoch
