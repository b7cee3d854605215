"""The log of a partition that this broker leads, as a share partition reads it: by batch headers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple, Protocol
from weakref import ref

from odradek.broker.config.keys.share_group import OffsetReset
from odradek.broker.replication.availability import Busy, admit
from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.leader.cold_reads import ColdRead, reader_for
from odradek.broker.replication.partition import NO_EPOCH, Partition
from odradek.broker.replication.replica.remote_tier import AwaitedRead, StoreNeededError, remote_tier_of
from odradek.broker.replication.results import CONSUMER_REPLICA_ID, FetchParams, FetchPartitionData, LogReadResult
from odradek.log.directory.admission import GO, Use
from odradek.log.directory.log_dir import Lane
from odradek.log.errors import CorruptRecordError
from odradek.log.files.file_range import LogFileRange, MemoryRange, OpenFile
from odradek.log.files.handles import pread_fully
from odradek.log.partition.damage import suspect
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.offset_lookup import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.log.records.batch import (
    CONTROL_MASK,
    HEADER_SIZE,
    MAX_INT32,
    TRANSACTIONAL_MASK,
)
from odradek.log.records.headers import walk_headers
from odradek.log.records.visibility import is_hidden
from odradek.log.segments.txn_index import AbortedTxn
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import Clock

_MIN_READ_BYTES, _MAX_READ_BYTES = 32 << 10, 1 << 20
"""Of a first attempt. A fetch may allow far more bytes than its records have, and all that is read is checked."""
_KEPT_NS = 20_000_000
"""How long a read serves further fetches."""
_MAX_HANDOVERS = 2
"""After reader threads have read an offset this often in vain, the fetch reads it itself. Otherwise a member that
always returns after the check has expired would get neither the records nor their error."""
_new = tuple.__new__  # a third of the time of a named tuple's constructor
_FETCH_VERSION = 12
_PARAMS = {
    committed: FetchParams(_FETCH_VERSION, CONSUMER_REPLICA_ID, -1, 0, 0, 0, isolation)
    for committed, isolation in ((False, FetchIsolation.HIGH_WATERMARK), (True, FetchIsolation.TXN_COMMITTED))
}


class Bounds(NamedTuple):
    """The offsets that can be read, from `start` up to but not including `end`."""

    leader_epoch: int
    start: int
    end: int


class Span(NamedTuple):
    """Whole batches of the log, which end at `last_offset`.

    `skipped` are the ranges up to there that have nothing to deliver: gaps between batches, transaction markers, and
    aborted and empty batches. `records` is None if that is all there is.
    """

    records: LogFileRange | MemoryRange | None
    last_offset: int
    skipped: Sequence[tuple[int, int]]


class _Wanted(NamedTuple):
    """The arguments of `Source.read`."""

    first: int
    last: int
    max_bytes: int
    committed: bool
    is_first: bool


class _Kept(NamedTuple):
    """The range that a fetch or a reader thread has read last. Fetches take from it without a search or a check."""

    key: tuple[int, bool, int]
    """The next offset, whether the range was read committed, and the leader epoch."""
    used: int
    """How many of its bytes lie before that offset."""
    until_ns: int
    file: ref[OpenFile]
    positions: range
    aborted: Sequence[AbortedTxn]

    def span(self, first: int, last: int, max_bytes: int, is_first: bool, now_ns: int) -> Span | None:
        """The batches of the kept range that hold these offsets.

        Returns None if the range has expired, or a read of the log may find more or has damage to report.
        """
        if now_ns >= self.until_ns or (file := self.file()) is None:
            return None
        rest = LogFileRange(file, self.positions.start + self.used, len(self.positions) - self.used)
        try:
            span = span_of(rest, first, last, self.aborted, max_bytes, is_first)
        except CorruptRecordError:
            return None
        return span if span is not None and (span.last_offset >= last or rest.size >= max_bytes) else None


class Source(Protocol):
    """What a share partition needs of the log. Every method raises ApiError once this broker no longer leads it."""

    def bounds(self, committed: bool) -> Bounds:
        """The readable offsets. With `committed`, the end is the last stable offset instead of the high watermark."""

    def read(self, first: int, last: int, max_bytes: int, committed: bool, is_first: bool) -> Span | None:
        """The batches that hold the offsets, or as many as fit. With `is_first`, at least one whatever its size.

        None also while they are being checked or downloaded; the partition's fetches are checked afterwards.
        """

    def reset_offset(self, reset: OffsetReset) -> int:
        """Where a new share partition starts. Raises a retriable ApiError while another thread searches by time."""


class LogSource:
    """A `Source` over the leader's log."""

    def __init__(self, partition: Partition, clock: Clock) -> None:
        self._partition = partition
        self._clock = clock
        self._reported: ApiError | None = None
        self._kept: _Kept | None = None
        """Lock-free: a reader thread sets it too, and a lost update costs a read."""
        self._has_reader = False
        self._handovers: list[_Wanted] = []
        """The last reads that reader threads have made since a fetch got a result. Lock-free: replaced as a whole."""
        self._used_bytes = _MAX_READ_BYTES
        """What fetches have taken of the last read. The next one is twice as large."""
        self._search: tuple[OffsetReset, list[int | Exception]] | None = None
        """A search for the start offset; the list gets its result."""

    def bounds(self, committed: bool) -> Bounds:
        partition = self._partition
        log = partition.log
        if log is not None and admit(Use.READ, log) is not GO:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, "the log directory does not respond")
        with partition.lock:
            log = partition.local_log(NO_EPOCH, require_leader=True)
            end = log.last_stable_offset if committed else log.high_watermark
            return _new(Bounds, (partition.leader_epoch, log.log_start_offset, end))

    def read(self, first: int, last: int, max_bytes: int, committed: bool, is_first: bool) -> Span | None:
        kept, self._kept = self._kept, None
        if kept is not None and kept.key != (first, committed, self._partition.leader_epoch):
            kept = None
        span = None if kept is None else kept.span(first, last, max_bytes, is_first, self._clock.monotonic_ns())
        if span is None:
            wanted, handovers = _Wanted(first, last, max_bytes, committed, is_first), self._handovers
            enough = min(max(2 * self._used_bytes, _MIN_READ_BYTES), _MAX_READ_BYTES)
            size = enough if kept else min(max_bytes, enough)  # a fetch that continues a read will be continued too
            defers = [each.first for each in handovers].count(first) < _MAX_HANDOVERS
            if not defers:  # it takes no more than the last reader has loaded, perhaps for another member
                loaded = handovers[-1]
                wanted = wanted._replace(last=min(last, loaded.last), max_bytes=min(max_bytes, loaded.max_bytes))
                self._handovers = []  # if this read fails, the next one goes to a reader thread again
            try:
                found = self._read_log(wanted, size, defers=defers)
            except Busy:
                return None
            if isinstance(found, ColdRead):
                if not self._has_reader:
                    self._has_reader = True
                    found.directory.submit(Lane.READ, partial(self._read_cold, wanted, enough))
                return None
            span, kept = found
        self._handovers = []
        if span is not None and kept is not None:
            self._keep_rest(kept, span)
        return span

    def _read_cold(self, wanted: _Wanted, size: int) -> None:
        """Read and keep a range that has to wait for the disk, and then check the partition's fetches.

        It runs on a reader thread, without the share partition's lock. The read that follows meets any error again.
        """
        with suppress(Exception):
            found = self._read_log(wanted._replace(is_first=True), size, defers=True)
            if not isinstance(found, ColdRead):
                _, self._kept = found
        self._handovers, self._has_reader = [*self._handovers, wanted][-_MAX_HANDOVERS:], False
        self._partition.environment.delayed.check_all(self._partition.topic_partition)

    def _read_log(self, wanted: _Wanted, size: int, *, defers: bool) -> tuple[Span | None, _Kept | None] | ColdRead:
        """Read `size` bytes, and more while the wanted batches may not have fitted. Raises `Busy`."""
        partition, (first, last, max_bytes, committed, is_first) = self._partition, wanted
        key = first, committed, partition.leader_epoch
        while True:
            data = FetchPartitionData(partition.topic_id, first, -1, size, NO_EPOCH)
            found = partition_reads.read_records(
                partition, _PARAMS[committed], data, size, is_first, 0, False, None, defers, passes_gaps=False
            )
            if isinstance(found, ColdRead):
                return found
            may_be_cut = found.size >= size or not (found.size or is_first)
            kept = self._range_of(found, key)
            span = self._span_of(found, first, last, max_bytes, is_first)
            if size >= max_bytes or not may_be_cut or (span is not None and span.last_offset >= last):
                return span, kept
            size = min(max_bytes, 8 * size)

    def _range_of(self, found: LogReadResult, key: tuple[int, bool, int]) -> _Kept | None:
        if not found.size or type(records := found.records) is not LogFileRange or (file := records.file) is None:
            return None
        until_ns = self._clock.monotonic_ns() + _KEPT_NS
        positions = range(records.position, records.position + found.size)
        return _Kept(key, 0, until_ns, ref(file), positions, found.aborted_transactions or ())

    def _keep_rest(self, kept: _Kept, span: Span) -> None:
        (_, committed, epoch), used, until_ns, file, positions, aborted = kept
        used = self._used_bytes = len(positions) if span.records is None else used + span.records.size
        if span.records is not None and not span.skipped:  # so it ends with its records
            key = span.last_offset + 1, committed, epoch
            self._kept = _new(_Kept, (key, used, until_ns, file, positions, aborted))

    def _span_of(self, found: LogReadResult, first: int, last: int, max_bytes: int, is_first: bool) -> Span | None:
        """The span of a read's result, or None if it has no records yet. Releases `found`."""
        if type(found) is AwaitedRead:
            found.request()
            if found.failure is not None and found.failure is not self._reported:
                self._reported = found.failure  # once for each attempt, or the consumer would never wait
                raise ApiError(found.failure.code, found.failure.message)
            return None
        try:
            aborted = found.aborted_transactions or ()
            return span_of(found.records, first, last, aborted, max_bytes, is_first) if found.size else None
        except CorruptRecordError:
            if (log := self._partition.log) is not None and found.fetch_offset_metadata is not None:
                suspect(log, found.fetch_offset_metadata.segment_base_offset)
            raise
        finally:
            found.release()

    def reset_offset(self, reset: OffsetReset) -> int:
        if self._search is None or self._search[0] != reset:
            self._search = reset, []
            self._begin_search(*self._search)
        if not self._search[1]:
            raise ApiError(ErrorCode.OFFSET_NOT_AVAILABLE, "the start offset is being searched for")
        found, self._search = self._search[1][0], None
        if isinstance(found, Exception):
            raise found
        return found

    def _begin_search(self, reset: OffsetReset, found: list[int | Exception]) -> None:
        try:
            if reset.strategy == "by_duration" and (directory := reader_for(self._partition.log)) is not None:
                directory.submit(Lane.READ, partial(self._begin_search, reset, found))
            else:
                found.append(self._find_start(reset, may_block=False))
        except StoreNeededError:
            tier = remote_tier_of(self._partition.environment.remote_tier)
            tier.look_up([partial(self._find_start, reset, may_block=True)], 0, found.extend)
        except Exception as error:
            found.append(error)

    def _find_start(self, reset: OffsetReset, may_block: bool) -> int:
        timestamp = {"earliest": EARLIEST_TIMESTAMP, "latest": LATEST_TIMESTAMP}.get(reset.strategy)
        if timestamp is None:
            timestamp = max(0, self._clock.wall_ms() - reset.duration_ms)
        # Taken first, so that a record that is appended during the search is not passed over.
        latest = self.bounds(committed=False).end
        found = partition_reads.offset_for_timestamp(
            self._partition, timestamp, FetchIsolation.HIGH_WATERMARK, NO_EPOCH, CONSUMER_REPLICA_ID, may_block
        )
        return latest if found is None else found.offset


def span_of(
    records: LogFileRange | MemoryRange,
    first: int,
    last: int,
    aborted: Sequence[AbortedTxn],
    max_bytes: int = MAX_INT32,
    is_first: bool = True,
) -> Span | None:
    """The batches of the range that hold the offsets. Goes beyond `last` only while it has found nothing to deliver.

    They end within `max_bytes`, but with `is_first` the first one may be larger.
    """
    skipped: list[tuple[int, int]] = []
    following, size = first, 0
    waiting = (
        sorted((txn.first_offset, txn.producer_id) for txn in aborted if txn.last_offset >= first) if aborted else []
    )
    open_ids: set[int] = set()
    read, source = partial(_read, records), f"the records from offset {first}"
    for batch in walk_headers(read, 0, records.size, source, first_bytes=HEADER_SIZE):  # often, one batch is enough
        end_position = batch.position + batch.size
        if end_position > max_bytes and (following > first or not is_first):
            break
        if batch.offset > following and batch.magic >= 2:  # an old format does not tell where its batch begins
            _skip(skipped, following, batch.offset - 1)
            following = batch.offset
        is_control, is_transactional = batch.attributes & CONTROL_MASK != 0, batch.attributes & TRANSACTIONAL_MASK != 0
        if (
            is_hidden(waiting, open_ids, batch.last_offset, batch.producer_id, is_control, is_transactional)
            or batch.is_empty
        ):
            _skip(skipped, following, batch.last_offset)
        elif following > last:
            break
        else:
            size = end_position
        following = batch.last_offset + 1
        if size and following > last:
            break
    if following == first:
        return None
    return _new(Span, (records.slice(size) if size else None, following - 1, skipped))


def _skip(skipped: list[tuple[int, int]], first: int, last: int) -> None:
    if skipped and skipped[-1][1] == first - 1:
        first = skipped.pop()[0]
    skipped.append((first, last))


def _read(records: LogFileRange | MemoryRange, size: int, position: int, needed: int) -> bytes:
    if isinstance(records, MemoryRange):
        return records.read_at(position, size)
    return pread_fully(records.fd, size, records.position + position)
