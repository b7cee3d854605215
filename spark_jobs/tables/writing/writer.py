"""Writes one micro-batch to a table: decode, add columns, write dead letters, then commit rows and offsets."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

import click
from pyspark.sql import functions as f

from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.schemas.decoding import ERROR
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.columns.decoding import Values
from odradek.spark_jobs.tables.columns.layout import LAYOUT_PROPERTY
from odradek.spark_jobs.tables.columns.widening import Consent, with_type
from odradek.spark_jobs.tables.formats.head import Head
from odradek.spark_jobs.tables.formats.partitioning import check_levels
from odradek.spark_jobs.tables.formats.table import Table, overtaken_error, require_sound
from odradek.spark_jobs.tables.formats.upsert import BY_KEY
from odradek.spark_jobs.tables.keys.identities import Keyed
from odradek.spark_jobs.tables.keys.memory import expire
from odradek.spark_jobs.tables.progress import NOWHERE, WITNESS, Letters, Note, is_witnessed, locate
from odradek.spark_jobs.tables.sql import caching
from odradek.spark_jobs.tables.writing.dead_letters import DeadLetterTopic
from odradek.spark_jobs.tables.writing.rows import RECORD, Batch, decode_batch
from odradek.spark_jobs.tables.writing.settings import retention_ms

COMPACT_EVERY_BATCHES = 100
_BATCHES = "batches"
"""In the state: the batches of all runs, since a continuous job may be restarted before its hundredth."""


@dataclass
class BatchWriter:
    """Writes each micro-batch of a table."""

    open_table: Callable[[Any], Table]
    path: str
    checkpoint: str
    values: Values
    keyed: Keyed | None
    """What identifies the rows of an upsert. None for an append."""
    dead_letters: Mapping[str, str] | None
    """The options of the sink for rejected records. Without them, such a record fails the batch."""
    compact: bool
    expire: bool = False
    consent: Consent = field(default_factory=Consent)

    def resume(self, spark: Any, options: ReadOptions, resume_from: str | None = None) -> Position | None:
        """Before the first batch: find the table's position, and move the checkpoint to it."""
        table, checkpoint = self.open_table(spark), Checkpoint(Files(spark, self.path), self.checkpoint)
        upsert = self.keyed is not None
        head, note = locate(spark, table, options, checkpoint.reached(), upsert=upsert, resume_from=resume_from)
        if note.text() != table.note():
            _save(table, note, is_resumed=True)
        if note.position is not None:
            if note.position != head.position:
                table.commit_marked(head, note.position, note.state)
            checkpoint.move_to(note.position)
        return note.position

    def write_between(self, frame: Any, previous: Position | None, end: Position) -> dict[str, int]:
        """Write the records from ``previous`` to ``end``, unless another run has. Raises click.ClickException."""
        table = self.open_table(frame.sparkSession)
        head = require_sound(table.head())
        with caching() as cached:
            records = frame.select(*RECORD)
            if self.keyed is None or not self.keyed.options:  # otherwise they are cached with their identities
                records = cached(records)
                records.count()  # once, before several queries use them
            if head.position == end:
                return {"records": 0, "dead_letters": 0}
            note = _note_before(table, head, previous, end)
            schema, layout = _columns(table)
            batch = decode_batch(records, self.values, table, schema, cached, self.keyed, self.consent)
            if batch.failed and self.dead_letters is None:
                raise _rejection(batch)
            if (batch.properties or batch.schema != schema) and _columns(table) != (schema, layout):
                raise overtaken_error()
            if batch.widened:
                head, note = self._widen(table, head, batch, note)
            # Before the letters, so that a repeated batch meets the same columns and rejects the same records.
            rows, head = _make_columns(table, head, batch, note)
            note = self._write_letters(table, head, batch, note, end)
            count = note.state.get(_BATCHES, 0) + 1
            state: Mapping[str, Any] = {
                **note.state,
                _BATCHES: count,
                **({WITNESS: batch.first} if batch.first else {}),
            }
            matching = BY_KEY
            if self.keyed is not None:
                files, rejected = Files(frame.sparkSession, self.path), batch.rejected if batch.failed else None
                rows, matching, state = self.keyed.resolve(table, files, rows, rejected, state)
            # Even a rejected change event can change a stored row.
            if self.keyed is not None and (batch.accepted or not rows.isEmpty()):
                table.commit_marked(head, end, state, lambda: table.upsert(rows, "batch", matching))
            else:
                ordered = rows.repartition(c.TOPIC, c.PARTITION).sortWithinPartitions(*c.RECORD.names[:3])
                table.commit_marked(head, end, state, lambda: table.add_rows(ordered, head))
            _save(table, Note(replace(end, query_start=None), False, note.letters, state))
        for warning in batch.warnings:
            say(f"WARNING: {warning}")
        if count % COMPACT_EVERY_BATCHES == 0:
            self.maintain(table)
        return {"records": batch.accepted, "dead_letters": batch.failed}

    def maintain(self, table: Table, *, has_grown: bool = True) -> int:
        """Compact and expire, as far as that is enabled. Returns by how many the number of data files fell."""
        compacted = table.compact() if self.compact and has_grown else 0
        if self.expire:
            table.expire()
        if self.expire and self.keyed is not None:
            head, retention = table.head(), retention_ms(table.properties())
            if head.position is not None and retention is not None:
                expire(Files(table.spark, self.path), head.state, retention)
        return compacted

    def _widen(self, table: Table, head: Head, batch: Batch, note: Note) -> tuple[Head, Note]:
        """Rewrite the table in a commit that keeps its offsets. Returns the new head and note."""
        stored = table.read()
        schema = stored.schema
        for path, kind in batch.widened.items():
            schema = with_type(schema, path, kind)
        names = ", ".join(sorted({path[0] for path in batch.widened}))
        say(f"rewriting the table with wider types in {names}")
        if self.keyed is not None:
            note = replace(note, state=self.keyed.widened(Files(table.spark, self.path), stored, schema, note.state))
        return _replaced(table, head, note, lambda: table.widen(schema)), note

    def _write_letters(self, table: Table, head: Head, batch: Batch, note: Note, end: Position) -> Note:
        """Store the open note, then write the batch's dead letters. Returns the note."""
        if not batch.failed or self.dead_letters is None:
            return _save(table, note)
        topic = DeadLetterTopic(self.dead_letters, table.name)
        # Letters that another run has written before this moment are in its note, or it has committed.
        note = _with_stored_letters(table, replace(note, letters=Letters(topic.end(), end).including(note.letters)))
        table.require_base(head)
        table.save_note(note.text())
        topic.write(batch.rejected, batch.largest, note.letters.since if note.letters else NOWHERE)
        return note


def _columns(table: Table) -> tuple[Any, str | None]:
    layout = table.properties().get(LAYOUT_PROPERTY)
    return table.read().schema, layout


def _with_stored_letters(table: Table, note: Note) -> Note:
    """The note with the letters that the table's note has, which may be those of another run."""
    stored = Note.parse(table.note()).letters
    return note if stored is None else replace(note, letters=stored.including(note.letters))


def _save(table: Table, note: Note, *, is_resumed: bool = False) -> Note:
    """Store a note with the stored one's letters. A resumed note has the later topic ids, so its own prevail."""
    merged = _with_stored_letters(table, note)
    note = replace(note, letters=note.letters.including(merged.letters)) if is_resumed and note.letters else merged
    if note.position is not None:
        note = replace(note.closed_at(note.position, is_resumed=is_resumed), is_open=note.is_open)
    table.save_note(note.text())
    return note


def _note_before(table: Table, head: Head, previous: Position | None, end: Position) -> Note:
    """The open note of the batch from ``previous`` to ``end``. Raises click.ClickException."""
    note = Note.parse(table.note())
    if head.position is not None:
        note = replace(note, position=head.position, state=head.state)
    is_known = head.position is not None or previous is not None
    if is_known and (note.position != previous or head.is_rolled_back or not is_witnessed(table, head, note)):
        raise overtaken_error()
    offsets = (end.query_start or {}) if previous is None else previous.offsets_valid_in(end)
    return replace(note.closed_at(Position(offsets, end.topic_ids, left=previous and previous.left)), is_open=True)


def _make_columns(table: Table, head: Head, batch: Batch, note: Note) -> tuple[Any, Head]:
    """Add the batch's new columns, and partition the table if it was waiting for them. Returns the rows and head."""
    has_values = any(not name.startswith(c.PREFIX) for name in batch.schema.names)
    is_due = has_values and table.awaits_columns()
    if is_due:
        check_levels(table.partitioning, batch.schema)
    if batch.properties:  # first, so that no column exists without its entry
        table.set_properties(batch.properties)
    if added := list(c.additions(table.read().schema, batch.schema)):
        table.add_columns(added)
    if not is_due:
        return table.with_periods(batch.rows), head
    head = _replaced(table, head, note, table.partition)
    added_names = table.read().columns[len(batch.schema) :]
    return table.with_periods(batch.rows.withColumns(dict.fromkeys(added_names, f.lit(None)))), head


def _replaced(table: Table, head: Head, note: Note, rewrite: Callable[[], None]) -> Head:
    """The head after a commit that replaces the table, at the same offsets."""
    position = head.position or note.position
    assert position is not None
    table.require_base(head)
    with table.marked(position, note.state):
        rewrite()
    if (head := table.head()).position not in (None, position):
        raise overtaken_error()
    return head


def _rejection(batch: Batch) -> click.ClickException:
    first = batch.rejected.select("topic", "partition", "offset", ERROR).orderBy("topic", "partition", "offset").first()
    return click.ClickException(
        f"{first['topic']}-{first['partition']} offset {first['offset']}: {first[ERROR]}. Rejected records in "
        f"this batch: {batch.failed}; the batch was not written. To continue without them, add --dead-letter-topic"
    )
