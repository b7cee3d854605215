"""A view of a single-partition Produce request, for programs that use it. The broker does not."""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import Final, NamedTuple

from odradek.broker.internal_topic_names import INTERNAL_TOPICS
from odradek.broker.requests._produce import wire
from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.network.server.request import Request

MAX_ROUTES: Final = 4096


class Route(NamedTuple):
    """A successful response is `pack(size, correlation id, head, index, 0, base offset, -1, log start, tail)`."""

    topic: str | bytes
    """Its name or, from version 13, its id."""
    acks: int
    timeout_ms: int
    pack: Callable[..., bytes]
    size: int
    head: bytes
    tail: bytes


class ProduceRoutes:
    """Safe from any thread."""

    def __init__(self, is_served: Callable[[int], bool] = lambda version: True) -> None:
        self._is_served = is_served

    def parse(self, request: Request) -> tuple[Route, int, bytes] | None:
        """Route, partition index and batch.

        None unless the request has exactly one uncompressed, non-transactional batch of format 2 and no tagged fields.
        """
        version = request.header.api_version
        try:
            parsed = wire.parse(request.frame, request.body_offset, version, 2) if self._is_served(version) else None
        except wire.TooManyEntriesError:
            return None
        if parsed is None or parsed[0] is not None or parsed[1] not in (-1, 0, 1) or len(parsed[3]) != 1:
            return None
        _, acks, timeout_ms, ((topic, head, batches),) = parsed
        if len(batches) != 1 or topic in INTERNAL_TOPICS or head is None:
            return None
        ((index, records),) = batches.items()
        batch = RecordBatch(records) if len(records) >= HEADER_SIZE else None
        if batch is None or (batch.magic, batch.attributes, batch.size_in_bytes) != (2, 0, len(records)):
            return None
        layout = wire.SUCCESS_LAYOUTS[version]
        head = layout.start(0, 0, 1 + layout.count_bias)[8:] + head
        tail = layout.partition_end + layout.topic_end + layout.end
        response = Struct(f">ii{len(head)}sihqqq{len(tail)}s")
        return Route(topic, acks, timeout_ms, response.pack, response.size - 4, head, tail), index, bytes(records)
