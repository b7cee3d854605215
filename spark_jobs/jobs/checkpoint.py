"""Reads the streaming checkpoint of an archive or a table."""

from __future__ import annotations

import json

from odradek.spark_jobs.jobs.session import Files
from odradek.spark_jobs.options import Partition
from odradek.spark_jobs.position import Position


class Checkpoint:
    """The checkpoint in the directory ``name`` below the base of ``files``."""

    def __init__(self, files: Files, name: str) -> None:
        self.files = files
        self.name = name
        self.location = f"{files.uri}/{name}"

    def query_id(self) -> str:
        """The id that Spark gave the query at its first start."""
        return str(json.loads(self.files.read(f"{self.name}/metadata"))["id"])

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

    def _last(self, log: str) -> int | None:
        return max((int(each) for each in self.files.children(f"{self.name}/{log}") if each.isdigit()), default=None)
