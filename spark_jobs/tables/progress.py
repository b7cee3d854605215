"""How far a table has got in its topics, and reading exact offset ranges of them.

Every commit of the job carries the end offsets and topic ids of its batch, and the latest such commit is the truth.
Maintenance can remove it from the table's history, so the job also keeps a `Note` that maintenance leaves alone. The
note is not part of a commit. Where it cannot say whether a batch was committed, the rows decide. Nor is it rolled back
with the table, so it counts only while the table has a row of the last batch.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

import click
from pyspark.sql import functions as f

from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.copies import on_copies, within_copies
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.connector.offsets.resolve import earliest, latest
from odradek.spark_jobs.connector.reading.tasks import read_range, spark_schema, tasks
from odradek.spark_jobs.options.read import Partition, ReadOptions
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.formats.table import Table, require_sound

if TYPE_CHECKING:
    from odradek.spark_jobs.tables.formats.head import Head

NOWHERE = Position({})
WITNESS = "row"
"""In the state: the topic, partition and offset of the first record of the last batch that had an accepted one."""
ROWS, OFFSETS = "rows", "offsets"


@dataclass(frozen=True, slots=True)
class Letters:
    """The records that may have dead letters already.

    They are those before ``until``, and their letters are at or after ``since`` in the dead-letter topic.
    """

    since: Position
    until: Position

    def including(self, other: Letters | None) -> Letters:
        """What covers the letters of both."""
        if other is None:
            return self
        return Letters(
            other.since if is_ahead(self.since, other.since) else self.since, furthest(other.until, self.until)
        )


@dataclass(frozen=True, slots=True)
class Note:
    """The progress that a table stores beside its commits.

    The table has reached ``position``, which is None before its first batch. If open, it may be further.
    """

    position: Position | None = None
    is_open: bool = False
    letters: Letters | None = None
    state: Mapping[str, Any] = field(default_factory=dict)

    def text(self) -> str:
        """Encode the note as JSON."""
        letters = self.letters and [self.letters.since.to_json(), self.letters.until.to_json()]
        position = self.position and self.position.to_json()
        return json.dumps({"position": position, "open": self.is_open, "letters": letters, "state": self.state})

    @classmethod
    def parse(cls, text: str | None) -> Note:
        """The reverse of `text`."""
        if text is None:
            return cls()
        found = json.loads(text)
        position = None if found["position"] is None else Position.parse(found["position"])
        letters = found["letters"] and Letters(*map(Position.parse, found["letters"]))
        return cls(position, found["open"], letters, found["state"])

    def closed_at(self, position: Position, *, is_resumed: bool = False) -> Note:
        """The note of a table that is exactly at a position, without the letters that it has passed.

        A run may resume at a position in a deleted topic, and the letters may be of that topic's successor.
        """
        until = NOWHERE if self.letters is None else self.letters.until
        is_pending = is_ahead(until, position) or (is_resumed and position.whole().recreated_in(until))
        return Note(position, False, self.letters if is_pending else None, self.state)


def is_ahead(one: Position | None, other: Position) -> bool:
    """Whether ``one`` is past ``other`` in some partition. Offsets of different topic ids are not compared."""
    if one is None:
        return False
    other = other.whole()
    return any(at > other.offsets.get(each, 0) for each, at in one.offsets_valid_in(other).items())


def furthest(older: Position, newer: Position) -> Position:
    """The higher offset of each partition. Of a recreated topic, only the newer offsets count."""
    older, newer = older.whole(), newer.whole()
    offsets = older.offsets_valid_in(newer)
    offsets |= {each: max(at, offsets.get(each, 0)) for each, at in newer.offsets.items()}
    return Position(offsets, {**older.topic_ids, **newer.topic_ids})


def locate(
    spark: Any,
    table: Table,
    options: ReadOptions,
    checkpoint: Position | None,
    *,
    upsert: bool = False,
    resume_from: str | None = None,
) -> tuple[Head, Note]:
    """The table's current version, and a closed note with the position at which to continue. Nothing is written.

    ``checkpoint`` is a position that the checkpoint says was reached. Earlier releases recorded no other.
    ``resume_from`` decides where the rows and the note disagree. Raises click.ClickException.
    """
    text = table.note()  # before the head: a running job writes in the same order
    noted, head = Note.parse(text), require_sound(table.head())
    is_abandoned = head.is_rolled_back and noted.position is not None
    if not is_abandoned and resume_from != OFFSETS and not is_witnessed(table, head, noted):
        if not upsert and resume_from != ROWS:  # an upsert may be repeated
            raise click.ClickException(
                "the table's history no longer has the job's commits, and the rows of its last batch are gone, from "
                "{}-{} offset {} on. If the table was rolled back, add --resume-from rows to read these records again. "
                "If the rows were deleted on purpose, add --resume-from offsets".format(*noted.state[WITNESS])
            )
        is_abandoned = True
    if is_abandoned:  # the note and the checkpoint are of another version
        with ClusterMetadata(options) as metadata:
            first, end = log_edges(metadata, options)
            position = by_rows(spark, metadata, options, table.read_at(head), None, first, end)
        return head, Note(position or first, letters=Letters(NOWHERE, end), state=_unwitnessed(noted.state))
    note = replace(noted, position=head.position, state=head.state) if head.position else noted
    if head.position is None and resume_from == OFFSETS:
        note = replace(note, state=_unwitnessed(note.state))
    # An earlier release wrote the table or has written to it since, or the table was rolled back.
    is_stale = text is None or any(is_ahead(each, note.position or NOWHERE) for each in (checkpoint, noted.position))
    # An upsert may be repeated, and only that restores the state of its commit.
    if is_stale or (note.is_open and head.position is None and not upsert):
        with ClusterMetadata(options) as metadata:
            first, end = log_edges(metadata, options)
            position = by_rows(spark, metadata, options, table.read_at(head), note.position or checkpoint, first, end)
        note = replace(note, position=position, letters=Letters(NOWHERE, end) if is_stale else note.letters)
    note = replace(note, position=note.position or checkpoint, is_open=False)
    return head, _in_current_topics(spark, table, head, options, note, noted.position or NOWHERE)


def _in_current_topics(spark: Any, table: Table, head: Head, options: ReadOptions, note: Note, once: Position) -> Note:
    """Return the note with the ids of copies that have replaced its topics, and with the topics that have returned.

    ``once`` is a position that the table has had, possibly before a rollback and in another copy.
    """
    if note.position is None:
        return note
    with ClusterMetadata(options) as metadata:
        topics = {topic for topic, _ in metadata.partitions(options, tolerate_missing=True)}
        position, letters = on_copies(note.position, metadata, options), note.letters
        for topic in position.recreated_in(once) & position.recreated_in(Position({}, metadata.topic_ids(topics))):
            # A backup of release 0.13 does not tell what its topic was a copy of.
            if metadata.origins([topic]) and _has_last_rows(spark, metadata, options, table.read_at(head), topic):
                position = replace(position, topic_ids={**position.topic_ids, topic: once.topic_ids[topic]})
                position = on_copies(position, metadata, options)
        if letters is not None:  # its batch was not committed, so it may well end beyond the copy
            letters = replace(letters, until=within_copies(letters.until, metadata))
        if is_ahead(passed := within_copies(once, metadata), position):
            letters = Letters(NOWHERE, passed).including(letters)
        # Earlier releases dropped the offsets of a topic that left the job. When it returns, its rows show them.
        if new := topics - {topic for topic, _ in position.whole().offsets}:
            rows, edges = table.read_at(head).where(f.col(c.TOPIC).isin(sorted(new))), log_edges(metadata, options)
            if (found := by_rows(spark, metadata, options, rows, position, *edges)) != position:
                return replace(note, position=found, letters=Letters(NOWHERE, edges[1]))
    return replace(note, position=position, letters=letters)


def _has_last_rows(spark: Any, metadata: ClusterMetadata, options: ReadOptions, rows: Any, topic: str) -> bool:
    """Whether the topic that has this name now has, or has expired, the record of each partition's last row."""
    rows, (first, end) = rows.where(f.col(c.TOPIC) == topic), log_edges(metadata, options)
    ends = row_ends(_as_records(rows))
    floor = Position({each: at - 1 for each, at in ends.items()}, end.topic_ids)
    found = by_rows(spark, metadata, options, rows, floor, first, end)
    return bool(ends) and found is not None and found.offsets == ends


def is_witnessed(table: Table, head: Head, note: Note) -> bool:
    """Whether the history or the rows show that the table has got as far as the note says."""
    if head.position is not None or WITNESS not in note.state:
        return True
    topic, partition, offset = note.state[WITNESS]
    is_later = (f.col(c.TOPIC) == topic) & (f.col(c.PARTITION) == partition) & (f.col(c.OFFSET) >= offset)
    return not table.read_at(head).where(is_later).isEmpty()


def _unwitnessed(state: Mapping[str, Any]) -> dict[str, Any]:
    return {name: each for name, each in state.items() if name != WITNESS}


def by_rows(
    spark: Any,
    metadata: ClusterMetadata,
    options: ReadOptions,
    rows: Any,
    floor: Position | None,
    first: Position,
    end: Position,
) -> Position | None:
    """The position after the last records that have rows. A commit takes all records up to an offset, or none.

    A row counts only if the log has its record or has expired its offset, because it may be of a deleted topic with
    the same name. ``metadata`` must have given the edges ``first`` and ``end``.
    """
    floor = floor and on_copies(floor, metadata, options)
    rows = _as_records(rows)
    highest = row_ends(rows)
    if not highest:
        return floor
    if floor is None:
        floor = Position({each: min(at, highest.get(each, at)) for each, at in first.offsets.items()}, end.topic_ids)
    is_subscribed = options.subscription.matches
    others = Position({each: at for each, at in highest.items() if not is_subscribed(each[0])})
    recreated = floor.whole().recreated_in(end)
    highest = {each: at for each, at in highest.items() if each in end.offsets and each[0] not in recreated}
    found = {each: at for each, at in highest.items() if at <= first.offsets[each]}
    limit = Position({each: min(at, end.offsets[each]) for each, at in highest.items()}, end.topic_ids)
    if ranges := retained(floor, first, limit):
        records = read_ranges(spark, metadata, replace(options, columns=tuple(rows.columns)), ranges, end)
        same = [records[name].eqNullSafe(rows[name]) for name in rows.columns]
        found |= row_ends(records.join(rows, same, "left_semi"))
    ids = {topic: end.topic_ids[topic] for topic, _ in found if topic in end.topic_ids}
    reached = furthest(floor, Position(found, ids))
    offsets = {each: at for each, at in reached.offsets.items() if each in floor.offsets or each in found}
    ids = {topic: reached.topic_ids[topic] for topic, _ in offsets if topic in reached.topic_ids}
    return Position(offsets, ids).leaving(furthest(others, reached), is_subscribed)


def _as_records(rows: Any) -> Any:
    return rows.select(*(f.col(each).alias(each.removeprefix(c.PREFIX)) for each in c.RECORD.names[:5]))


def row_ends(records: Any) -> dict[Partition, int]:
    """The offset after the last of these records in each partition."""
    found = records.groupBy("topic", "partition").agg(f.max("offset")).collect()
    return {(topic, partition): offset + 1 for topic, partition, offset in found if offset is not None}


def log_edges(metadata: ClusterMetadata, options: ReadOptions) -> tuple[Position, Position]:
    """The start and end offsets of the subscribed partitions that exist now."""
    partitions = metadata.partitions(options, tolerate_missing=True)
    ids = metadata.topic_ids({topic for topic, _ in partitions}) if options.track_topic_ids else {}
    starts = earliest(metadata, partitions, tolerate_missing=True)
    return Position(starts, ids), Position(latest(metadata, starts, tolerate_missing=True), ids)


def retained(start: Position, first: Position, end: Position) -> list[Range]:
    """The ranges from ``start`` to ``end`` that the log, which begins at ``first``, still has."""
    begin = start.offsets_valid_in(end)
    found = [Range(*each, max(begin.get(each, 0), first.offsets[each]), last) for each, last in end.offsets.items()]
    return [each for each in found if each.size]


def read_ranges(spark: Any, metadata: ClusterMetadata, options: ReadOptions, ranges: list[Range], end: Position) -> Any:
    """The source's rows of these ranges. Unlike a batch query, the read is tied to the topic ids of ``end``."""
    work = tasks(metadata, options, ranges, end.topic_ids)

    def read(batches: Iterator[Any]) -> Iterator[Any]:
        for batch in batches:
            for number in batch.column(0).to_pylist():
                yield from read_range(options, work[number])

    return spark.range(0, len(work), 1, max(1, len(work))).mapInArrow(read, spark_schema(options.columns))
