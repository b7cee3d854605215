"""`read_topic`, `scan_topic` and `consume_topic`."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Generator, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from math import inf
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.cli.records.consuming.group_offsets import commit_errors, stable_offsets
from odradek.cli.records.consuming.ranges import Offsets
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import end_offsets
from odradek.client.groups.view import view
from odradek.client.offsets import EARLIEST, LATEST
from odradek.cluster import Cluster
from odradek.frames.reading.raw import latest_of_keys, sizes_of
from odradek.frames.reading.rows import SAMPLE_BYTES
from odradek.frames.record_columns import PARTITION
from odradek.frames.schemas.columnar.arrays import integers_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.group_offsets import NO_MEMBER
from odradek.reporting.plurals import counted
from odradek.topic_io.access import Config, warn
from odradek.topic_io.fetching import Fetching
from odradek.topic_io.read import Read, Time

_CLOCK_SKEW_MS = 60_000


def read_topic(
    topic: str,
    cluster: str | Cluster | None = None,
    *,
    since: Time = None,
    until: Time = None,
    last: int | None = None,
    partitions: int | Iterable[int] | None = None,
    latest: bool = False,
    values: str | None = None,
    types: Mapping[str, Any] | pa.Schema | None = None,
    on_error: str = "fail",
    subject: str | None = None,
    version: int | None = None,
    message: str | None = None,
    config: Config = None,
    profile: str | None = None,
    registry: str | None = None,
    progress: bool | None = None,
) -> pa.Table:
    """Return the committed records that a topic has now, ordered by partition and offset.

    ``cluster`` is ``"HOST:PORT,..."`` or a `Cluster`. ``config`` has client settings, or is the path of a client file.
    ``registry`` is a URL or a folder of schemas. What is not given is found as the commands find it.

    ``since`` and ``until`` select by timestamp: a time (UTC without a zone), a duration before now such as ``"10m"``,
    or milliseconds since 1970. ``last`` selects that many of the newest records. ``latest=True`` gives only the latest
    row of each key, without the deleted keys.

    If the registry has the ``subject`` (default: ``TOPIC-value``), the columns have the types of its latest version and
    Protobuf ``message``, and those of the fields that only the records' own versions have. ``version`` chooses the
    fields of one version instead. Otherwise the values are JSON objects, whose fields get the Arrow types in ``types``,
    or types that hold their values. ``values`` forces ``"json"``, ``"text"`` or ``"bytes"``.

    A value that does not fit raises `odradek.errors.RecordValueError`. With ``on_error="null"``, its columns are null,
    ``_kafka_error`` has the reason, and a warning gives the count. Other failures raise `ClusterError`.
    """
    with contextlib.closing(Read(**locals())) as read, read.reported():
        return _table(read, _selected(read))


def scan_topic(topic: str, cluster: str | Cluster | None = None, **options: Any) -> pa.RecordBatchReader:
    """Return the rows of `read_topic`, whose arguments it takes, as a stream that is read once in bounded memory.

    Each partition keeps its order. The first 16 MiB fix the columns, and a later field does not fit.
    """

    failures: list[BaseException] = []

    def stream() -> Iterator[Any]:
        try:
            with contextlib.closing(Read(topic, cluster, **options)) as read, read.reported():
                schema, batches = read.rows(_selected(read), SAMPLE_BYTES)
                yield schema
                yield from batches
        except BaseException as error:
            failures.append(error)
            raise

    def fail_again() -> None:
        """After its failure, a generator would seem to have ended well."""
        if failures:
            raise failures[0]

    items = stream()  # it has begun by the time of the return, so a reader that is dropped closes the connections
    return pa.RecordBatchReader.from_batches(next(items), itertools.chain(items, iter(fail_again, None)))


@dataclass(frozen=True)
class Portion:
    """What the block of `consume_topic` gets."""

    table: pa.Table
    """The rows, as `read_topic` lays them out."""
    has_more: bool
    """Whether the limit of size has left records for the next block."""
    lost: dict[int, int]
    """By partition, how many offsets were deleted before the group could read them."""


@contextlib.contextmanager
def consume_topic(
    topic: str, cluster: str | Cluster | None = None, *, group: str, max_bytes: int = 64 << 20, **options: Any
) -> Iterator[Portion]:
    """Give a ``with`` block the records since a group's committed offsets, and commit if it ends without an exception.

    The keys, values and headers of a portion have at most ``max_bytes``, unless it is a single record. ``since`` says
    where a partition without a committed offset starts, and ``until`` stops each partition at its first later record.
    The group must have no members. The other arguments are those of `read_topic`, except ``last`` and ``latest``.
    """
    if options.get("last") is not None or options.get("latest"):
        raise ValueError("a group would skip records with last or latest, so use those with read_topic")
    if not group or max_bytes < 1:
        raise ValueError("group must not be empty, and max_bytes must be at least 1")
    with contextlib.closing(Read(topic, cluster, **options)) as read:
        with read.reported():
            topic_id = read.client.topic(topic).topic_id
            fetching = read.fetching(replace(read.wanted, since=EARLIEST, until=LATEST))
            starts = _group_starts(read, fetching, group)
            cut: Offsets = {}
            table = _table(read, _limited(fetching.records(starts), max_bytes, cut))
        offsets = fetching.positions | cut
        yield Portion(table, bool(cut), {each.partition: count for each, count in fetching.lost.items()})
        with read.reported():  # unchanged offsets are committed too, since they would expire otherwise
            current = read.client.metadata([topic]).topics[topic]
            if current.topic_id != topic_id:  # the offsets would skip records of its successor
                raise CommandError(f"topic {topic} was deleted during the block, so group {group} has not committed")
            if errors := commit_errors(read.client, read.client.clock, group, offsets, NO_MEMBER):
                reason = "it has members now" if view(read.client, group).members else describe(min(errors), None)
                raise CommandError(f"group {group} could not commit, so it will deliver these records again: {reason}")


def _group_starts(read: Read, fetching: Fetching, group: str) -> Offsets:
    """Return where a group starts, with the longest backlog first so that no partition starves. It moves the stops."""
    client, stops = read.client, fetching.stops
    if members := view(client, group).members:
        raise CommandError(f"group {group} has {counted(len(members), 'member')}; stop them, or use another group")
    starts = stable_offsets(client, client.clock, group, stops)
    ends = end_offsets(client, [each for each, at in starts.items() if at > stops[each]])
    for partition in [each for each, end in ends.items() if starts[each] > end]:
        warn(f"{partition} ends before offset {starts[partition]} of group {group}, so it is read from its beginning")
        starts |= fetching.finder.at([partition], EARLIEST)
    starts |= fetching.finder.at(stops.keys() - starts.keys(), read.wanted.since)
    if (until := read.wanted.end_time) is not None:
        early = {each: at for each, at in fetching.finder.at(stops, until).items() if at < stops[each]}
        future = client.clock.wall_ms() + _CLOCK_SKEW_MS
        for each, at in fetching.finder.at(early, future).items() if early and until < future else ():
            if at == early[each] and starts[each] < stops[each]:
                warn(f"until stops {each} at offset {at}, whose timestamp is in the future; omit until to read on")
        stops |= early
    return dict(sorted(starts.items(), key=lambda item: item[1] - stops[item[0]]))


def _limited(batches: Generator[pa.RecordBatch, None, None], room: int, cut: Offsets) -> Iterator[pa.RecordBatch]:
    """Yield records until they have filled the room, and put the first that is left into `cut`."""
    least = 1
    with contextlib.closing(batches):
        for batch in batches:
            sizes = np.cumsum(np.maximum(sizes_of(batch), 1))
            count = max(least, int(np.searchsorted(sizes, room, "right")))
            yield batch[:count]
            if count < len(batch):
                topic, partition, offset = (batch[name][count].as_py() for name in ("topic", "partition", "offset"))
                cut[TopicPartition(topic, partition)] = offset
                return
            room, least = room - int(sizes[-1]), 0


def _selected(read: Read) -> Iterator[pa.RecordBatch]:
    fetching = read.fetching(read.wanted)
    records = fetching.records(fetching.finder.starts(fetching.stops, fetching.stops))
    return _latest(records) if read.is_latest else records


def _latest(records: Iterator[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    keyless = 0
    for batch in latest_of_keys(records):
        keyless += batch["key"].null_count
        yield batch
    if keyless:
        warn(f"latest=True has kept {counted(keyless, 'record')} without a key")


def _table(read: Read, records: Iterator[pa.RecordBatch]) -> pa.Table:
    """Decode all records, and order them by partition without copying them."""
    schema, batches = read.rows(records, inf)
    runs = []
    for batch in batches:
        partitions = integers_of(batch[PARTITION])
        edges = np.flatnonzero(np.diff(partitions, prepend=-1, append=-1)).tolist()
        runs += [(partitions[start], start, end, batch) for start, end in itertools.pairwise(edges)]
    chunks: list[tuple[int, int, pa.RecordBatch]] = []
    for _, start, end, batch in sorted(runs, key=lambda run: run[0]):
        if chunks and chunks[-1][2] is batch and chunks[-1][1] == start:  # each chunk has a cost for the table's user
            start = chunks.pop()[0]
        chunks.append((start, end, batch))
    return pa.Table.from_batches([batch[start:end] for start, end, batch in chunks], schema)
