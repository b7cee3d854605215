"""Compares what a copy holds with its source: the last batches, and the keys of a compacted partition."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import closing

from odradek.copying.copier.sides import BatchMark, Source, TopicFailure
from odradek.log.errors import LogError
from odradek.log.records.batch import Buffer
from odradek.log.records.compression.codecs import STORED_DECOMPRESSION_LIMIT
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import iter_keys, iter_records
from odradek.log.topic_partition import TopicPartition

_FIRST_WINDOW, _GROWTH = 16, 16
_MOST_KEYS = 1_000_000
"""Of one partition. They take about 100 MB."""

Marks = dict[TopicPartition, BatchMark | None]


class _Unreadable(Exception):
    """A side has failed to return a partition's records."""


def last_batches(source: Source, ranges: Mapping[TopicPartition, range]) -> tuple[Marks, list[TopicFailure]]:
    """Read short ranges, and return the last committed batch of each as a copy would have it, and the failures."""
    found: Marks = {}
    failures = list[TopicFailure]()
    failed = set[str]()
    with closing(source.read(ranges, failed, is_probe=True)) as reads:
        for each in (each for results in reads for each in results):
            if isinstance(each, TopicFailure):
                failures.append(each)
                failed.add(each.topic)
            else:
                found[each.partition] = each.last or found.get(each.partition)
    return found, failures


def last_committed(
    source: Source, ranges: Mapping[TopicPartition, range]
) -> tuple[dict[TopicPartition, BatchMark], list[TopicFailure]]:
    """Like `last_batches`, for ranges of any size, which it reads from their ends. Some may have no records."""
    found: dict[TopicPartition, BatchMark] = {}
    failures, window = list[TopicFailure](), _FIRST_WINDOW
    while ranges := {partition: each for partition, each in ranges.items() if each and partition not in found}:
        marks, failed = last_batches(source, {partition: each[-window:] for partition, each in ranges.items()})
        found |= {partition: mark for partition, mark in marks.items() if mark}
        failures += failed
        names = {each.topic for each in failed}
        ranges = {partition: each[:-window] for partition, each in ranges.items() if partition.topic not in names}
        window *= _GROWTH
    return found, failures


def is_same_batch(copied: BatchMark, original: BatchMark | None, is_compacted: bool) -> bool:
    """Return whether the batches are equal, but for what a cleaner may have done to either."""
    if not is_compacted:
        return copied == original
    if original is None:
        return True
    is_thinned = copied.record_count != original.record_count
    return copied[:2] == original[:2] and (is_thinned or copied.max_timestamp == original.max_timestamp)


def has_deleted_keys(
    source: Source, copy: Source, partition: TopicPartition, copied: range, throttle: Callable[[int], object]
) -> bool | None:
    """Return whether the copy has a value for a key that the source has no more. None if that cannot be told."""
    live: dict[int, int] = {}
    try:
        for offset, key, has_value in _keys(copy, partition, copied, throttle):
            if not has_value:
                live.pop(hash(key), None)
            elif len(live) < _MOST_KEYS:
                live[hash(key)] = offset
            else:
                return None
        # A newer record may have replaced a key's, also during the pass. Retention may have deleted one.
        position = start = copied.start
        for _ in range(3):
            (topic,) = source.describe([partition.topic])
            if isinstance(topic, TopicFailure):
                return None
            start, end = topic.starts[partition.partition], topic.ends[partition.partition]
            for _, key, _ in _keys(source, partition, range(max(position, start), end), throttle) if live else ():
                live.pop(hash(key), None)
            position = end
    except (_Unreadable, LogError):
        return None
    return any(offset >= start for offset in live.values())


def has_all_records(cluster: Source, partition: TopicPartition, offsets: range, copy: str) -> bool:
    """Return whether the topic `copy` has each committed record at these offsets of a partition in the same cluster."""

    def records(topic: str) -> Iterator[tuple[object, ...]]:
        for data in _batches(cluster, TopicPartition(topic, partition.partition), offsets):
            for batch in iter_entries(data):
                yield from (each[:5] for each in iter_records(batch, STORED_DECOMPRESSION_LIMIT))

    copied = records(copy)
    try:
        return all(each in copied for each in records(partition.topic))  # a cleaner may since have removed some
    except (_Unreadable, LogError):
        return False


def keys_in(data: Buffer) -> Iterator[tuple[int, bytes | None, bool]]:
    """Yield the offset and key of each record in these batches, and whether it has a value. Raises `LogError`."""
    for batch in iter_entries(data):
        yield from iter_keys(batch, STORED_DECOMPRESSION_LIMIT)


def _keys(
    source: Source, partition: TopicPartition, offsets: range, throttle: Callable[[int], object]
) -> Iterator[tuple[int, bytes | None, bool]]:
    for data in _batches(source, partition, offsets):
        throttle(len(data))
        yield from (each for each in keys_in(data) if each[1] is not None)


def _batches(source: Source, partition: TopicPartition, offsets: range) -> Iterator[bytearray]:
    with closing(source.read({partition: offsets}, ())) as reads:
        for each in (each for results in reads for each in results):
            if isinstance(each, TopicFailure):
                raise _Unreadable
            yield each.data
