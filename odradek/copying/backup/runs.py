"""What a run of a backup holds, and its form in JSON. The manual's "Backup format" describes it."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.cluster_file.model import Declaration
from odradek.cluster_file.reading import parse_text
from odradek.copying.copier.sides import BatchMark
from odradek.copying.groups import Group, Positions
from odradek.copying.inventory.model import KAFKA4, TopicState
from odradek.copying.markers import WriteMarker
from odradek.copying.settings import TopicSettings
from odradek.copying.subjects import Subjects
from odradek.log.files.names import LOG_SUFFIX
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.origin_tags import Ancestor, Original

RECORDS = "records/"
SCHEMAS = REGISTRY_TOPICS[0]
"""Stands for the schemas among the topics of a run, although it has them as subjects."""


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
    rewritten_ms: int = 0
    """When a run last found that the source had lost or replaced copied records."""
    tombstone_ms: int | None = None
    """When the first tombstone in the files was copied, if the topic is compacted."""

    @property
    def size(self) -> int:
        return sum(file.size for file in self.files)

    @property
    def timestamps(self) -> list[int]:
        """Those that the description has: of each file's first and last batch."""
        return [each for file in self.files for each in (file.first_ms, file.last.max_timestamp) if each >= 0]


@dataclass(slots=True)
class SavedTopic:
    topic_id: bytes
    partitions: list[SavedPartition] = field(default_factory=list)
    replication_factor: int = 1
    settings: TopicSettings = field(default_factory=lambda: TopicSettings({}, {}))
    history: tuple[Ancestor, ...] = ()
    """That of its origin, if it is a copy itself."""
    is_filling: bool = False
    """Whether a restore or a move was filling it."""

    @property
    def size(self) -> int:
        return sum(each.size for each in self.partitions)

    def state(self) -> TopicState:
        """Return it as a topic of an inventory."""
        starts, ends = tuple(each.start for each in self.partitions), tuple(each.end for each in self.partitions)
        times = [time for each in self.partitions for time in each.timestamps]
        return TopicState(
            self.topic_id,
            starts,
            ends,
            ends,
            self.replication_factor,
            Original(self.history),
            self.settings,
            {number: each.size for number, each in enumerate(self.partitions)},
            range(min(times), max(times) + 1) if times else range(0),
        )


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
    features: list[str] = field(default_factory=list)
    """Those that the groups use."""
    unread: dict[str, str] = field(default_factory=dict)
    """See `Inventory.unread_sections`."""
    ended_ms: int = 0
    """When the last log start was read."""
    derived: list[int] | None = None
    """The runs up to this one that need only their own files and those of the number before. 0.14.0 does not say."""

    @property
    def contents(self) -> set[str]:
        """The names of its topics, and `SCHEMAS` if it has any."""
        return {*self.topics, *([SCHEMAS] if self.subjects and self.subjects.versions else [])}

    def declaration(self) -> Declaration:
        """Parse the export. Raises CommandError."""
        return parse_text(self.cluster, "the run's export")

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
            "features": self.features,
            "unread": self.unread,
            "ended_ms": self.ended_ms,
            "derived": self.derived,
        }
        return json.dumps(document, separators=(",", ":")).encode()

    @classmethod
    def from_bytes(cls, data: bytes) -> SavedRun:
        """The caller has verified the checksum. Format 1 has no fields after `subjects`."""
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
            document.get("features", [KAFKA4] * any(each.is_share for each in groups)),
            document.get("unread", {}),
            document.get("ended_ms", 0),
            document.get("derived"),
        )


def _topic_json(topic: SavedTopic) -> dict[str, object]:
    return {
        "id": topic.topic_id.hex(),
        "replication_factor": topic.replication_factor,
        "settings": topic.settings._asdict(),
        "partitions": [{name: getattr(each, name) for name in each.__slots__} for each in topic.partitions],
        "history": [[each.topic_id.hex(), each.ends] for each in topic.history],
        "is_filling": topic.is_filling,
    }


def _topic_of(stored: Mapping[str, Any]) -> SavedTopic:
    partitions = [
        SavedPartition(
            **{**each, "files": [RecordFile._make([*row, BatchMark(*last)]) for *row, last in each["files"]]}
        )
        for each in stored["partitions"]
    ]
    settings = TopicSettings(**stored["settings"])
    if "history" not in stored:  # format 1 has the source's own spelling, and does not tell of tombstones
        settings = settings.translated()
        for each in partitions if settings.is_compacted else ():
            each.tombstone_ms = each.began_ms
    history = tuple(Ancestor(bytes.fromhex(topic_id), tuple(ends)) for topic_id, ends in stored.get("history", ()))
    topic_id, is_filling = bytes.fromhex(stored["id"]), stored.get("is_filling", False)
    return SavedTopic(topic_id, partitions, stored["replication_factor"], settings, history, is_filling)
