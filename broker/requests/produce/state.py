"""The state of a Produce request: during one dispatch, and between two."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from odradek.broker.replication.results import Write
from odradek.broker.requests.caches.routes import Route
from odradek.broker.requests.produce.verdicts import Verification
from odradek.log.config import LogConfig
from odradek.log.records.append_types import sent_bytes
from odradek.log.records.checked import CheckedBatch
from odradek.log.records.traits import REFUSED
from odradek.log.topic_partition import TopicPartition
from odradek.network.server.requests.request import ParsedRequest, Request

TOPIC_IDS_VERSION: Final = 13
_ISR_WAIT_MS: Final = 30_000

Topic = tuple[str, bytes, list[tuple[int, Any]]]
"""Its name and id as they were sent, and the index and records of each partition."""
Row = tuple[str | None, int, int, list[Topic]]
"""The transactional id, acks, timeout in milliseconds, and topics."""


@dataclass(slots=True)
class ParsedProduce(ParsedRequest):
    """What a Produce request keeps until its next dispatch. All its other checks are repeated."""

    row: Row
    checked: dict[TopicPartition, tuple[LogConfig, CheckedBatch]] = field(default_factory=dict)
    """A batch stays valid while its log has these settings."""
    verification: Verification | None = None
    """It counts only in the dispatch that follows it."""

    def grown_bytes(self) -> int:
        return sum(max(0, len(batch.data) - sent_bytes(batch)) for _, batch in self.checked.values())


class Produce(Write):
    """One dispatch of a request.

    `topics` has the name, id and routes that the response lists. `transactional` has the records that belong to a
    transaction, and `costly` those whose check has exceeded the budget.
    """

    __slots__ = ("costly", "request", "row", "sent_topics", "topics", "transactional", "transactional_id")

    def __init__(self, request: Request, row: Row) -> None:
        self.transactional_id, acks, timeout_ms, topics = row
        Write.__init__(self, acks, timeout_ms)
        self.request = request
        self.row = row
        self.sent_topics = topics if len(topics) < 2 else _each_topic_once(topics)
        self.topics: list[tuple[str, bytes, list[Route]]] = []
        self.transactional: dict[Route, Any] = {}
        self.costly: dict[Route, Any] = {}

    def upgrade_acks(self) -> None:
        """Serve `acks=1` as `acks=all`. Such a request expects no wait, so it may have no timeout of its own."""
        self.acks = -1
        if self.timeout_ms <= 0:
            self.timeout_ms = _ISR_WAIT_MS

    def sent(self) -> Iterator[tuple[str | bytes, Route, Any]]:
        """Each partition's topic as the request names it, its route, and its records."""
        has_ids = self.request.header.api_version >= TOPIC_IDS_VERSION
        for (name, topic_id, routes), (_, _, partitions) in zip(self.topics, self.sent_topics, strict=True):
            for route, records in zip(routes, dict(partitions).values(), strict=True):
                yield topic_id if has_ids else name, route, records

    def keep(self) -> ParsedProduce:
        """Prepare the request for a wait or for the pool, so that it is neither parsed nor decompressed again."""
        kept = parsed_of(self.request) or ParsedProduce(self.row)
        self.request.parsed, kept.verification = kept, None
        for route, batch in self.batches.items():
            if not batch.traits & REFUSED:
                kept.checked[route.tp] = route.config, batch
        return kept

    def keep_within_its_size(self) -> None:
        """`keep`, without the batches that have grown. The bound of the pool's queue counts only what was sent."""
        checked = self.keep().checked
        for tp in [tp for tp, (_, batch) in checked.items() if len(batch.data) > sent_bytes(batch)]:
            del checked[tp]


def parsed_of(request: Request) -> ParsedProduce | None:
    """Return what an earlier dispatch of the request has kept."""
    return request.parsed if isinstance(request.parsed, ParsedProduce) else None


def _each_topic_once(topics: list[Topic]) -> list[Topic]:
    """Join the partitions of a topic that is named repeatedly. The row stays as it is, since it may be kept."""
    joined: dict[tuple[str, bytes], list[tuple[int, Any]]] = {}
    for name, topic_id, partitions in topics:
        joined.setdefault((name, topic_id), []).extend(partitions)
    return [(name, topic_id, partitions) for (name, topic_id), partitions in joined.items()]
