"""Checks that the applications have left the source, so that its copies can be opened."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress

from odradek.client.admin.open_transactions import name_holders
from odradek.client.groups.listing import list_groups
from odradek.client.groups.view import view
from odradek.copying.groups import FAILURES, within
from odradek.copying.inventory.model import Inventory
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import fetch_many_offsets, fetch_offsets
from odradek.network.protocol.api import ApiKey

_STABLE_OFFSETS_VERSION = 7


def signs_of_use(source: ClusterClient, before: Inventory, now: Inventory, names: Collection[str]) -> list[str]:
    """Return a sentence for each sign that an application has used these topics between two inventories.

    Raises ApiError and OSError.
    """
    known = sorted(now.topics.keys() & before.topics.keys() & set(names))
    new = sorted(now.topics.keys() - before.topics.keys() - before.unread_topics.keys())
    earlier, groups = within(before.groups, names), within(now.groups, names)
    held = {
        it: topic.ends[it.partition]
        for it, topic in now.partitions(names)
        if topic.ends[it.partition] < topic.written[it.partition]
    }
    return [
        *(
            f"topic {name} is being written"
            for name in known
            if before.topics[name].written != now.topics[name].written
        ),
        *(f"topic {name} has just been created" for name in new),
        *(
            f"topic {name} has been opened again"
            for name in known
            if before.topics[name].origin.is_closed > now.topics[name].origin.is_closed
        ),
        *(f"topic {name} cannot be read" for name in sorted(set(names) - now.topics.keys())),
        *name_holders(source, held),
        *(f"group {group.name} is committing offsets" for group, own in groups.items() if earlier.get(group) != own),
        *_pending_offsets(source, now, names),
    ]


def groups_with_members(source: ClusterClient, now: Inventory, names: Collection[str]) -> list[str]:
    """Return the groups that have members, and have positions or partitions in these topics."""
    found = {group.name for group in within(now.groups, names)}.intersection(now.active_groups)
    for name in set(now.active_groups) - found:
        with suppress(*FAILURES):  # its positions are unread too, which needs a confirmation
            if any(each.topic in names for member in view(source, name).members for each in member.partitions):
                found.add(name)
    return sorted(found)


def _pending_offsets(source: ClusterClient, now: Inventory, names: Collection[str]) -> Iterator[str]:
    if source.versions(min(source.brokers()))[ApiKey.OFFSET_FETCH][1] >= _STABLE_OFFSETS_VERSION:
        groups = {group.name: own for group, own in within(now.groups, names).items() if not group.is_share}
        listed = list_groups(source).coordinators
        together = fetch_many_offsets(source, {it: listed[it] for it in groups.keys() & listed}, stable=True)
        for name, positions in sorted(groups.items()):
            offsets = together.get(name) or fetch_offsets(source, name, positions, stable=True)
            if any(each.error for place, each in offsets.items() if place[0] in names):
                yield f"group {name} has offsets in an open transaction"
