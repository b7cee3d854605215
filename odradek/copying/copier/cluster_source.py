"""Any Kafka cluster as the source of a copy. Nothing is written to it."""

from __future__ import annotations

import math
from collections.abc import Collection, Generator, Mapping, Sequence
from itertools import islice
from typing import cast

from odradek.client.admin.configs import TOPIC_RESOURCE, describe_configs
from odradek.client.admin.topics import described_topics
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.fetcher import BY_NAME_VERSION, Fetcher, FetchSettings, request_for
from odradek.client.offsets import maybe_remote
from odradek.cluster_file.translation import translated
from odradek.copying.copier.anchors import Anchors, batches_at
from odradek.copying.copier.rewriting import committed, mark_of
from odradek.copying.copier.sides import BatchMark, Committed, SourceTopic, Tail, TopicFailure
from odradek.copying.offsets import HIGH_WATERMARK, STABLE_END, START, offsets_at, read_bounds
from odradek.log.errors import LogError
from odradek.log.records.batch import Buffer, RecordBatch
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.fetch import PartitionData
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.timer.clock import pause

_READ_COMMITTED = 1
_LANES = 2
"""A broker reads for one request while the response to the other is rewritten."""
_IN_FLIGHT_BYTES = 24 << 20
"""The responses of all brokers together, unless that leaves less than `_LEAST_RESPONSE_BYTES` for each."""
_LEAST_RESPONSE_BYTES, _MOST_RESPONSE_BYTES = 256 << 10, 4 << 20
_PROBE_BYTES = 32 << 10
_WINDOW = 256
"""The most partitions that are read at a time. Each costs time in every request, so full responses narrow it."""
_WINDOW_RESPONSES = 3
"""A narrowed window has the partitions for so many full responses in each lane."""
_TURN_MS = 1_000
"""After so long, further partitions begin although the window is full, so that large ones hold back no others."""
_WAIT_MS = 100


class ClusterSource:
    """See `Source`."""

    def __init__(self, client: ClusterClient) -> None:
        self._client = client
        self._described: dict[str, SourceTopic] = {}
        self._epochs: dict[TopicPartition, tuple[int, int]] = {}
        """Where the last read of a partition has ended, and the leader epoch of the batch before that."""
        self._anchors = Anchors(client, lambda asked: offsets_at(client, asked, START).found)

    def describe(self, names: Collection[str]) -> list[SourceTopic | TopicFailure]:
        client = self._client
        topics = described_topics(client, client.clock, sorted(names), client.failover_timeout_ms)
        failures = {
            name: describe(each.error, None) for name, each in topics.items() if each.error and not each.partitions
        }
        partitions = [TopicPartition(name, number) for name, each in topics.items() for number in each.partitions]
        (starts, ends), unread = read_bounds(client, partitions, START, STABLE_END)
        failures |= unread
        without_ids = {name for name, each in topics.items() if each.topic_id == ZERO_UUID}
        failures |= dict(self._anchors.confirm(without_ids - failures.keys()))
        present = [name for name in topics if name not in failures]
        lifetimes = self._tombstone_lifetimes(present)
        self._anchors.compacted |= {name for name in present if lifetimes[name] is not None}
        for name in present:
            own = [TopicPartition(name, number) for number in sorted(topics[name].partitions)]
            self._described[name] = SourceTopic(
                name,
                topics[name].topic_id,
                [starts[each] for each in own],
                [max(starts[each], ends[each]) for each in own],
                lifetimes[name] is not None,
                lifetimes[name],
            )
        return [TopicFailure(name, failures[name]) if name in failures else self._described[name] for name in topics]

    def read(
        self, ranges: Mapping[TopicPartition, range], dropped: Collection[str], *, is_probe: bool = False
    ) -> Generator[Sequence[Committed | TopicFailure], None, None]:
        lanes = _LANES * max(1, len(self._client.brokers()))
        size = min(max(_IN_FLIGHT_BYTES // lanes, _LEAST_RESPONSE_BYTES), _MOST_RESPONSE_BYTES)
        settings = FetchSettings(
            _READ_COMMITTED,
            _WAIT_MS,
            partition_bytes=_PROBE_BYTES if is_probe else size,
            response_bytes=size,
            lanes=_LANES,
        )
        topic_ids = {name: each.topic_id for name, each in self._described.items()}
        epochs = {} if is_probe else self._epochs
        return _Reading(self._client, settings, lanes, topic_ids, epochs, self._anchors).results(ranges, dropped)

    def _tombstone_lifetimes(self, names: list[str]) -> dict[str, int | None]:
        """None for a topic that is not compacted. One whose configs are denied may lose its tombstones at once."""
        found = {name: self._described[name].tombstone_ms for name in names if name in self._described}
        unknown = [name for name in names if name not in found]
        for each in describe_configs(self._client, TOPIC_RESOURCE, unknown, ["cleanup.policy", "delete.retention.ms"]):
            values = translated({config.name: config.value for config in each.configs}, is_odradek=False)
            is_compacted = "compact" in values.get("cleanup.policy", "compact")
            found[each.resource_name] = int(values.get("delete.retention.ms", 0)) if is_compacted else None
        return found


class _Reading:
    """One pass over some ranges. `epochs` and `anchors` are those of `ClusterSource`, and are kept up to date."""

    def __init__(
        self,
        client: ClusterClient,
        settings: FetchSettings,
        lanes: int,
        topic_ids: Mapping[str, bytes],
        epochs: dict[TopicPartition, tuple[int, int]],
        anchors: Anchors,
    ) -> None:
        self._client = client
        self._response_bytes = settings.response_bytes
        self._lanes = lanes
        """Of all brokers together."""
        self._anchors = anchors
        self._epochs = epochs
        self._failures: list[TopicFailure] = []
        self._fetcher: Fetcher[Committed] = Fetcher(
            client,
            client.clock,
            settings,
            self._decode,
            on_error=lambda error: self._failures.append(TopicFailure(error.partition.topic, str(error))),
        )
        self._fetcher.route({}, topic_ids)

    def results(
        self, ranges: Mapping[TopicPartition, range], dropped: Collection[str]
    ) -> Generator[Sequence[Committed | TopicFailure], None, None]:
        fetcher, clock = self._fetcher, self._client.clock
        waiting = (each for each in ranges if ranges[each] and each.topic not in dropped)
        found_ms = assigned_ms = clock.monotonic_ms()
        window = _WINDOW
        try:
            while True:
                fetcher.unassign(
                    [*fetcher.out_of_range, *(each for each in fetcher.positions if each.topic in dropped)]
                )
                begun, now_ms = len(fetcher.positions), clock.monotonic_ms()
                if (has_room := begun <= window * 2 // 3) or now_ms - assigned_ms >= _TURN_MS:
                    more = window - begun if has_room else min(window, _WINDOW - begun)
                    self._assign({each: ranges[each] for each in islice(waiting, more)})
                    assigned_ms = now_ms
                if not fetcher.positions:
                    return
                found = next(fetcher.read())
                window = self._next_window(window, found)
                if not found and fetcher.is_caught_up:
                    found = self._finish_exhausted(ranges)
                    if clock.monotonic_ms() - found_ms > self._client.failover_timeout_ms:
                        self._failures += [
                            TopicFailure(each.topic, f"{each}: the source returns no records at offset {offset}")
                            for each, offset in fetcher.positions.items()
                        ]
                lost = dict(self._anchors.confirm())
                found = [each for each in found if each.partition.topic not in lost]
                failures, self._failures = [*self._failures, *map(TopicFailure._make, lost.items())], []
                yield [*found, *failures]
                if found or failures or not fetcher.is_caught_up:
                    found_ms = clock.monotonic_ms()
        finally:
            fetcher.close()

    def _next_window(self, window: int, found: Sequence[Committed]) -> int:
        """Return how many partitions to read at a time, after a poll has found these."""
        size = sum(len(each.data) for each in found)
        if 2 * size < self._response_bytes:
            return min(2 * window, _WINDOW)
        in_response = math.ceil(len(found) * self._response_bytes / size)
        return min(_WINDOW_RESPONSES * in_response * self._lanes, _WINDOW)

    def _assign(self, ranges: Mapping[TopicPartition, range]) -> None:
        for partition, wanted in ranges.items():
            position, epoch = self._epochs.get(partition, (-1, -1))
            self._fetcher.last_epochs[partition] = epoch if position == wanted.start else -1
        self._fetcher.assign(
            {each: it.start for each, it in ranges.items()}, {each: it.stop for each, it in ranges.items()}
        )

    def _decode(
        self, partition: TopicPartition, data: PartitionData, first: int, stop: int | None
    ) -> tuple[int | None, Committed | None]:
        assert stop is not None
        if data.diverging_epoch.end_offset >= 0:
            reason = f"{partition} was truncated at the source below offset {first}, up to which it is copied"
            self._failures.append(TopicFailure(partition.topic, reason))
            return None, None
        if not data.records:
            return first, None
        aborted = ((each.first_offset, each.producer_id) for each in data.aborted_transactions or ())
        try:
            found, epoch = committed(partition, cast(Buffer, data.records), aborted, range(first, stop))
        except LogError as error:
            self._failures.append(TopicFailure(partition.topic, f"{partition}, from offset {first}: {error}"))
            return None, None
        if found.position == first:  # the response had room only for a part of a batch
            return first, None
        if partition.topic in self._fetcher.read_by_name:
            self._anchors.note(partition, cast(Buffer, data.records), found.position)
        self._epochs[partition] = found.position, epoch
        self._fetcher.last_epochs[partition] = epoch
        return found.position, found

    def _finish_exhausted(self, ranges: Mapping[TopicPartition, range]) -> list[Committed]:
        """End the partitions whose last records compaction has removed, unless a download may be under way."""
        waiting = self._fetcher.positions.items()
        positions = {each: offset for each, offset in waiting if self._is_exhausted(each, offset, ranges[each].stop)}
        done = positions.keys() - maybe_remote(self._client, self._client.clock, positions)
        self._fetcher.unassign(done)
        if not done:
            pause(self._client.clock, self._client.retry_backoff_ms)
        return [Committed(each, ranges[each].stop, bytearray(), is_cleaned=True) for each in done]

    def _is_exhausted(self, partition: TopicPartition, offset: int, stop: int) -> bool:
        """Whether the leader has no batch from `offset` on, although its log reaches `stop`.

        The partition is fetched alone, because it may also have got nothing where another had filled the response.
        """
        settings = FetchSettings(_READ_COMMITTED, wait_ms=0, partition_bytes=1, response_bytes=1)
        try:
            response = self._client.call_leader(
                *partition, request_for({partition: offset}, settings, {}), max_version=BY_NAME_VERSION
            )
        except (OSError, ApiError):  # the fetcher meets the same, and knows what to do
            return False
        answers = [each for topic in response.responses for each in topic.partitions]
        return any(not each.error_code and not each.records and each.last_stable_offset >= stop for each in answers)


def tails(client: ClusterClient, partitions: Collection[TopicPartition]) -> dict[TopicPartition, Tail]:
    """How far these partitions of a cluster have got. Raises CommandError if one cannot be read."""
    (starts, ends), failures = read_bounds(client, partitions, START, HIGH_WATERMARK)
    for reason in failures.values():
        raise CommandError(reason)
    marks: dict[TopicPartition, BatchMark] = {}
    before = {each: end for each, end in ends.items() if end > starts[each]}
    while before:  # back to the last batch with records
        batches, errors = batches_at(client, {each: end - 1 for each, end in before.items()}, _PROBE_BYTES)
        for error in errors.values():
            raise error
        found = {each: mark_of(RecordBatch(it.first_bytes)) for each, it in batches.items() if it.header.magic == 2}
        marks |= {each: mark for each, mark in found.items() if mark.record_count}
        before = {
            each: mark.base_offset
            for each, mark in found.items()
            if not mark.record_count and starts[each] < mark.base_offset < before[each]
        }
    return {each: Tail(starts[each], end, marks.get(each)) for each, end in ends.items()}
