"""The lag of a group as a time: the age of the oldest record that it has not read, by that record's timestamp."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import closing
from typing import Final, NamedTuple

from odradek.client.admin.permissions import READ, authorized_operations
from odradek.client.batches import fetched
from odradek.client.errors import CommandError
from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.log.errors import LogError
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.fetch import PartitionData

UNKNOWN: Final = "unknown"
MARKERS_ONLY: Final = "markers-only"
"""The lag consists of transaction markers, aborted records, and offsets that compaction has emptied."""

_AT_ONCE: Final = 128
_PARTITION_BYTES: Final = 32 << 10
_RESPONSE_BYTES: Final = 1 << 20
_BATCH_BYTES: Final = 16 << 20
"""After decompression."""
_POLL_MS: Final = 50
_UNCOMMITTED, _COMMITTED = 0, 1

Age = int | str
"""Milliseconds, `MARKERS_ONLY` or `UNKNOWN`."""


class Unread(NamedTuple):
    """The offsets of a partition that a group has yet to read, and that still exist."""

    start: int
    end: int


def unread_ranges(
    positions: Mapping[TopicPartition, int | None],
    firsts: Mapping[TopicPartition, int],
    ends: Mapping[TopicPartition, int],
) -> dict[TopicPartition, Unread]:
    """What follows the positions, in the partitions that have a lag. Without a position, everything does."""
    known = {tp: max(firsts[tp], at or 0) for tp, at in positions.items() if tp in firsts and tp in ends}
    return {tp: Unread(start, ends[tp]) for tp, start in known.items() if start < ends[tp]}


class Reading(NamedTuple):
    """What the search for a partition's first record from the offset `start` on has found."""

    start: int
    offset: int
    """That of the record, or where the search has stopped."""
    timestamp: int | None = None
    """None if no record was found, and negative if it has no timestamp or cannot be decoded."""
    is_stable: bool = True
    """False in or behind an open transaction, which may yet be aborted."""
    size: int = 0
    """The bytes that were fetched."""

    def age(self, unread: Unread, now_ms: int) -> Age:
        if self.offset >= unread.end:
            return MARKERS_ONLY
        return UNKNOWN if self.timestamp is None or self.timestamp < 0 else max(0, now_ms - self.timestamp)


class Ages:
    """Reads the oldest unread records. All calls together take about `time_ms` and `size` bytes at most."""

    def __init__(self, client: ClusterClient, time_ms: int, size: int) -> None:
        self._client = client
        self._left_ms = time_ms
        self._left_bytes = size
        self._deadline_ms = 0
        self._known: dict[tuple[TopicPartition, int], Reading] = {}

    def of(self, unread: Mapping[TopicPartition, Unread]) -> dict[TopicPartition, Age]:
        """The age in each partition. A record is fetched once, however many groups wait at its offset."""
        new = self.read({tp: each for tp, each in unread.items() if (tp, each.start) not in self._known})
        self._known |= {(tp, each.start): each for tp, each in new.items() if each.timestamp is not None}
        found = {tp: self._known.get((tp, each.start), new.get(tp)) for tp, each in unread.items()}
        now_ms = self._client.clock.wall_ms()
        return {tp: UNKNOWN if each is None else each.age(unread[tp], now_ms) for tp, each in found.items()}

    def read(self, unread: Mapping[TopicPartition, Unread]) -> dict[TopicPartition, Reading]:
        """Search as many partitions as the limits allow, the largest lags first. Raises OSError and ApiError."""
        clock = self._client.clock
        found: dict[TopicPartition, Reading] = {}
        self._deadline_ms = clock.monotonic_ms() + self._left_ms
        if unread and self._has_room():
            wanted = sorted(self._readable(unread), key=lambda tp: unread[tp].start - unread[tp].end)
            for at in range(0, len(wanted), _AT_ONCE):
                # Only a read_committed response names the aborted records, and it ends before an open transaction.
                self._read({tp: unread[tp] for tp in wanted[at : at + _AT_ONCE]}, _COMMITTED, _PARTITION_BYTES, found)
        self._left_ms = self._deadline_ms - clock.monotonic_ms()
        return found

    def _has_room(self) -> bool:
        return self._left_bytes > 0 and self._client.clock.monotonic_ms() < self._deadline_ms

    def _readable(self, unread: Mapping[TopicPartition, Unread]) -> list[TopicPartition]:
        """The partitions that the user may read. Brokers would log each denied fetch of a page that stays open."""
        try:
            _, operations = authorized_operations(self._client, sorted({tp.topic for tp in unread}), self._left_ms)
        except UnsupportedVersion:  # before Kafka 2.3
            return list(unread)
        except (OSError, ApiError):
            return []
        return [tp for tp in unread if operations[tp.topic] >> READ & 1]

    def _read(
        self, unread: Mapping[TopicPartition, Unread], isolation: int, size: int, found: dict[TopicPartition, Reading]
    ) -> None:
        """Add to `found`, with fetches of `size` bytes for each partition."""
        if not unread:
            return
        held_back: dict[TopicPartition, Unread] = {}
        large: dict[TopicPartition, Unread] = {}

        def decode(tp: TopicPartition, data: PartitionData, start: int, _: int | None) -> tuple[int | None, None]:
            received = len(data.records or b"")  # type: ignore[arg-type]  # a client gets no file range
            self._left_bytes -= received
            if self._client.clock.monotonic_ms() >= self._deadline_ms:
                return None, None
            offset, timestamp = _first_record(tp, data, Unread(start, unread[tp].end))
            if timestamp is not None or offset > start:
                before = found.get(tp, Reading(start, start))
                found[tp] = Reading(before.start, offset, timestamp, isolation == _COMMITTED, before.size + received)
            if timestamp is not None or offset >= unread[tp].end:
                return None, None
            if isolation == _COMMITTED and 0 <= data.last_stable_offset <= offset:
                held_back[tp] = Unread(offset, unread[tp].end)
            elif received and offset == start and size > 1:
                large[tp] = Unread(offset, unread[tp].end)
            else:
                return offset, None
            return None, None

        clock = self._client.clock
        left_ms = max(1, self._deadline_ms - clock.monotonic_ms())
        settings = FetchSettings(isolation, _POLL_MS, 1, size, _RESPONSE_BYTES, timeout_ms=left_ms)
        with closing(Fetcher[None](self._client, clock, settings, decode, on_error=lambda error: None)) as fetcher:
            fetcher.assign({tp: each.start for tp, each in unread.items()}, {})
            while fetcher.positions and self._has_room():
                fetcher.out_of_range.clear()  # retention has passed them meanwhile
                next(fetcher.read(), None)
        # Only a response's first batch may exceed the size. With one byte, it has no useless starts of the others.
        self._read(large, isolation, 1, found)
        self._read(held_back, _UNCOMMITTED, size, found)


def _first_record(tp: TopicPartition, data: PartitionData, unread: Unread) -> tuple[int, int | None]:
    """The `Reading.offset` and `Reading.timestamp` that a response gives."""
    try:
        content = fetched(tp, data, *unread)
        records = (record for batch in content.batches for record in iter_records(batch, _BATCH_BYTES))
        first = next((each for each in records if unread.start <= each.offset < unread.end), None)
    except (CommandError, LogError):
        return unread.start, -1
    return (content.end, None) if first is None else (first.offset, first.timestamp)
