"""Writes one micro-batch to a table: decode, add columns, write dead letters, then commit rows and offsets."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import click
from pyspark.sql import functions as f

from odradek.spark_jobs._driver.checkpoint import Checkpoint
from odradek.spark_jobs._driver.session import Files
from odradek.spark_jobs.options import ReadOptions
from odradek.spark_jobs.position import Position
from odradek.spark_jobs.schemas.apply import ERROR
from odradek.spark_jobs.tables import columns as c
from odradek.spark_jobs.tables._batch import RECORD, Batch, caching, decode_batch
from odradek.spark_jobs.tables._head import Head
from odradek.spark_jobs.tables._identities import Keyed
from odradek.spark_jobs.tables._layout import LAYOUT_PROPERTY
from odradek.spark_jobs.tables._letters import DeadLetterTopic
from odradek.spark_jobs.tables._partitioning import check_levels
from odradek.spark_jobs.tables._progress import Letters, Note, furthest, locate
from odradek.spark_jobs.tables._upsert import BY_KEY
from odradek.spark_jobs.tables.decoding import Values
from odradek.spark_jobs.tables.formats import Table

COMPACT_EVERY_BATCHES = 100


@dataclass
class BatchWriter:
    """The function that writes each micro-batch. It holds no session, so Spark Connect can send it to the server."""

    open_table: Callable[[Any], Table]
    path: str
    checkpoint: str
    values: Values
    upsert: bool
    dead_letters: Mapping[str, str] | None
    """The options of the sink for rejected records. Without them, such a record fails the batch."""
    compact: bool
    expire: bool = False
    keyed: Keyed | None = None
    """What identifies the rows of an upsert, unless the bytes of their keys do."""

    def resume(self, spark: Any, options: ReadOptions) -> None:
        """Before the query starts: move the checkpoint to the table's position."""
        table, checkpoint = self.open_table(spark), Checkpoint(Files(spark, self.path), self.checkpoint)
        head, note = locate(spark, table, options, checkpoint.reached(), upsert=self.upsert)
        if note.text() != table.note():
            table.save_note(note.text())
        if note.position is None:
            return
        if note.position != head.position:
            _commit_offsets(table, head, note.position, note.state)
        checkpoint.move_to(note.position)

    def __call__(self, frame: Any, batch_id: int) -> dict[str, int]:
        spark = frame.sparkSession
        table, checkpoint = self.open_table(spark), Checkpoint(Files(spark, self.path), self.checkpoint)
        end = checkpoint.position(batch_id)
        head = table.head()
        with caching() as cached:
            records = cached(frame.select(*RECORD))
            records.count()  # Spark expects every batch to be read
            if head.position == end:
                return {"records": 0, "dead_letters": 0}
            note = _note_before(table, head, checkpoint.position(batch_id - 1) if batch_id else None, end)
            batch = decode_batch(
                records, self.values, table, table.read().schema, cached, upsert=self.upsert, keyed=self.keyed
            )
            if batch.failed and self.dead_letters is None:
                raise _rejection(batch)
            # Before the letters, so that a repeated batch meets the same columns and rejects the same records.
            rows = _make_columns(table, batch, note)
            note = self._write_letters(table, batch, note, end)
            if self.upsert and batch.accepted:
                matching = BY_KEY
                if self.keyed is not None:
                    rows, matching, state = self.keyed.resolve(table, rows, note.state)
                    note = replace(note, state=state)
                with table.marked(end, note.state):
                    table.upsert(rows, checkpoint.query_id(), matching)
                if (head := table.head()).position != end:  # a MERGE that changes no row need not commit
                    _commit_offsets(table, head, end, note.state)
            else:
                with table.marked(end, note.state):
                    ordered = rows.repartition(c.TOPIC, c.PARTITION).sortWithinPartitions(*c.RECORD.names[:3])
                    table.add_rows(ordered, head)
            table.save_note(note.closed_at(Position(end.offsets, end.topic_ids)).text())
        if batch_id % COMPACT_EVERY_BATCHES == COMPACT_EVERY_BATCHES - 1:
            self.maintain(table)
        return {"records": batch.accepted, "dead_letters": batch.failed}

    def maintain(self, table: Table, *, has_grown: bool = True) -> int:
        """Compact and expire, as far as that is enabled. Returns by how many the number of data files fell."""
        compacted = table.compact() if self.compact and has_grown else 0
        if self.expire:
            table.expire()
        return compacted

    def _write_letters(self, table: Table, batch: Batch, note: Note, end: Position) -> Note:
        """Store the open note, then write the batch's dead letters. Returns the note."""
        if not batch.failed or self.dead_letters is None:
            table.save_note(note.text())
            return note
        topic, earlier = DeadLetterTopic(self.dead_letters, table.name), note.letters
        letters = Letters(earlier.since, furthest(earlier.until, end)) if earlier else Letters(topic.end(), end)
        note = replace(note, letters=letters)
        table.save_note(note.text())
        topic.write(batch.rejected, batch.largest, earlier.since if earlier else None)
        return note


def _note_before(table: Table, head: Head, previous: Position | None, end: Position) -> Note:
    """The open note of the batch from ``previous`` to ``end``. Raises click.ClickException."""
    text = table.note()
    note = Note() if text is None else Note.parse(text)
    if head.position is not None:
        if head.position != previous:
            raise click.ClickException(
                "the table's offsets changed while the job ran: another job writes to it, or it was rolled back. "
                "Run one job per table, and start it again to continue from the table's offsets"
            )
        note = replace(note, state=head.state)
    offsets = (end.query_start or {}) if previous is None else previous.offsets_valid_in(end)
    return replace(note.closed_at(Position(offsets, end.topic_ids)), is_open=True)


def _make_columns(table: Table, batch: Batch, note: Note) -> Any:
    """Add the batch's new columns, and partition the table if it was waiting for them. Returns the batch's rows."""
    has_values = any(not name.startswith(c.PREFIX) for name in batch.schema.names)
    is_due = has_values and table.awaits_columns()
    if is_due:
        check_levels(table.partitioning, batch.schema)
    if batch.layout is not None:  # first, so that no column exists without its entry
        table.set_properties({LAYOUT_PROPERTY: batch.layout})
    if added := list(c.additions(table.read().schema, batch.schema)):
        table.add_columns(added)
    if not is_due:
        return table.with_periods(batch.rows)
    assert note.position is not None
    with table.marked(table.head().position or note.position, note.state):
        table.partition()
    added_names = table.read().columns[len(batch.schema) :]
    return table.with_periods(
        batch.rows.withColumns(dict.fromkeys(added_names, f.lit(None))) if added_names else batch.rows
    )


def _commit_offsets(table: Table, head: Head, position: Position, state: Mapping[str, Any]) -> None:
    with table.marked(position, state):
        table.add_rows(table.read().limit(0), head)


def _rejection(batch: Batch) -> click.ClickException:
    first = batch.rejected.select("topic", "partition", "offset", ERROR).orderBy("topic", "partition", "offset").first()
    return click.ClickException(
        f"{first['topic']}-{first['partition']} offset {first['offset']}: {first[ERROR]}. Rejected records in "
        f"this batch: {batch.failed}; the batch was not written. To continue without them, add --dead-letter-topic"
    )
