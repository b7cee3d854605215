"""What a mirror has copied, by offsets. It decides where the job continues; Spark's checkpoint only follows it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.spark_jobs.connector.offsets.planning import Offsets
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.notes import Notes
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs.mirroring.tails import BLOCK
from odradek.spark_jobs.jobs.mirroring.translation import Stretch, extended, from_json, to_json
from odradek.spark_jobs.options.read import Partition

CHECKPOINT = "checkpoint"
TABLES = "offsets"


class Table:
    """A mirror's stored progress, with the stretches that translate source offsets to the target's.

    The records before `position` are copied. The copies of later ones can only lie at or after `target_ends`. All
    partitions are named as in the source.
    """

    def __init__(self, files: Files) -> None:
        self._notes = Notes(files, TABLES)
        found = self._notes.read()
        self.stretches: dict[Partition, list[Stretch]] = {
            (topic, int(partition)): from_json(rows)
            for topic, partitions in found.get("table", {}).items()
            for partition, rows in partitions.items()
        }
        self.position: Position | None
        if "position" in found:
            self.position = Position.parse(found["position"])
            self.target_ends: Offsets = Position.parse(found["target_ends"]).offsets
        else:
            self.position = self._derived_position(Checkpoint(files, CHECKPOINT), found.get("batch"))
            self.target_ends = {place: each[-1].target_end for place, each in self.stretches.items()}

    def add(self, position: Position, copied: Mapping[Partition, Stretch], target_ends: Offsets) -> None:
        """Record a step of the copy. It is on disk when this returns."""
        merged = dict(self.stretches)
        for place, stretch in copied.items():
            merged[place] = extended(merged.get(place, ()), stretch)
        table: dict[str, dict[str, Any]] = {}
        for (topic, partition), stretches in sorted(merged.items()):
            table.setdefault(topic, {})[str(partition)] = to_json(stretches)
        ends = {**self.target_ends, **target_ends}
        self._notes.write({"table": table, "position": position.to_json(), "target_ends": Position(ends).to_json()})
        self.position, self.stretches, self.target_ends = position, merged, ends

    def _derived_position(self, checkpoint: Checkpoint, batch: int | None) -> Position | None:
        """Derive the position where none is stored, from the checkpoint or the stretches.

        That is so without a table, or with one of release 0.11 or earlier, which names a batch of the checkpoint.
        """
        if batch is None:
            return checkpoint.reached()
        copied = {place: each[-1].end for place, each in self.stretches.items()}
        if checkpoint.files.exists(f"{checkpoint.name}/offsets/{batch}"):
            logged = checkpoint.position(batch)
            # A checkpoint that was deleted and begun again has other batches of the same numbers.
            if all(0 <= at - copied.get(place, at) <= 2 * BLOCK for place, at in logged.offsets.items()):
                return logged
        return Position(copied) if copied else None
