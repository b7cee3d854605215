"""How far an archive has got in its topics. It decides where the job continues; Spark's checkpoint only follows it.

The note is written after its batch, so the rows decide about what lies beyond it. They cannot replace it: they have no
topic ids, and users delete old ones.
"""

from __future__ import annotations

from typing import Any

from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.notes import Notes
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs.backup.lives import Lives, Rebirth, surviving, with_rebirths
from odradek.spark_jobs.options.read import ReadOptions

STATE = "_odradek"
CHECKPOINT = f"{STATE}/checkpoint"
_NOTES = f"{STATE}/progress"


def noted_position(files: Files) -> Position | None:
    """Return the position that the archive has noted.

    It is None before the first batch, and in an archive of release 0.11 or earlier.
    """
    found = Notes(files, _NOTES).read()
    return Position.parse(found["position"]) if found else None


def noted_lives(files: Files) -> Lives:
    """Return where the later lives of the archive's topics have begun."""
    found = Notes(files, _NOTES).read().get("lives", {})
    return {topic: [Rebirth(*row) for row in rows] for topic, rows in found.items()}


def note_position(files: Files, position: Position, before: Position | None) -> None:
    """Say that all records before a position are archived. A topic that has gone back from `before` gets a new life."""
    lives = with_rebirths(noted_lives(files), before or position, position)
    plain = Position(position.offsets, position.topic_ids, left=position.left)
    Notes(files, _NOTES).write({"position": plain.to_json(), "lives": lives})


def resume(spark: Any, files: Files, rows: Any, options: ReadOptions, *, is_rolled_back: bool) -> None:
    """Make the checkpoint continue after the archive's ``rows``. After a rollback only they count."""
    from odradek.spark_jobs.tables.progress import by_rows, log_edges, row_ends
    from odradek.spark_jobs.tables.schema import PREFIX

    checkpoint, noted = Checkpoint(files, CHECKPOINT), noted_position(files)
    floor = None if is_rolled_back else noted or checkpoint.reached()
    with ClusterMetadata(options) as metadata:
        first, end = log_edges(metadata, options)
        rows = surviving(rows, noted_lives(files))
        as_in_tables = rows.toDF(*(PREFIX + name for name in rows.columns))
        position = by_rows(spark, metadata, options, as_in_tables, floor, first, end)
    if position is None and is_rolled_back:
        position = first
    if position is not None and position != noted:
        before = Position(row_ends(rows), noted.whole().topic_ids if noted else {}) if is_rolled_back else floor
        note_position(files, position, before)
    checkpoint.follow(position)
