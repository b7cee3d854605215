"""Measures the lag of the share groups that this broker coordinates: the records that are not finished yet."""

from __future__ import annotations

import threading
from collections.abc import Callable, Container, Iterable, Mapping
from functools import partial

from odradek.broker.coordinators.groups.group import Group
from odradek.broker.coordinators.groups.lag.consumer_groups import (
    MAX_GROUP_ID,
    SLICE,
    HighWatermarks,
    LagSample,
    PartitionLag,
    TopicLag,
    sliced,
)
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.coordinators.share.persister import UNINITIALIZED, Persister, ShareKey, StateSummary
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError
from odradek.timer.clock import Clock

SUMMARY_WAIT_MS = 2_000
MAX_PENDING = 5_000
"""Summaries that have been asked for and have not arrived. They share the persister's queues with acknowledgements."""

Summaries = Mapping[ShareKey, StateSummary]


class SummaryReader:
    """Reads many summaries for one thread. The persister may retry for longer than a sample waits, so the bound on
    pending summaries holds across samples."""

    def __init__(self, persister: Callable[[], Persister], clock: Clock, pause: Callable[[], None]) -> None:
        self._persister = persister
        self._clock = clock
        self._pause = pause
        self._changed = threading.Condition()
        self._pending = 0

    def read(self, keys: Iterable[ShareKey]) -> Summaries:
        """Read the state summaries of share partitions, and leave out those that fail or are late.

        Waits `SUMMARY_WAIT_MS` at most for room, and for the last ones.
        """
        outcomes: dict[ShareKey, StateSummary | ApiError] = {}
        asked = 0
        for key in keys:
            if not self._wait_until(lambda: self._pending < MAX_PENDING):
                break
            with self._changed:
                self._pending += 1
            self._persister().summarize(key, partial(self._arrived, outcomes, key))
            asked += 1
            if asked % SLICE == 0:
                self._pause()
        self._wait_until(lambda: len(outcomes) == asked)
        with self._changed:
            return {key: each for key, each in outcomes.items() if isinstance(each, StateSummary)}

    def _arrived(
        self, outcomes: dict[ShareKey, StateSummary | ApiError], key: ShareKey, outcome: StateSummary | ApiError
    ) -> None:
        with self._changed:
            outcomes[key] = outcome
            self._pending -= 1
            self._changed.notify()

    def _wait_until(self, is_done: Callable[[], bool]) -> bool:
        deadline = self._clock.monotonic_ms() + SUMMARY_WAIT_MS
        with self._changed:
            while not is_done() and (left := deadline - self._clock.monotonic_ms()) > 0:
                self._clock.wait(self._changed, left)
            return is_done()


class ShareLagMeasurement:
    """Takes samples with the limits and the order of `LagMeasurement`. Their `committed` offsets are start offsets.

    `topic_ids` are those of the existing topics: a group keeps the state of a deleted topic for a while.
    """

    def __init__(
        self,
        topic_ids: Container[bytes],
        read_summaries: Callable[[Iterable[ShareKey]], Summaries],
        high_watermarks: HighWatermarks,
        pause: Callable[[], None],
        limit: int,
        *,
        partitions: bool = True,
    ) -> None:
        self._topic_ids = topic_ids
        self._read_summaries = read_summaries
        self._high_watermarks = high_watermarks
        self._tick = sliced(pause)
        self._limit = limit
        self._partition_limit = limit if partitions else 0

    def take(self, groups: Iterable[Group]) -> LagSample | None:
        """Measure the lag of the share groups among `groups`; None if there are none.

        Blocks while share coordinators and then leaders are asked.
        """
        shares = [group for group in groups if isinstance(group, ShareGroup) and not group.is_dead]
        if not shares:
            return None
        sample = LagSample()
        chosen = self._choose(shares, sample)
        summaries = self._read_summaries(key for keys in chosen.values() for key in keys)
        wanted = {TopicPartition(topic, key.partition) for (_, topic), keys in chosen.items() for key in keys}
        ends = self._high_watermarks(wanted)
        room = self._partition_limit
        for (group_id, topic), keys in chosen.items():
            found = self._partitions(topic, keys, summaries, ends)
            lags = [each.lag for each in found if each.lag is not None]
            sample.unavailable += len(found) - len(lags) + sum(key not in summaries for key in keys)
            total = TopicLag(group_id, topic, sum(each.committed for each in found), sum(lags) if lags else None)
            if len(found) <= room:
                total.partitions = found
                room -= len(found)
            elif self._partition_limit:
                sample.summed_only += len(found)
            sample.topics.append(total)
        return sample

    def _choose(self, groups: list[ShareGroup], sample: LagSample) -> dict[tuple[str, str], list[ShareKey]]:
        """The share partitions to measure, by group and topic. Enters the members and what is omitted."""
        chosen: dict[tuple[str, str], list[ShareKey]] = {}
        for group in sorted(groups, key=lambda group: (not group.members, group.group_id)):
            is_shown = len(group.group_id) <= MAX_GROUP_ID
            if is_shown and len(sample.members) < self._limit:
                sample.members[group.group_id] = len(group.members)
            for topic_id, (topic, numbers) in sorted(group.ledger.initialized.items(), key=lambda item: item[1].name):
                if topic_id not in self._topic_ids:
                    continue
                if is_shown and len(chosen) < self._limit:
                    chosen[group.group_id, topic] = [ShareKey(group.group_id, topic_id, n) for n in sorted(numbers)]
                else:
                    sample.omitted += len(numbers)
                self._tick()
        return chosen

    def _partitions(
        self, topic: str, keys: list[ShareKey], summaries: Summaries, ends: Mapping[TopicPartition, int]
    ) -> list[PartitionLag]:
        """The start offset and lag of each of a topic's share partitions that has a start offset."""
        found = []
        for key in keys:
            summary, end = summaries.get(key), ends.get(TopicPartition(topic, key.partition))
            if summary is not None and summary.start_offset != UNINITIALIZED:
                lag = summary.lag(end) if end is not None and summary.has_lag else None
                found.append(PartitionLag(key.partition, summary.start_offset, lag))
            self._tick()
        return found
