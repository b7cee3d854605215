"""The offsets at which a consumer starts and stops."""

from __future__ import annotations

import heapq
import itertools
from collections import deque
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from operator import itemgetter

from odradek.cli.records.consuming.fetcher import Fetcher
from odradek.client.batches import Fetched
from odradek.client.cures import describe, out_of_range
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import list_offsets
from odradek.client.offsets import EARLIEST, LATEST, maybe_remote
from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

Offsets = dict[TopicPartition, int]

_HELD_RECORDS = 100_000
"""How many timestamps the search for the last records holds, in all partitions together."""
_MIN_WINDOW = 16


@dataclass(frozen=True, slots=True)
class Range:
    """Says where a consumer starts and stops.

    `last` and `offset` take precedence over `since`. `since` and `until` are timestamps, EARLIEST or LATEST.
    """

    since: int = LATEST
    last: int | None = None
    offset: int | None = None
    until: int | None = None
    isolation_level: int = 1

    @property
    def first_time(self) -> int | None:
        """The lowest timestamp of a record in the range."""
        return self.since if self.since >= 0 else None

    @property
    def end_time(self) -> int | None:
        """The lowest timestamp that is too late."""
        return None if self.until is None or self.until < 0 else self.until

    @property
    def last_time(self) -> int | None:
        return None if self.end_time is None else self.end_time - 1


class OffsetFinder:
    """Resolves a `Range`. Every method raises CommandError for a partition that stays offline."""

    def __init__(self, client: ClusterClient, clock: Clock, wanted: Range) -> None:
        self._client = client
        self._clock = clock
        self._wanted = wanted
        self.open_transactions: Offsets = {}
        """The first offsets of those that `stops` has put before the wanted end."""

    def stops(self, partitions: Collection[TopicPartition]) -> Offsets:
        """The first offset not to read; empty if the partitions are followed."""
        if self._wanted.until is None:
            return {}
        stops = self._list(partitions, LATEST, 0)
        if self._wanted.isolation_level:  # asked after the stops, so a lower offset is not just an older one
            held = {each: at for each, at in self.at(partitions, LATEST).items() if at < stops[each]}
            self.open_transactions |= held
            stops |= held
        if self._wanted.last is not None and self._wanted.end_time is not None:
            stops |= self._ends_of_time(self._wanted.end_time, stops)
        return stops

    def _ends_of_time(self, until: int, stops: Offsets) -> Offsets:
        """The offsets from which all records are too late, so that the walk back for `last` can begin there."""
        starts = {each: at for each, at in self.at(stops, until).items() if at < stops[each]}
        fetcher = Fetcher(self._client, self._clock, self._wanted.isolation_level, 0, until)
        deque(self._fetched(fetcher, starts, stops), 0)
        for partition, overrun in fetcher.overruns.items():
            if overrun.has_ended:
                self.open_transactions.pop(partition, None)
        return {each: overrun.run_start for each, overrun in fetcher.overruns.items() if overrun.run_start is not None}

    def starts(self, partitions: Collection[TopicPartition], stops: Offsets) -> Offsets:
        if self._wanted.last is not None:
            return self._last(self._wanted.last, stops or self.at(partitions, LATEST))
        if self._wanted.offset is None:
            return self.at(partitions, self._wanted.since)
        firsts, ends = self.at(partitions, EARLIEST), self._list(partitions, LATEST, 0)
        for partition in partitions:
            if not firsts[partition] <= self._wanted.offset <= ends[partition]:
                reason = out_of_range(self._wanted.offset, firsts[partition], ends[partition])
                raise CommandError(f"{partition}: {reason}")
        return dict.fromkeys(partitions, self._wanted.offset)

    def at(self, partitions: Collection[TopicPartition], timestamp: int) -> Offsets:
        """The first offset with this timestamp or a later one, else the end. Only LATEST heeds open transactions."""
        if timestamp < 0:
            return self._list(partitions, timestamp, self._wanted.isolation_level)
        # The ends come first, so that a record written between the two requests is not skipped.
        ends, found = self._list(partitions, LATEST, 0), self._list(partitions, timestamp, 0)
        return {partition: ends[partition] if offset < 0 else offset for partition, offset in found.items()}

    def _list(self, partitions: Collection[TopicPartition], timestamp: int, isolation_level: int) -> Offsets:
        found: Offsets = {}

        def is_complete() -> bool:
            found.update(list_offsets(self._client, set(partitions) - found.keys(), timestamp, isolation_level))
            return len(found) == len(partitions)

        if not wait_until(is_complete, self._clock, self._client.request_timeout_ms, interval_ms=200):
            offline = min(set(partitions) - found.keys())
            raise CommandError(f"{offline}: {describe(ErrorCode.LEADER_NOT_AVAILABLE, None)}")
        return dict(sorted(found.items()))

    def _last(self, count: int, ends: Offsets) -> Offsets:
        """Walk back from the ends, always in the partition with the newest record, until `count` records are passed.

        Offsets cannot be subtracted instead: compaction, transaction markers and aborted records leave gaps.
        """
        firsts = self.at(ends, EARLIEST)
        window = min(count, max(_MIN_WINDOW, _HELD_RECORDS // max(1, len(ends))))
        walks = [self._backwards(partition, firsts[partition], end, window) for partition, end in ends.items()]
        newest = itertools.islice(heapq.merge(*walks, key=itemgetter(0), reverse=True), count)
        return ends | {partition: offset for _, partition, offset in newest}

    def _backwards(
        self, partition: TopicPartition, first: int, end: int, window: int
    ) -> Iterator[tuple[int, TopicPartition, int]]:
        """Timestamp, partition and offset of each visible record before `end`; at most `window` are held."""
        span = window
        while end > first:
            start = max(first, end - span)
            held = deque(((each.timestamp, each.offset) for each in self._read(partition, start, end)), window)
            yield from ((timestamp, partition, offset) for timestamp, offset in reversed(held))
            end, span = (held[0][1], window) if len(held) == window else (start, span * 2)

    def _read(self, partition: TopicPartition, position: int, end: int) -> Iterator[Record]:
        fetcher, until = Fetcher(self._client, self._clock, self._wanted.isolation_level, 0), self._wanted.end_time
        for found in self._fetched(fetcher, {partition: position}, {partition: end}):
            for batch in found.batches:
                yield from (each for each in found.records(batch) if until is None or each.timestamp < until)

    def _fetched(self, fetcher: Fetcher, starts: Offsets, stops: Offsets) -> Iterator[Fetched]:
        for results in fetcher.read_all(starts, stops):
            yield from results
            if fetcher.is_caught_up and not maybe_remote(self._client, self._clock, fetcher.positions):
                return
