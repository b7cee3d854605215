"""Keeps the positions of the source's groups up to date on the target.

| On the target, the group | Its position there |
|---|---|
| Has members | Stays |
| Is behind the source | Advances, but not beyond the copied records |
| Is ahead, and has read there | Stays, or it would read those records again |
| Is ahead, because it was reset at the source | Goes back |
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from odradek.client.groups.view import view
from odradek.copying.groups import FAILURES, Group, Positions, list_groups, positions_of, reason_of, set_positions
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.group_offsets import Place
from odradek.network.protocol.messages.describe_groups import DescribeGroupsRequest


def within(groups: Mapping[Group, Positions], topics: Collection[str]) -> dict[Group, Positions]:
    """Return the positions in these topics, for the groups that have any."""
    found = {group: {at: each for at, each in own.items() if at[0] in topics} for group, own in groups.items()}
    return {group: own for group, own in found.items() if own}


def spanning_groups(groups: Mapping[Group, Positions], moving: Collection[str], staying: Collection[str]) -> list[str]:
    """Return a sentence for each group that reads both a topic that moves and one that stays."""
    here, there = within(groups, moving), within(groups, staying)
    return [
        f"group {group.name} will span both clusters: it reads {_topics(here[group])} and also {_topics(there[group])}"
        for group in sorted(here.keys() & there.keys())
    ]


class PositionFollower:
    """Commits positions on the target, without the source's leader epochs. `warn` is told of those that stay."""

    def __init__(self, target: ClusterClient, warn: Callable[[str], None]) -> None:
        self._target = target
        self._warn = warn
        self._committed: dict[Group, Positions] = {}

    def follow(self, groups: Mapping[Group, Positions], ends: Mapping[TopicPartition, int]) -> list[str]:
        """Bring the groups' positions, up to the `ends` of the copies. Returns what has failed."""
        known, failures = list_groups(self._target)[0] if groups else set(), []
        for group, positions in groups.items():
            try:
                # A share group that does not exist cannot be asked.
                present = positions_of(self._target, group) if group in known or not group.is_share else {}
                self._follow_group(group, positions, present, ends)
            except FAILURES as error:
                failures.append(f"the target refuses the positions of group {group.name}: {reason_of(error)}")
        return failures

    def _follow_group(
        self, group: Group, positions: Positions, present: Positions, ends: Mapping[TopicPartition, int]
    ) -> None:
        changes, ahead = dict[Place, tuple[int, str]](), dict[Place, tuple[int, str]]()
        for place, (offset, metadata) in positions.items():
            if (end := ends.get(TopicPartition(*place))) is None:
                continue
            wanted, held = (min(offset, end), metadata), present.get(place)
            if held is not None and offset < held[0]:
                ahead[place] = wanted
            elif held is None or (held[0] <= wanted[0] and held != wanted):
                changes[place] = wanted
        if not (changes or ahead):
            return
        if view(self._target, group.name).members:
            self._warn(f"group {group.name} has members on the target, so its positions there stay")
            return
        committed = self._committed.setdefault(group, {})
        if ahead and (all(committed.get(each) == present[each] for each in ahead) or not self._has_read(group)):
            changes |= ahead
        elif ahead:
            self._warn(f"group {group.name} has read further in {_topics(ahead)} on the target, and stays there")
        if changes:
            set_positions(self._target, group, changes)
            committed |= changes

    def _has_read(self, group: Group) -> bool:
        """Whether the group may have had members on the target. Only the first gives a classic group a protocol."""
        request = DescribeGroupsRequest(groups=[group.name])
        (found,) = self._target.call_coordinator(group.name, GROUP_COORDINATOR, request).groups
        return bool(found.error_code or found.protocol_type or found.group_state != "Empty")


def _topics(positions: Positions) -> str:
    return ", ".join(sorted({topic for topic, _ in positions}))
