"""A stream's position as Spark stores it in the checkpoint.

The JSON is that of Spark's Kafka connector, `{"topic": {"0": 42}}`. A Python source has no other place in the
checkpoint, so what else it must remember is in keys with an empty object. No topic can have such a name, and both the
connector and earlier releases read the key as a topic without partitions:

    "odradek/ids=clicks:ID,orders:ID": {}          the topic ids that the offsets belong to
    "odradek/start=clicks:0:17,clicks:1:0": {}     in batch 0 only, the offsets at which it starts
    "odradek/left=views:0:9:ID": {}                the partitions that the query once read and no longer does
    "odradek/latest=clicks:0:400": {}              before Spark 4.2, the log ends that a limited batch did not reach
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from odradek.network.protocol import uuids
from odradek.spark_jobs.connector.offsets.planning import OffsetJson, Offsets, from_json, to_json
from odradek.spark_jobs.options.read import Partition

INITIAL: OffsetJson = {"odradek/initial": {}}
"""The start of batch 0. Spark asks for it again after a restart and never stores it, so it is a constant."""

_IDS = "odradek/ids="
_START = "odradek/start="
_LEFT = "odradek/left="
_LATEST = "odradek/latest="


@dataclass(frozen=True, slots=True)
class Position:
    """A stream's offsets, with the ids of their topics.

    `topic_ids` lacks the topics whose id is not known. `query_start` is set only at the end of batch 0.
    """

    offsets: Offsets
    topic_ids: Mapping[str, bytes] = field(default_factory=dict)
    query_start: Offsets | None = field(default=None, compare=False)
    left: Position | None = None
    """Where the query left the partitions that it no longer reads. It continues there if they return."""
    latest: Offsets | None = field(default=None, compare=False)
    """The log ends beyond `offsets` when the batch was planned. They serve only to report the lag."""

    @classmethod
    def parse(cls, stored: OffsetJson) -> Position:
        """Parse a position from a checkpoint of this release, of an earlier one or of Spark's connector."""
        ids = {topic: uuids.from_text(text) for topic, text in _entries(stored, _IDS) or ()}
        left = None
        if entries := _entries(stored, _LEFT):
            offsets = {(topic, int(number)): int(at) for topic, number, at, _ in entries}
            left = cls(offsets, {topic: uuids.from_text(text) for topic, _, _, text in entries if text})
        return cls(from_json(stored), ids, _offsets(stored, _START), left, _offsets(stored, _LATEST))

    def to_json(self) -> OffsetJson:
        """Return the checkpoint's JSON. Equal positions give the same text, because Spark compares them as text."""
        stored = to_json(self.offsets)
        if self.topic_ids:
            ids = (f"{topic}:{uuids.to_text(each)}" for topic, each in sorted(self.topic_ids.items()))
            stored[_IDS + ",".join(ids)] = {}
        for prefix, offsets in ((_START, self.query_start), (_LATEST, self.latest)):
            if offsets is not None:
                entries = (f"{topic}:{number}:{at}" for (topic, number), at in sorted(offsets.items()))
                stored[prefix + ",".join(entries)] = {}
        if self.left is not None:
            texts = {topic: uuids.to_text(each) for topic, each in self.left.topic_ids.items()}
            places = sorted(self.left.offsets.items())
            ends = (f"{topic}:{number}:{at}:{texts.get(topic, '')}" for (topic, number), at in places)
            stored[_LEFT + ",".join(ends)] = {}
        return stored

    def recreated_in(self, later: Position) -> set[str]:
        """The topics that have another id at a later position."""
        return {topic for topic, known in self.topic_ids.items() if later.topic_ids.get(topic, known) != known}

    def offsets_valid_in(self, later: Position) -> dict[Partition, int]:
        """The offsets, also of partitions that return at a later position, except those of recreated topics."""
        recreated = self.recreated_in(later)
        left = {} if self.left is None else self.left.offsets_valid_in(later)
        returned = {partition: offset for partition, offset in left.items() if partition in later.offsets}
        return returned | {each: offset for each, offset in self.offsets.items() if each[0] not in recreated}

    def whole(self) -> Position:
        """Return the position with the partitions that were `left` among the others."""
        if self.left is None:
            return self
        return Position({**self.left.offsets, **self.offsets}, {**self.left.topic_ids, **self.topic_ids})

    def leaving(self, earlier: Position, is_subscribed: Callable[[str], bool]) -> Position:
        """Return this position, with the partitions that only `earlier` has as its `left`.

        A subscribed topic without an id is forgotten: it was deleted, and its successor could not be told from it.
        """
        known = earlier.whole()
        offsets = {
            (topic, number): at
            for (topic, number), at in known.offsets_valid_in(self).items()
            if (topic, number) not in self.offsets and (topic in known.topic_ids or not is_subscribed(topic))
        }
        ids = {topic: known.topic_ids[topic] for topic, _ in offsets if topic in known.topic_ids}
        return replace(self, left=Position(offsets, ids) if offsets else None)


def _offsets(stored: OffsetJson, prefix: str) -> Offsets | None:
    entries = _entries(stored, prefix)
    return None if entries is None else {(topic, int(number)): int(at) for topic, number, at in entries}


def _entries(stored: OffsetJson, prefix: str) -> list[list[str]] | None:
    for key in stored:
        if key.startswith(prefix):
            return [entry.split(":") for entry in key.removeprefix(prefix).split(",") if entry]
    return None
