"""What a run of a backup holds, and its form in JSON. The manual's "Backup format" describes it."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from odradek.copying.copier.sides import BatchMark
from odradek.copying.groups import Group, Positions
from odradek.copying.markers import WriteMarker
from odradek.copying.settings import POLICY, Extent, TopicSettings
from odradek.copying.subjects import Subjects
from odradek.log.files.names import LOG_SUFFIX
from odradek.log.topic_partition import TopicPartition

RECORDS = "records/"


class RecordFile(NamedTuple):
    """A segment file. It begins and ends with records, and is never changed."""

    folder: str
    base_offset: int
    size: int
    checksum: int
    first_ms: int
    """The largest timestamp in its first batch."""
    last: BatchMark

    def key(self, partition: TopicPartition) -> str:
        return f"{RECORDS}{self.folder}/{partition}/{self.base_offset:020d}{LOG_SUFFIX}"


@dataclass(slots=True)
class SavedPartition:
    """The files have the source's committed records from `start` up to `end`. The first may begin earlier."""

    began_ms: int
    """When the partition was last taken afresh."""
    complete_ms: int
    """See `Tail`."""
    start: int = 0
    end: int = 0
    files: list[RecordFile] = field(default_factory=list)


@dataclass(slots=True)
class SavedTopic:
    topic_id: bytes
    partitions: list[SavedPartition] = field(default_factory=list)
    replication_factor: int = 1
    settings: TopicSettings = field(default_factory=lambda: TopicSettings({}, {}))

    @property
    def is_compacted(self) -> bool:
        return "compact" in self.settings.in_effect.get(POLICY, "")

    @property
    def size(self) -> int:
        return sum(file.size for each in self.partitions for file in each.files)

    def extent(self, now_ms: int) -> Extent | None:
        """None without records. Retention begins at a log's front, so the first batches decide its age."""
        held = [each.files for each in self.partitions if each.files]
        if not held:
            return None
        oldest_ms = min((file.first_ms for files in held for file in files if file.first_ms >= 0), default=now_ms)
        sizes = [[file.size for file in files] for files in held]
        return Extent(oldest_ms, max(map(max, sizes)), max(map(sum, sizes)))


@dataclass(slots=True)
class SavedRun:
    """An unfinished run has only topics."""

    topics: dict[str, SavedTopic] = field(default_factory=dict)
    cluster: str = ""
    """The cluster's export."""
    groups: dict[Group, Positions] = field(default_factory=dict)
    markers: list[WriteMarker] = field(default_factory=list)
    subjects: Subjects | None = None
    """None if no registry was read."""

    def files(self) -> Iterator[tuple[TopicPartition, RecordFile]]:
        for name, topic in self.topics.items():
            for number, saved in enumerate(topic.partitions):
                partition = TopicPartition(name, number)
                yield from ((partition, file) for file in saved.files)

    def to_bytes(self) -> bytes:
        groups = [
            {**group._asdict(), "positions": [[*place, *position] for place, position in sorted(positions.items())]}
            for group, positions in sorted(self.groups.items())
        ]
        document = {
            "topics": {name: _topic_json(each) for name, each in sorted(self.topics.items())},
            "cluster": self.cluster,
            "groups": groups,
            "markers": self.markers,
            "subjects": self.subjects and self.subjects.to_json(),
        }
        return json.dumps(document, separators=(",", ":")).encode()

    @classmethod
    def from_bytes(cls, data: bytes) -> SavedRun:
        """The caller has verified the checksum."""
        document = json.loads(data)
        groups = {
            Group(each["name"], each["is_share"]): {
                (topic, number): (offset, metadata) for topic, number, offset, metadata in each["positions"]
            }
            for each in document["groups"]
        }
        return cls(
            {name: _topic_of(each) for name, each in document["topics"].items()},
            document["cluster"],
            groups,
            [WriteMarker(*row) for row in document["markers"]],
            document["subjects"] and Subjects.from_json(document["subjects"]),
        )


def _topic_json(topic: SavedTopic) -> dict[str, object]:
    return {
        "id": topic.topic_id.hex(),
        "replication_factor": topic.replication_factor,
        "settings": topic.settings._asdict(),
        "partitions": [{name: getattr(each, name) for name in each.__slots__} for each in topic.partitions],
    }


def _topic_of(stored: Mapping[str, Any]) -> SavedTopic:
    partitions = [
        SavedPartition(
            **{**each, "files": [RecordFile._make([*row, BatchMark(*last)]) for *row, last in each["files"]]}
        )
        for each in stored["partitions"]
    ]
    settings = TopicSettings(**stored["settings"])
    return SavedTopic(bytes.fromhex(stored["id"]), partitions, stored["replication_factor"], settings)
