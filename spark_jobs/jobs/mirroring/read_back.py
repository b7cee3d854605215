"""Finds the copies that a killed mirror has written and not yet entered in its table.

A partition is written in order, so they are the source's next records, possibly among those of other producers.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

import pyarrow as pa

from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.copies import on_copies
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.connector.offsets.resolve import earliest, latest
from odradek.spark_jobs.connector.reading.tasks import RangePartition, fetch_rows
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.jobs.mirroring.table import Table
from odradek.spark_jobs.jobs.mirroring.translation import Stretch
from odradek.spark_jobs.options.read import Edge, Partition, ReadOptions

_COLUMNS = ("key", "value", "offset", "timestamp", "headers")
_COMPARED = [name for name in _COLUMNS if name != "offset"]


def enter_copies(table: Table, source: ReadOptions, target: ReadOptions, prefix: str) -> int:
    """Advance the table past the records that the target has already. Returns the number of such partitions."""
    if table.position is None and source.starting is not Edge.EARLIEST:
        return 0
    target = replace(target, read_committed=True, fail_on_data_loss=False)  # an aborted copy is none
    with ClusterMetadata(source) as here, ClusterMetadata(target) as there:
        firsts = earliest(here, here.partitions(source, tolerate_missing=True), tolerate_missing=True)
        ids = here.topic_ids({topic for topic, _ in firsts}) if source.track_topic_ids else {}
        ends = Position(latest(here, firsts, tolerate_missing=True), ids)
        reached = on_copies(table.position or Position(firsts, ids), here, source)
        starts, recreated = firsts | reached.offsets_valid_in(ends), reached.whole().recreated_in(ends)
        unread = [Range(*each, starts[each], end) for each, end in ends.offsets.items() if each[0] not in recreated]
        unread = [each for each in unread if each.size]
        edges = _log_edges(there, {(prefix + each.topic, each.partition) for each in unread})
        copied: dict[Partition, Stretch] = {}
        for each in unread:
            place, name = (each.topic, each.partition), (prefix + each.topic, each.partition)
            first, end = edges.get(name, (0, 0))
            since = max(first, table.target_ends.get(place, 0))
            if since >= end:
                continue
            originals, copies = _records(here, source, each), _records(there, target, Range(*name, since, end))
            try:
                found = copied_prefix(each.start, originals, copies, among_others=place in table.target_ends)
            except ApiError as error:
                say(f"warning: cannot look for copies in {name[0]}-{name[1]}, so records may be repeated: {error}")
                continue
            if found is not None:
                copied[place] = found
    if copied:
        offsets = {**reached.offsets, **{place: each.end for place, each in copied.items()}}
        known = {topic: ids[topic] for topic, _ in copied if topic in ids}
        position = replace(reached, offsets=offsets, topic_ids={**reached.topic_ids, **known})
        table.add(position, copied, {place: each.target_end for place, each in copied.items()})
    return len(copied)


def _log_edges(cluster: ClusterMetadata, wanted: set[Partition]) -> dict[Partition, tuple[int, int]]:
    """The start and end offsets of those partitions that exist."""
    topics = cluster.client.metadata(sorted({topic for topic, _ in wanted})).topics if wanted else {}
    existing = [(name, number) for name, number in wanted if name in topics and number in topics[name].partitions]
    firsts = earliest(cluster, existing, tolerate_missing=True)
    return {each: (firsts[each], end) for each, end in latest(cluster, firsts, tolerate_missing=True).items()}


def _records(cluster: ClusterMetadata, options: ReadOptions, range_: Range) -> Iterator[pa.RecordBatch]:
    return fetch_rows(cluster, replace(options, columns=_COLUMNS), RangePartition(range_, None))


def copied_prefix(
    start: int, source: Iterable[pa.RecordBatch], target: Iterable[pa.RecordBatch], *, among_others: bool
) -> Stretch | None:
    """Where the target has the source's first records, in their order. The source is read from the offset ``start``.

    Without ``among_others`` the search ends at the first record of the target that is not the next copy.
    """
    originals, copies = _Cursor(source), _Cursor(target)
    count = first = end = target_end = 0
    while copies.rest is not None and originals.rest is not None:
        if equal := _equal_rows(originals.rest, copies.rest):
            first = first if count else copies.offset(0)
            count += equal
            end, target_end = originals.offset(equal - 1) + 1, copies.offset(equal - 1) + 1
            originals.skip(equal)
        elif not among_others:
            break
        copies.skip(equal or 1)
    return Stretch(start, end, first, target_end, count == end - start == target_end - first) if count else None


def _equal_rows(one: pa.RecordBatch, other: pa.RecordBatch) -> int:
    """The number of leading rows that are equal, or at least half of it."""
    one, other = one.select(_COMPARED), other.select(_COMPARED)
    limit, equal = min(one.num_rows, other.num_rows), 0
    while equal < limit and one.slice(0, size := min(limit, 2 * equal or 1)).equals(other.slice(0, size)):
        equal = size
    return equal


class _Cursor:
    def __init__(self, batches: Iterable[pa.RecordBatch]) -> None:
        self._batches = (each for each in batches if each.num_rows)
        self.rest: pa.RecordBatch | None = next(self._batches, None)
        """The unread rows of the current batch; None at the end."""

    def offset(self, row: int) -> int:
        assert self.rest is not None
        return int(self.rest["offset"][row].as_py())

    def skip(self, rows: int) -> None:
        assert self.rest is not None
        self.rest = self.rest.slice(rows) if rows < self.rest.num_rows else next(self._batches, None)
