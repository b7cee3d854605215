"""Tells apart the records of an archive that have used the same offsets, as in a topic that was created again.

Whenever an archive's position in a topic goes back, the topic's next life begins. Records are ordered by life, and then
by offset. The first life has the number 0, and its files lack the column.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from odradek.network.protocol import uuids
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.tables.formats.delta import LIFE


class Rebirth(NamedTuple):
    """The beginning of a life other than the first."""

    starts: list[int]
    """By partition. Below these offsets the topic still has the records of the life before."""
    replaced_id: str | None
    """The id that the topic had until then, if it has another since."""

    def start_of(self, partition: int) -> int:
        return self.starts[partition] if partition < len(self.starts) else 0


Lives = Mapping[str, Sequence[Rebirth]]


def with_rebirths(lives: Lives, before: Position, after: Position) -> Lives:
    """Return the lives with a new one for each topic in which the position has gone back."""
    before, after = before.whole(), after.whole()
    found, recreated = dict(lives), before.recreated_in(after)
    for topic in {each[0] for each, at in before.offsets.items() if after.offsets.get(each, 0) < at}:
        count = max((number + 1 for name, number in after.offsets if name == topic), default=0)
        starts = [after.offsets.get((topic, number), 0) for number in range(count)]
        replaced_id = uuids.to_text(before.topic_ids[topic]) if topic in recreated else None
        found[topic] = [*lives.get(topic, ()), Rebirth(starts, replaced_id)]
    return found


def life_at(rebirths: Sequence[Rebirth], topic_id: str, partition: int, offset: int) -> int:
    """Return the life that has the record at an offset of the topic with this id."""
    ended = next((life for life, each in enumerate(rebirths) if each.replaced_id == topic_id), len(rebirths))
    begun = (life for life, each in enumerate(rebirths[:ended], 1) if each.start_of(partition) <= offset)
    return max(begun, default=0)


def in_current_lives(records: Any, lives: Lives) -> Any:
    """Return new records with the current life of their topics, unless all topics are in their first."""
    from pyspark.sql import functions as f

    if not lives:
        return records
    current = f.create_map(*(f.lit(part) for topic, each in lives.items() for part in (topic, len(each))))
    return records.withColumn(LIFE, f.coalesce(f.try_element_at(current, "topic"), f.lit(0)))


def with_life(rows: Any) -> Any:
    """Return archived records with their life, also where the files lack it."""
    from pyspark.sql import functions as f

    return rows.withColumn(LIFE, f.coalesce(LIFE, f.lit(0)) if LIFE in rows.columns else f.lit(0))


def surviving(rows: Any, lives: Lives) -> Any:
    """Return the archived records whose offsets no later life has taken."""
    from pyspark.sql import functions as f

    rows = with_life(rows)
    for topic, rebirths in lives.items():
        for life, each in enumerate(rebirths, 1):
            is_taken = f.col("offset") >= f.coalesce(of_partition(each.starts), f.lit(0))
            rows = rows.where(~((f.col("topic") == topic) & (f.col(LIFE) < life) & is_taken))
    return rows


def of_partition(offsets: Sequence[int]) -> Any:
    """Return the column with the offset of each row's partition; null for a later partition."""
    from pyspark.sql import functions as f

    return f.get(f.expr(f"array({', '.join(f'{each}L' for each in offsets)})").cast("array<bigint>"), "partition")
