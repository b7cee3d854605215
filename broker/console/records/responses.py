"""One Fetch for each leader, and the batches in its response with the outcomes of their transactions."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING, Any

from odradek.broker.console.reading import BROKER_TIMEOUT_MS
from odradek.broker.console.records.budget import give_way
from odradek.client.fetcher import Fetcher, FetchError, FetchSettings, PartitionGone
from odradek.client.offsets import maybe_remote
from odradek.log.errors import LogError
from odradek.log.records.record import ControlType, iter_records, parse_end_txn_marker
from odradek.log.records.visibility import with_visibility
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError

if TYPE_CHECKING:
    from odradek.log.records.batch import RecordBatch
    from odradek.log.records.old_formats import LegacyBatch
    from odradek.network.client.cluster_client import ClusterClient

COMMITTED, ABORTED, _PENDING = "committed", "aborted", "pending"
_MARKER_BYTES = 1024

READ_COMMITTED = 1
PARTITION_BYTES = 256 * 1024
RESPONSE_BYTES = 4 * 1024 * 1024
_BATCHES_A_TURN = 64


class Outcomes:
    """The transactional batches of one partition, identified by their last offsets.

    A read_uncommitted response does not list aborted transactions. It may contain their markers; a read_committed
    response for the same offsets decides the rest, up to the last stable offset.
    """

    def __init__(self) -> None:
        self._by_batch: dict[int, str] = {}
        self._batch_of: dict[int, int] = {}
        self._unmarked: dict[int, list[int]] = {}

    @property
    def has_pending(self) -> bool:
        return _PENDING in self._by_batch.values()

    def of(self, offset: int) -> str | None:
        """The outcome for a record; None if it was not written in a transaction."""
        batch = self._batch_of.get(offset)
        return None if batch is None else self._by_batch[batch]

    def add(self, batch: RecordBatch | LegacyBatch, offsets: Iterable[int]) -> None:
        """Take the next batch of the log, with the offsets of its records. Raises `LogError` for a corrupt marker."""
        if batch.is_control:
            for marker in filter(None, map(parse_end_txn_marker, iter_records(batch, _MARKER_BYTES))):
                outcome = COMMITTED if marker.control_type is ControlType.COMMIT else ABORTED
                self._by_batch |= dict.fromkeys(self._unmarked.pop(batch.producer_id, ()), outcome)
        elif batch.is_transactional:
            self._by_batch[batch.last_offset] = _PENDING
            self._batch_of |= dict.fromkeys(offsets, batch.last_offset)
            self._unmarked.setdefault(batch.producer_id, []).append(batch.last_offset)

    def decide(self, batch: RecordBatch | LegacyBatch, is_visible: bool) -> None:
        """Take a batch of a read_committed response."""
        if batch.last_offset in self._by_batch:
            self._by_batch[batch.last_offset] = COMMITTED if is_visible else ABORTED


@dataclass(slots=True)
class Response:
    """The whole batches of one partition, still compressed."""

    next_offset: int
    """The offset after the last batch, or the requested one if there is none."""
    end: int = -1
    """The offset up to which the leader serves this reader."""
    batches: list[RecordBatch | LegacyBatch] = field(default_factory=list)
    """Without control batches, and for a read_committed reader without those of aborted transactions."""
    outcomes: Outcomes = field(default_factory=Outcomes)
    """By the last offset of a batch."""
    problem: str | None = None
    first_batch_end: int | None = None
    """The last offset of the first batch of any kind."""


def responses(
    client: ClusterClient, positions: Mapping[TopicPartition, int], isolation: int, size: int = PARTITION_BYTES
) -> dict[TopicPartition, Response]:
    """Up to `size` bytes of each partition. Each leader returns at least one batch if it has any on its disk."""
    datas, problems = _request(client, positions, isolation, size)
    found = {tp: _read(data, positions[tp], isolation) for tp, data in datas.items()}
    # From the same offsets, so that the response covers the same batches.
    undecided = {tp: positions[tp] for tp in positions if tp in found and found[tp].outcomes.has_pending}
    for tp, data in _request(client, undecided, READ_COMMITTED, size)[0].items():
        with contextlib.suppress(LogError):  # the first read has reported it
            for batch, is_visible in _batches(data):
                found[tp].outcomes.decide(batch, is_visible)
    found |= {tp: Response(positions[tp], problem=problem) for tp, problem in problems.items()}
    return {tp: found[tp] for tp in positions}


def unreadable(offset: int, error: LogError) -> str:
    """The problem of a partition with a damaged batch."""
    return f"the records at offset {offset} cannot be read: {error}"


def _request(
    client: ClusterClient, positions: Mapping[TopicPartition, int], isolation: int, size: int
) -> tuple[dict[TopicPartition, Any], dict[TopicPartition, str]]:
    """One response for each partition, or the reason why there is none.

    Callers take an empty response for a gap if it is the first or all are empty, so then a download is waited for.
    """
    deadline_ms = client.clock.monotonic_ms() + BROKER_TIMEOUT_MS
    datas, problems = _request_once(client, positions, isolation, size)
    while True:
        suspects = list(positions)[:1] if any(data.records for data in datas.values()) else positions
        empty = {
            tp: positions[tp]
            for tp in suspects
            if tp in datas and not datas[tp].records and positions[tp] < _end_of(datas[tp], isolation)
        }
        remote = {tp: empty[tp] for tp in maybe_remote(client, client.clock, empty)} if empty else {}
        if not remote:
            return datas, problems
        datas = {tp: data for tp, data in datas.items() if tp not in remote}
        if client.clock.monotonic_ms() >= deadline_ms:
            return datas, problems | dict.fromkeys(remote, "its records are still being downloaded; try again")
        more, failed = _request_once(client, remote, isolation, size)
        datas, problems = datas | more, problems | failed


def _end_of(data: Any, isolation: int) -> int:
    end: int = data.last_stable_offset if isolation == READ_COMMITTED else data.high_watermark
    return end


def _request_once(
    client: ClusterClient, positions: Mapping[TopicPartition, int], isolation: int, size: int
) -> tuple[dict[TopicPartition, Any], dict[TopicPartition, str]]:
    problems: dict[TopicPartition, str] = {}

    def note(error: FetchError) -> None:
        cause = error.cause
        if isinstance(cause, PartitionGone):
            problems[error.partition] = "the topic was deleted"
        elif isinstance(cause, ApiError):
            problems[error.partition] = f"{cause.code.message} ({cause.code.name})"
        else:
            problems[error.partition] = f"its leader does not respond: {cause}"

    settings = FetchSettings(isolation, 0, 0, size, RESPONSE_BYTES, timeout_ms=BROKER_TIMEOUT_MS)
    fetcher = Fetcher(client, client.clock, settings, lambda tp, data, *_: (None, (tp, data)), on_error=note)
    return dict(chain.from_iterable(fetcher.read_all(positions, {}))), problems


def _read(data: Any, position: int, isolation: int) -> Response:
    response = Response(position, _end_of(data, isolation))
    try:
        for batch, is_visible in _batches(data):
            response.outcomes.add(batch, (batch.last_offset,))
            if isolation == READ_COMMITTED:
                response.outcomes.decide(batch, is_visible)
            if is_visible:
                response.batches.append(batch)
            if response.first_batch_end is None:
                response.first_batch_end = batch.last_offset
            response.next_offset = batch.last_offset + 1
    except LogError as error:
        response.problem = unreadable(response.next_offset, error)
    return response


def _batches(data: Any) -> Iterator[tuple[RecordBatch | LegacyBatch, bool]]:
    aborted = ((each.first_offset, each.producer_id) for each in data.aborted_transactions or ())
    for index, each in enumerate(with_visibility(data.records or b"", aborted), 1):
        if not index % _BATCHES_A_TURN:
            give_way()
        yield each
