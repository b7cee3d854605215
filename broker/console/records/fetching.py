"""Records of several partitions in one go, from each leader with one Fetch."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING, Any

from odradek.broker.console.api.reading import BROKER_TIMEOUT_MS
from odradek.broker.console.records.outcomes import Outcomes
from odradek.client._fetcher import Fetcher, FetchError, FetchSettings
from odradek.log.errors import LogError
from odradek.log.records.record import Record, iter_records
from odradek.log.records.visibility import with_visibility
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError

if TYPE_CHECKING:
    from odradek.log.records.batch import RecordBatch
    from odradek.log.records.old_formats import LegacyBatch
    from odradek.network.client.cluster_client import ClusterClient

READ_COMMITTED = 1
PARTITION_BYTES = 256 * 1024
ANSWER_BYTES = 4 * 1024 * 1024
BATCH_BYTES = 16 * 1024 * 1024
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
    responses, problems = _request(client, positions, isolation)
    found = {tp: _read(data, positions[tp], isolation) for tp, data in responses.items()}
    # From the same offsets, so that the response covers the same batches.
    undecided = {tp: positions[tp] for tp, fetched in found.items() if fetched.outcomes.has_pending}
    for tp, data in _request(client, undecided, READ_COMMITTED)[0].items():
        with contextlib.suppress(LogError):  # the first read has reported it
            for batch, is_visible in _batches(data):
                found[tp].outcomes.decide(batch, is_visible)
    found |= {tp: Fetched(next_offset=positions[tp], problem=problem) for tp, problem in problems.items()}
    return {tp: found[tp] for tp in positions}


def _request(
    client: ClusterClient, positions: Mapping[TopicPartition, int], isolation: int
) -> tuple[dict[TopicPartition, Any], dict[TopicPartition, str]]:
    """One response for each partition, or the reason why there is none."""
    problems: dict[TopicPartition, str] = {}

    def note(error: FetchError) -> None:
        cause = error.cause
        problems[error.partition] = (
            f"{cause.code.message} ({cause.code.name})"
            if isinstance(cause, ApiError)
            else f"its leader does not respond: {cause}"
        )

    settings = FetchSettings(isolation, 0, 0, PARTITION_BYTES, ANSWER_BYTES, timeout_ms=BROKER_TIMEOUT_MS)
    fetcher = Fetcher(client, client.clock, settings, lambda tp, data, *_: (None, (tp, data)), on_error=note)
    return dict(chain.from_iterable(fetcher.read_all(positions, {}))), problems


def _read(answer: Any, position: int, isolation: int) -> Fetched:
    fetched = Fetched(next_offset=position)
    try:
        for batch, is_visible in _batches(answer):
            records = list(iter_records(batch, BATCH_BYTES)) if is_visible else []
            fetched.outcomes.add(batch, (record.offset for record in records))
            if isolation == READ_COMMITTED:
                fetched.outcomes.decide(batch, is_visible)
            fetched.records.extend(record for record in records if record.offset >= position)
            fetched.next_offset = batch.last_offset + 1
    except LogError as error:
        fetched.problem = f"the records from offset {fetched.next_offset} cannot be read: {error}"
    return fetched


def _batches(answer: Any) -> Iterator[tuple[RecordBatch | LegacyBatch, bool]]:
    """Each batch, and whether to show its records: not those of control batches, nor of aborted transactions where
    the answer says which were."""
    aborted = ((each.first_offset, each.producer_id) for each in answer.aborted_transactions or ())
    return with_visibility(answer.records or b"", aborted)
