"""Records of several partitions in one go, from each leader with one Fetch."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from odradek.broker.console.api.reading import BROKER_TIMEOUT_MS
from odradek.broker.console.records.outcomes import Outcomes
from odradek.log.errors import LogError
from odradek.log.records.record import Record, iter_records
from odradek.log.records.visibility import with_visibility
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import AuthenticationFailed, ConnectionFailed
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic

if TYPE_CHECKING:
    from odradek.log.records.batch import RecordBatch
    from odradek.log.records.old_formats import LegacyBatch
    from odradek.network.client.cluster_client import ClusterClient

READ_COMMITTED = 1
MAX_VERSION = 12
"""The last that names topics; later ones have their ids."""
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
    by_leader: dict[int, list[TopicPartition]] = {}
    found: dict[TopicPartition, Fetched] = {}
    for tp in positions:
        known = client.topic(tp.topic).partitions.get(tp.partition)
        if known is None or known.leader < 0:
            found[tp] = Fetched(problem="it has no leader at the moment")
        else:
            by_leader.setdefault(known.leader, []).append(tp)
    for leader, names in by_leader.items():
        try:
            found |= _from_leader(client, leader, {tp: positions[tp] for tp in names}, isolation)
        except AuthenticationFailed:
            raise
        except (ConnectionFailed, ApiError) as error:
            found |= {tp: Fetched(problem=f"its leader does not respond: {error}") for tp in names}
    return found


def _from_leader(
    client: ClusterClient, leader: int, positions: Mapping[TopicPartition, int], isolation: int
) -> dict[TopicPartition, Fetched]:
    answers = _request(client, leader, positions, isolation)
    found = {tp: _read(answer, positions[tp], isolation) for tp, answer in answers.items()}
    # From the same offsets, so that the response covers the same batches.
    undecided = {tp: positions[tp] for tp, fetched in found.items() if fetched.outcomes.has_pending}
    if undecided:
        for tp, answer in _request(client, leader, undecided, READ_COMMITTED).items():
            with contextlib.suppress(LogError):  # the first read has reported it
                for batch, is_visible in _batches(answer):
                    found[tp].outcomes.decide(batch, is_visible)
    return found


def _request(
    client: ClusterClient, leader: int, positions: Mapping[TopicPartition, int], isolation: int
) -> dict[TopicPartition, Any]:
    topics: dict[str, list[FetchPartition]] = {}
    for tp, position in positions.items():
        wanted = FetchPartition(
            partition=tp.partition, fetch_offset=position, partition_max_bytes=PARTITION_BYTES
        )  # fmt: skip
        topics.setdefault(tp.topic, []).append(wanted)
    request = FetchRequest(
        max_wait_ms=0,
        min_bytes=0,
        max_bytes=ANSWER_BYTES,
        isolation_level=isolation,
        topics=[FetchTopic(topic=name, partitions=wanted) for name, wanted in topics.items()],
    )
    response = client.call_broker(leader, request, BROKER_TIMEOUT_MS, max_version=MAX_VERSION)
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), None)
    found = {}
    for topic in response.responses:
        for answer in topic.partitions:
            tp = TopicPartition(topic.topic, answer.partition_index)
            if tp in positions:
                found[tp] = answer
    return found


def _read(answer: Any, position: int, isolation: int) -> Fetched:
    if answer.error_code:
        error = ErrorCode.of(answer.error_code)
        return Fetched(next_offset=position, problem=f"{error.message} ({error.name})")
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
