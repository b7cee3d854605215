"""Fetches one range of one partition as raw record sets, and reports records that are gone as data loss."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain

from odradek.client.admin.open_transactions import LASTING_MS
from odradek.client.fetcher import Fetcher, FetchError, FetchSettings, PartitionGone
from odradek.client.routing import is_retriable
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_metadata import BrokerAddress
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.offsets.open_transactions import warn_of
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.options.read import EARLIEST, ReadOptions
from odradek.timer.clock import Clock, pause
from odradek.timer.lasting import Lasting

logger = logging.getLogger("spark_jobs.connector.fetcher")

# Too small a first fetch costs one more request, whereas too large a one can cost megabytes in each task.
_GUESSED_RECORD_BYTES = 100
_SPARE_BYTES = 64 * 1024


@dataclass(frozen=True, slots=True)
class RecordSet:
    """One answer: the offset asked for, raw batches (the first may begin before it, the last may be cut) and the
    aborted transactions that touch it."""

    offset: int
    records: memoryview
    aborted: list[tuple[int, int]]


NextOffset = Callable[[memoryview], int | None]
"""Returns the offset after the last complete batch of a record set, or None if it holds none."""


class PartitionFetcher:
    """Iterates over the record sets of a range, in order. Memory is bounded by two answers."""

    def __init__(
        self,
        cluster: ClusterMetadata,
        options: ReadOptions,
        range_: Range,
        next_offset: NextOffset,
        clock: Clock,
        on_data_loss: Callable[[str], None],
        leader: BrokerAddress | None = None,
        topic_id: bytes | None = None,
    ) -> None:
        """Prepare to fetch a range.

        ``leader`` is tried first; metadata is asked for when it is None or does not lead any more. With ``topic_id``, a
        topic that was recreated under the same name counts as deleted.
        """
        self._cluster = cluster
        self._options = options
        self._range = range_
        self._next_offset = next_offset
        self._clock = clock
        self._on_data_loss = on_data_loss
        self._leader = leader
        self._topic_ids = {} if topic_id is None else {range_.topic: topic_id}
        self._partition = TopicPartition(range_.topic, range_.partition)
        self._stalled_since_ms: int | None = None
        self._held = Lasting[TopicPartition](clock.monotonic_ms, LASTING_MS)
        settings = FetchSettings(
            isolation_level=int(options.read_committed),
            wait_ms=options.fetch_max_wait_ms,
            min_bytes=options.fetch_min_bytes,
            response_bytes=options.fetch_max_bytes,
            rack=options.client_rack,
            timeout_ms=options.poll_timeout_ms,
        )
        self._fetcher = Fetcher(cluster.client, clock, settings, self._decode, on_error=self._failed, log=logger.info)

    def __iter__(self) -> Iterator[RecordSet]:
        fetcher, partition, offset, end = self._fetcher, self._partition, self._range.start, self._range.end
        self._fit(_GUESSED_RECORD_BYTES * (end - offset))
        if self._leader is None:
            fetcher.route({}, self._topic_ids)
        else:
            fetcher.route({partition: self._leader.id}, self._topic_ids, [self._leader])
        with contextlib.closing(fetcher):
            while offset < end:
                fetcher.assign({partition: offset}, {partition: end})
                yield from chain.from_iterable(fetcher.read())
                offset = self._out_of_range(fetcher.out_of_range[partition]) if fetcher.out_of_range else end

    def _fit(self, expected_bytes: int) -> None:
        """Ask for little more than the rest of the range is expected to have."""
        size = max(expected_bytes + _SPARE_BYTES, self._options.fetch_min_bytes)
        size = min(size, self._options.partition_fetch_bytes)
        self._fetcher.settings = self._fetcher.settings._replace(partition_bytes=size)

    def _decode(
        self, partition: TopicPartition, data: PartitionData, offset: int, stop: int | None
    ) -> tuple[int | None, RecordSet | None]:
        records = data.records if isinstance(data.records, memoryview) else memoryview(b"")
        following = self._next_offset(records)
        if following is not None:
            self._stalled_since_ms = None
            self._held.end(partition)
            first = min(offset, int.from_bytes(records[:8]))  # the first batch may begin before the offset
            self._fit(len(records) * (self._range.end - following) // max(following - first, 1))
            aborted = [(each.first_offset, each.producer_id) for each in data.aborted_transactions or ()]
            return following, RecordSet(offset, records, aborted)
        if self._options.read_committed and 0 <= data.last_stable_offset <= offset < data.high_watermark:
            self._await_transaction(data.last_stable_offset)
            return offset, None
        if not self._has_stalled():
            return offset, None
        # The response may be that of a replica that lags, so the leader has to confirm the end.
        if data.high_watermark <= offset and self._log_end() <= offset:
            self._truncated(data.high_watermark)
            return None, None
        raise self._timeout(f"it returns no records from offset {offset}; its high watermark is {data.high_watermark}")

    def _failed(self, error: FetchError) -> None:
        cause = error.cause
        if isinstance(cause, PartitionGone):
            self._on_data_loss(f"{self._partition} was deleted before it was read to offset {self._range.end}")
        elif isinstance(cause, ApiError) and not is_retriable(cause):
            raise ApiError(cause.code, f"the fetch of {self._partition} failed with {cause.code.name}")
        else:
            raise self._timeout(f"last error: {self._cluster.client.waits.explain(cause)}") from cause

    def _out_of_range(self, offset: int) -> int:
        """The offset at which to continue."""
        first = self._cluster.offsets({self._partition: EARLIEST})[self._partition]
        begin, end = min(first, self._range.end), self._log_end()
        if offset < begin:
            self._on_data_loss(f"offsets {offset} to {begin - 1} of {self._partition} are no longer available")
            return begin
        if offset > end:
            self._truncated(end)
            return self._range.end
        if self._has_stalled():
            raise self._timeout("last error: OFFSET_OUT_OF_RANGE")
        pause(self._clock, self._options.client.retry_backoff_ms)
        return offset

    def _log_end(self) -> int:
        return self._cluster.log_ends([self._partition])[self._partition]

    def _await_transaction(self, first_offset: int) -> None:
        """Keep waiting for an open transaction within the range, and warn of it if it lasts.

        A run with `read_uncommitted` has planned the range. No timeout applies, as the transaction has its own.
        """
        self._stalled_since_ms = None
        if self._held.is_new(self._partition):
            warn_of({self._partition: first_offset})

    def _truncated(self, end: int) -> None:
        self._on_data_loss(
            f"{self._partition} ends at {end}, and ended at {self._range.end} when the query was planned"
        )

    def _has_stalled(self) -> bool:
        """Note a response without records. Returns whether there were only such for the poll timeout."""
        now = self._clock.monotonic_ms()
        if self._stalled_since_ms is None:
            self._stalled_since_ms = now
        return now - self._stalled_since_ms >= self._options.poll_timeout_ms

    def _timeout(self, reason: str) -> TimeoutError:
        limit = f"kafkaConsumer.pollTimeoutMs ({self._options.poll_timeout_ms} ms)"
        return TimeoutError(f"fetching {self._partition} did not succeed within {limit}; {reason}")
