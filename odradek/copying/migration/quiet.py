"""Checks that the applications have left the source, so that its copies can be opened."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple

from odradek.client.admin.open_transactions import name_holders
from odradek.client.groups.offsets import list_offsets
from odradek.client.groups.view import view
from odradek.client.offsets import LATEST
from odradek.copying.groups import UNDESCRIBED, Group, Positions, read_groups
from odradek.copying.migration.positions import within
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import fetch_offsets
from odradek.network.protocol.api import ApiKey

_READ_COMMITTED = 1
_STABLE_OFFSETS_VERSION = 7


class SourceState(NamedTuple):
    """What the applications can change in some topics, at one moment."""

    ends: dict[TopicPartition, int]
    """The high watermarks."""
    groups: dict[Group, Positions]
    unknown: list[str]
    """What could not be read."""

    @classmethod
    def read(cls, source: ClusterClient, topics: Collection[str], known: Collection[Group]) -> SourceState:
        """Read the state. The `known` groups are read even if no broker lists them. Raises like `list_offsets`."""
        groups, lacks = read_groups(source, known)
        listed = source.metadata(topics).topics
        partitions = {TopicPartition(name, number) for name, each in listed.items() for number in each.partitions}
        ends = list_offsets(source, partitions, LATEST)
        lacks += [f"the end of {each}" for each in sorted(partitions - ends.keys())]
        return cls(ends, within(groups, topics), [each for each in lacks if each != UNDESCRIBED])


def signs_of_use(source: ClusterClient, before: SourceState, now: SourceState) -> list[str]:
    """Return a sentence for each sign that an application still uses the topics, or that this cannot be told."""
    written = sorted({each.topic for each, end in now.ends.items() if before.ends.get(each) != end})
    moved = sorted(group.name for group, own in now.groups.items() if before.groups.get(group) != own)
    stable = list_offsets(source, now.ends, LATEST, _READ_COMMITTED)
    return [
        *(f"topic {name} is being written" for name in written),
        *name_holders(source, {each: offset for each, offset in stable.items() if offset < now.ends[each]}),
        *(f"group {name} is committing offsets" for name in moved),
        *_working_groups(source, now),
        *(f"cannot read {each}" for each in now.unknown),
    ]


def _working_groups(source: ClusterClient, state: SourceState) -> Iterator[str]:
    """Name the groups that may have processed more than they have committed. Members at the end cannot have."""
    versions = source.versions(min(source.brokers()))
    knows_pending = versions[ApiKey.OFFSET_FETCH][1] >= _STABLE_OFFSETS_VERSION
    for group, positions in sorted(state.groups.items()):
        assigned = (each for member in view(source, group.name).members for each in member.partitions)
        if any(positions.get(each, (0, ""))[0] < state.ends.get(each, 0) for each in assigned):
            yield f"group {group.name} has members that have not committed the end"
        elif knows_pending and not group.is_share:
            offsets = fetch_offsets(source, group.name, positions, stable=True)
            if any(each.error for each in offsets.values()):
                yield f"group {group.name} has offsets in an open transaction"
