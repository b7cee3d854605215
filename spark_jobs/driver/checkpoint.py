"""Reads and resets the streaming checkpoint of an archive, a mirror or a table."""

from __future__ import annotations

import json
import uuid

from odradek.platform.chance import SystemChance, random_uuid
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.copies import on_copies
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.options.read import Partition, ReadOptions


class Checkpoint:
    """The checkpoint in the directory ``name`` below the base of ``files``."""

    def __init__(self, files: Files, name: str) -> None:
        self.files = files
        self.name = name
        self.location = f"{files.uri}/{name}"
        self._metadata = f"{name}/metadata"

    def query_id(self) -> str:
        """The id that Spark gave the query at its first start."""
        return str(json.loads(self.files.read(self._metadata))["id"])

    def planned(self) -> int | None:
        """The last batch whose offsets were logged."""
        return self._last("offsets")

    def committed(self) -> int | None:
        """The last batch that completed."""
        return self._last("commits")

    def offsets(self) -> dict[Partition, int]:
        """The end offsets of the last planned batch."""
        batch = self.planned()
        return {} if batch is None else dict(self.position(batch).offsets)

    def position(self, batch: int) -> Position:
        """The end of a planned batch."""
        # The lines are the format's version, the batch's metadata, and the offsets of the only source.
        return Position.parse(json.loads(self.files.read(f"{self.name}/offsets/{batch}").splitlines()[2]))

    def starts(self, batch: int, options: ReadOptions) -> dict[Partition, int]:
        """The offsets at which a planned batch begins. A partition of a new or recreated topic has none."""
        until = self.position(batch)
        since = self.position(batch - 1) if batch else Position(until.query_start or {}, until.topic_ids)
        if not until.topic_ids.items() <= since.whole().topic_ids.items():
            with ClusterMetadata(options) as cluster:
                cluster.partitions(options, tolerate_missing=True)
                since = on_copies(since, cluster, options)
        return {each: at for each, at in since.offsets_valid_in(until).items() if each in until.offsets}

    def reached(self) -> Position | None:
        """The end of the last completed batch, or else the start of batch 0. None if that is missing or damaged."""
        committed = self.committed()
        if not self.files.exists(f"{self.name}/offsets/{committed or 0}"):
            return None
        try:
            found = self.position(committed or 0)
        except (ValueError, IndexError):
            return None
        except Exception as error:  # Hadoop renames a local file and its checksum separately
            if "ChecksumException" not in str(error):
                raise
            return None
        offsets = found.query_start if committed is None else found.offsets
        return None if offsets is None else Position(offsets, found.topic_ids, left=found.left)

    def rests_at(self, position: Position | None) -> bool:
        """Whether the last batch has completed, and ended at this position."""
        return self.planned() == self.committed() and self.reached() == position and self.files.exists(self._metadata)

    def follow(self, position: Position | None) -> None:
        """Move the checkpoint to a position unless it is there, so that a batch planned from there stays.

        None leaves the checkpoint alone.
        """
        if position is not None and (self.reached() != position or not self.files.exists(self._metadata)):
            # With an id of its own, so that its batches cannot pass for those of an earlier query.
            self.move_to(position, random_uuid(SystemChance()))

    def move_to(self, position: Position, query: uuid.UUID | None = None) -> None:
        """Make the next batch start at a position. Any other checkpoint is replaced by one of a new query."""
        if self.rests_at(position):
            return
        offsets = json.dumps(position.to_json())
        query = query or uuid.uuid5(uuid.NAMESPACE_URL, f"{self.location}#{offsets}")
        batch = {"batchWatermarkMs": 0, "batchTimestampMs": 0, "conf": {}}
        self.files.delete(self.name)
        self.files.write(self._metadata, json.dumps({"id": str(query)}))
        self.files.write(f"{self.name}/offsets/0", f"v1\n{json.dumps(batch)}\n{offsets}")
        self.files.write(f"{self.name}/commits/0", 'v1\n{"nextBatchWatermarkMs":0}')

    def _last(self, log: str) -> int | None:
        return max((int(each) for each in self.files.children(f"{self.name}/{log}") if each.isdigit()), default=None)
