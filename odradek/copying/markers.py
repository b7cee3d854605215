"""Carries the markers of Spark's effectively-once writes from a topic to its exact copy.

A marker is an offset of partition 0 in a group of the write. It counts batches, so no end of a log limits it. Without
it, a query that repeats its last batch would write those records twice.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.client.groups.bookkeeping import PREFIX, is_marker
from odradek.copying.groups import FAILURES, Group, reason_of, set_positions
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import fetch_offsets
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.uuids import ZERO_UUID

_TIMEOUT_MS = 15_000


class WriteMarker(NamedTuple):
    """A marker as it is committed. It can be stored as a list in JSON."""

    group: str
    topic: str
    offset: int
    metadata: str

    def names(self, topic_id: bytes) -> bool:
        """Whether it counts for the topic with this id. Only a task's marker names one."""
        task = json.loads(self.metadata)["tasks"]
        return not isinstance(task, dict) or bytes.fromhex(task.get("id", "")) in (b"", ZERO_UUID, topic_id)

    def text_for(self, topic_id: bytes) -> str:
        """Return the metadata for the topic with this id."""
        fields = json.loads(self.metadata)
        if isinstance(fields["tasks"], dict) and "id" in fields["tasks"]:
            fields["tasks"]["id"] = topic_id.hex()
        return json.dumps(fields)


def read_write_markers(
    source: ClusterClient, groups: Iterable[Group], topic_ids: Mapping[str, bytes], *, stable: bool = False
) -> tuple[list[WriteMarker], list[str]]:
    """Return the markers of these topics among the groups, and what cannot be read.

    Call it before reading the ends of the copy, so that no marker tells of records that the copy lacks. With `stable`,
    a marker that a transaction is about to change cannot be read.
    """
    found, lacks = [], []
    for group in sorted(each.name for each in groups if each.name.startswith(PREFIX) and not each.is_share):
        try:
            found += _markers_in(source, group, topic_ids, stable)
        except FAILURES as error:
            lacks.append(f"the markers of Spark's write {group}: {reason_of(error)}")
    return [each for each in found if each.names(topic_ids[each.topic])], lacks


def commit_write_markers(
    target: ClusterClient, markers: Iterable[WriteMarker], topic_ids: Mapping[str, bytes]
) -> list[str]:
    """Commit the markers of the topics in `topic_ids`, which are the copies' ids. Returns what was refused.

    The copies must have their origins' names. A marker of a later batch in the target stays.
    """
    by_group: dict[str, list[WriteMarker]] = {}
    for each in markers:
        if each.topic in topic_ids:
            by_group.setdefault(each.group, []).append(each)
    refused = []
    for group, wanted in sorted(by_group.items()):
        try:
            held = _markers_in(target, group, topic_ids, stable=True)
            reached = {each.topic: each.offset for each in held if each.names(topic_ids[each.topic])}
            later = [each for each in wanted if each.offset > reached.get(each.topic, -1)]
            if offsets := {(each.topic, 0): (each.offset, each.text_for(topic_ids[each.topic])) for each in later}:
                set_positions(target, Group(group, is_share=False), offsets)
        except FAILURES as error:
            refused.append(f"the markers of Spark's write {group}: {error}")
    return refused


def _markers_in(client: ClusterClient, group: str, topics: Mapping[str, bytes], stable: bool) -> list[WriteMarker]:
    """Return a group's markers of these topics. Raises ApiError."""
    found = []
    for (topic, _), each in fetch_offsets(client, group, stable=stable, timeout_ms=_TIMEOUT_MS).items():
        if topic in topics and each.error:
            raise ApiError(each.error)
        if topic in topics and is_marker(each.metadata):
            found.append(WriteMarker(group, topic, each.offset, each.metadata))
    return found
