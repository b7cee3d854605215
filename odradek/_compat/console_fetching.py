"""The records of one fetch as lists. The console itself reads them one at a time, with `_scan`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from odradek.broker.console.records._budget import RECORD_BYTES
from odradek.broker.console.records._responses import PARTITION_BYTES as PARTITION_BYTES
from odradek.broker.console.records._responses import READ_COMMITTED as READ_COMMITTED
from odradek.broker.console.records._responses import RESPONSE_BYTES, Response, responses, unreadable
from odradek.broker.console.records.outcomes import ABORTED, PENDING, Outcomes
from odradek.log.errors import LogError
from odradek.log.records.record import Record, iter_records
from odradek.log.topic_partition import TopicPartition

if TYPE_CHECKING:
    from odradek.network.client.cluster_client import ClusterClient

ANSWER_BYTES = RESPONSE_BYTES
BATCH_BYTES = RECORD_BYTES
"""What a batch may hold when it is decompressed; of a larger one nothing is shown."""


@dataclass(slots=True)
class Fetched:
    """Records of one partition, from the wanted offset on, and the offset behind all that was looked at."""

    records: list[Record] = field(default_factory=list)
    next_offset: int = -1
    problem: str | None = None
    outcomes: Outcomes = field(default_factory=Outcomes)


def fetch(
    client: ClusterClient, positions: Mapping[TopicPartition, int], isolation: int
) -> dict[TopicPartition, Fetched]:
    """What the leaders have at the positions. Nothing is waited for: it is said to be there."""
    return {tp: _listed(each, positions[tp]) for tp, each in responses(client, positions, isolation).items()}


def _listed(response: Response, position: int) -> Fetched:
    fetched = Fetched([], response.next_offset, response.problem)
    for batch in response.batches:
        try:
            records = [each for each in iter_records(batch, BATCH_BYTES) if each.offset >= position]
        except LogError as error:
            return Fetched(fetched.records, position, unreadable(position, error), fetched.outcomes)
        fetched.records += records
        fetched.outcomes.add(batch, (each.offset for each in records))
        if (outcome := response.outcomes.of(batch.last_offset)) != PENDING:
            fetched.outcomes.decide(batch, outcome != ABORTED)
        position = batch.last_offset + 1
    return fetched
