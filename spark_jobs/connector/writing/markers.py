"""The offsets in which an effectively-once write records what it has committed.

A task has a group, and in it a marker under partition 0 of each topic that it has written. A marker thus ends with its
topic. The driver's group has the totals of the last batch that it began to commit.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Any

from odradek.client.admin.topics import described_topics, missing_partitions
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import Committed, commit_offsets, fetch_offsets
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.spark_jobs.connector.writing.tally import Tally
from odradek.spark_jobs.options.read import Partition
from odradek.spark_jobs.options.write import WriteOptions
from odradek.timer.clock import Clock, pause

_BACKOFF_MS = 20


@dataclass(frozen=True, slots=True)
class Marker:
    """The record of a batch's rows in one topic, which is stored as a group's committed offset.

    The offset is that of the next batch, so 0 is the place of a marker before there is one.
    """

    batch: int
    topic: str
    rows: Tally = field(default_factory=lambda: Tally(details=None))
    tasks: int = 0
    """Only the driver's marker has any."""
    topic_option: str | None = None
    """Of a task's write: empty if the rows name their topics, and None if a release before 0.11 wrote the marker."""
    topic_id: bytes = ZERO_UUID

    def covers(self, topic: str) -> bool:
        """Whether it counts that topic's rows. Releases before 0.12 kept one marker for all topics of a task."""
        return topic == self.topic or self.rows.details is None

    def text(self) -> str:
        """Encode the marker as an offset's metadata, which `odradek.client.groups.bookkeeping` must recognize.

        Earlier releases fail on a fourth key but ignore a task's `tasks`, so that is where the newer fields go.
        """
        own = {"topic": self.topic_option, "id": self.topic_id.hex(), "details": self.rows.details}
        tasks = self.tasks if self.topic_option is None else own
        return json.dumps({"records": self.rows.records, "checksum": self.rows.checksum, "tasks": tasks})

    @classmethod
    def parse(cls, topic: str, stored: Committed) -> Marker:
        fields = json.loads(stored.metadata)
        tasks = fields.get("tasks", 0)
        own: dict[str, Any] = tasks if isinstance(tasks, dict) else {}
        rows = Tally(fields["records"], fields["checksum"], own.get("details"))
        topic_id = bytes.fromhex(own.get("id", "")) or ZERO_UUID
        return cls(stored.offset - 1, topic, rows, 0 if own else tasks, own.get("topic"), topic_id)


def as_offsets(markers: Iterable[Marker]) -> dict[Partition, tuple[int, str]]:
    return {(each.topic, 0): (each.batch + 1, each.text()) for each in markers}


def newest(markers: Iterable[Marker]) -> Marker | None:
    """Return the marker of the latest batch.

    Within a batch, a task's marker comes first, and then the driver's that has the most tasks.
    """
    return max(markers, key=lambda each: (each.batch, not each.tasks, each.tasks), default=None)


def read_markers(
    client: ClusterClient, clock: Clock, options: WriteOptions, group: str, *, stable: bool = True
) -> list[Marker]:
    """The markers that are committed under a group; if `stable`, once no transaction is about to change one.

    Raises ApiError, also when that lasts longer than kafka.max.block.ms, and OSError.
    """
    places: dict[Partition, Committed] = {}

    def fetch() -> Iterable[ErrorCode]:
        nonlocal places
        places = fetch_offsets(client, group, stable=stable)
        return (each.error for each in places.values())

    _repeat(client, clock, options, fetch, "read", group)
    return [Marker.parse(topic, each) for (topic, _), each in places.items() if each.offset >= 0 and each.metadata]


def of_living_topics(
    client: ClusterClient, clock: Clock, options: WriteOptions, markers: Collection[Marker]
) -> list[Marker]:
    """Return the markers without those of deleted or recreated topics.

    A coordinator keeps such markers if it has missed the deletion.
    """
    ids = {each.topic: each.topic_id for each in markers if each.topic_id != ZERO_UUID}
    if not ids:
        return list(markers)
    gone = missing_partitions(
        lambda names: described_topics(client, clock, names, options.coordinator_timeout_ms),
        clock,
        [TopicPartition(topic, 0) for topic in ids],
        ids,
    )
    return [each for each in markers if TopicPartition(each.topic, 0) not in gone]


def write_down(client: ClusterClient, clock: Clock, options: WriteOptions, group: str, *markers: Marker) -> None:
    """Commit markers without a transaction. Raises ApiError and OSError."""
    offsets = as_offsets(markers)
    _repeat(client, clock, options, lambda: commit_offsets(client, group, offsets).values(), "store", group)


def _repeat(
    client: ClusterClient,
    clock: Clock,
    options: WriteOptions,
    request: Callable[[], Iterable[ErrorCode]],
    verb: str,
    group: str,
) -> None:
    """Repeat a request while its errors are retriable, as when a follower stalls, for up to kafka.max.block.ms."""
    deadline = clock.monotonic_ms() + options.coordinator_timeout_ms
    while True:
        try:
            wrong = set(request()) - {ErrorCode.NONE}
        except ApiError as error:
            wrong = {error.code}
        if not wrong:
            return
        code = min(wrong, key=lambda each: each.retriable)
        if not code.retriable or clock.monotonic_ms() >= deadline:
            raise ApiError(code, f"cannot {verb} the commit markers of group {group}")
        waited_ms = clock.monotonic_ms() - deadline + options.coordinator_timeout_ms
        client.waits.note(f"the commit markers of group {group}", code.name, waited_ms)
        pause(clock, _BACKOFF_MS)
