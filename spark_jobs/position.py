"""A stream's position as Spark stores it in the checkpoint.

The JSON is that of Spark's Kafka connector, `{"topic": {"0": 42}}`. A Python source has no other place in the
checkpoint, so what else it must remember is in keys with an empty object. No topic can have such a name, and both the
connector and earlier releases read the key as a topic without partitions:

    "odradek/ids=clicks:ID,orders:ID": {}          the topic ids that the offsets belong to
    "odradek/start=clicks:0:17,clicks:1:0": {}     in batch 0 only, the offsets at which it starts
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from odradek.network.protocol import uuids
from odradek.spark_jobs.options import Partition
from odradek.spark_jobs.planning import OffsetJson, Offsets, from_json, to_json

INITIAL: OffsetJson = {"odradek/initial": {}}
"""The start of batch 0. Spark asks for it again after a restart and never stores it, so it is a constant."""

_IDS = "odradek/ids="
_START = "odradek/start="


@dataclass(frozen=True, slots=True)
class Position:
    """`topic_ids` lacks the topics whose id is not known. `query_start` is set only at the end of batch 0."""

    offsets: Offsets
    topic_ids: Mapping[str, bytes] = field(default_factory=dict)
    query_start: Offsets | None = field(default=None, compare=False)

    @classmethod
    def parse(cls, stored: OffsetJson) -> Position:
        """From a checkpoint of this release, of an earlier one or of Spark's connector."""
        ids = {topic: uuids.from_text(text) for topic, text in _entries(stored, _IDS) or ()}
        start = _entries(stored, _START)
        query_start = None if start is None else {(topic, int(number)): int(at) for topic, number, at in start}
        return cls(from_json(stored), ids, query_start)

    def to_json(self) -> OffsetJson:
        """The same text for the same position: Spark compares positions as text."""
        stored = to_json(self.offsets)
        if self.topic_ids:
            ids = (f"{topic}:{uuids.to_text(each)}" for topic, each in sorted(self.topic_ids.items()))
            stored[_IDS + ",".join(ids)] = {}
        if self.query_start is not None:
            starts = (f"{topic}:{number}:{at}" for (topic, number), at in sorted(self.query_start.items()))
            stored[_START + ",".join(starts)] = {}
        return stored

    def recreated_in(self, later: Position) -> set[str]:
        """The topics that have another id at a later position."""
        return {topic for topic, known in self.topic_ids.items() if later.topic_ids.get(topic, known) != known}

    def offsets_valid_in(self, later: Position) -> dict[Partition, int]:
        """The offsets, except those of topics that were recreated before a later position."""
        recreated = self.recreated_in(later)
        return {partition: offset for partition, offset in self.offsets.items() if partition[0] not in recreated}


def _entries(stored: OffsetJson, prefix: str) -> list[list[str]] | None:
    for key in stored:
        if key.startswith(prefix):
            return [entry.split(":") for entry in key.removeprefix(prefix).split(",") if entry]
    return None
