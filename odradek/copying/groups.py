"""Reads and sets the positions of consumer groups and share groups."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Mapping
from typing import NamedTuple

from odradek.client.admin.permissions import DESCRIBE, authorized_operations
from odradek.client.errors import CommandError
from odradek.client.groups.bookkeeping import is_bookkeeping
from odradek.client.groups.listing import Listing, list_groups
from odradek.client.groups.share_offsets import progress_of, set_start_offsets, start_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.client.group_offsets import Committed, Place, commit_offsets, fetch_many_offsets, fetch_offsets
from odradek.network.protocol.errors import ApiError, ErrorCode

FAILURES = (ApiError, OSError, CommandError, UnsupportedVersion)
UNDESCRIBED = "the committed offsets of groups that this login may not describe, if there are any"
_TIMEOUT_MS = 15_000
_OFFSETS = "__consumer_offsets"


class Group(NamedTuple):
    name: str
    is_share: bool


Positions = dict[Place, tuple[int, str]]
"""The offsets of a group, each with the metadata that was committed beside it."""


def survey_groups(client: ClusterClient) -> tuple[Listing, list[str]]:
    """Return the groups that the brokers list, and what may be missing. Raises ApiError and OSError."""
    lacks = [] if authorized_operations(client, [])[0] & 1 << DESCRIBE else [UNDESCRIBED]
    if any(each.leader < 0 for each in client.metadata([_OFFSETS]).topics[_OFFSETS].partitions.values()):
        lacks.append(f"some groups, because a partition of {_OFFSETS} has no leader")
    listing = list_groups(client, timeout_ms=_TIMEOUT_MS)
    return listing, lacks + [f"the groups of broker {broker}: {error}" for broker, error in listing.failures.items()]


def groups_in(listing: Listing) -> set[Group]:
    """Return the listed groups."""
    return {Group(name, each.protocol_type == "share") for name, each in listing.groups.items()}


def read_groups(client: ClusterClient, known: Iterable[Group] = ()) -> tuple[dict[Group, Positions], list[str]]:
    """Return the positions of all groups that can be read, and what cannot. Raises ApiError and OSError.

    The ``known`` groups are asked for by name, because no broker lists a group whose coordinator is down.
    """
    listing, lacks = survey_groups(client)
    found, unread = read_positions(client, groups_in(listing).union(known), listing.coordinators)
    return found, lacks + unread


def read_positions(
    client: ClusterClient, groups: Collection[Group], coordinators: Mapping[str, int]
) -> tuple[dict[Group, Positions], list[str]]:
    """Return the positions of those groups that can be read, and what cannot.

    The groups whose `coordinators` are known are read together. The others and refused ones are read alone.
    """
    plain = {each.name: coordinators[each.name] for each in groups if not each.is_share and each.name in coordinators}
    together = fetch_many_offsets(client, plain, _TIMEOUT_MS)
    found, lacks = {}, []
    for group in sorted(groups):
        try:
            offsets = None if group.is_share else together.get(group.name)
            found[group] = positions_of(client, group) if offsets is None else _positions_in(offsets)
        except FAILURES as error:
            lacks.append(f"the latest committed offsets of group {group.name}: {reason_of(error)}")
    return found, lacks


def within(groups: Mapping[Group, Positions], topics: Container[str]) -> dict[Group, Positions]:
    """Return the positions in these topics, for the groups that have any."""
    found = {group: {at: each for at, each in own.items() if at[0] in topics} for group, own in groups.items()}
    return {group: own for group, own in found.items() if own}


def positions_text(positions: Positions) -> str:
    """Name each partition with its offset."""
    return ", ".join(f"{topic}-{number} at {at}" for (topic, number), (at, _) in sorted(positions.items()))


def reason_of(error: Exception) -> str:
    """Return the name of a refusal's code, or the text of another failure."""
    return error.code.name if isinstance(error, ApiError) else str(error)


def positions_of(client: ClusterClient, group: Group) -> Positions:
    """Return a group's positions. The markers of Spark's sink are none, and only an exact copy may get them."""
    if group.is_share:
        return {place: (offset, "") for place, offset in start_offsets(progress_of(client, group.name)).items()}
    return _positions_in(fetch_offsets(client, group.name, timeout_ms=_TIMEOUT_MS))


def _positions_in(found: Mapping[Place, Committed]) -> Positions:
    if any(is_bookkeeping(each.metadata) for each in found.values()):
        return {}
    return {place: (each.offset, each.metadata) for place, each in found.items() if each.offset >= 0}


def set_positions(
    client: ClusterClient, group: Group, positions: Mapping[Place, tuple[int, str]], *, is_reset: bool = False
) -> None:
    """Move a group, which must have no members. `is_reset` marks that for the audit log. Raises one of `FAILURES`."""
    if group.is_share:
        set_start_offsets(client, group.name, {TopicPartition(*place): at for place, (at, _) in positions.items()})
        return
    for code in commit_offsets(client, group.name, positions, is_reset=is_reset).values():
        if code is not ErrorCode.NONE:
            raise ApiError(code, "it has members" if code is ErrorCode.UNKNOWN_MEMBER_ID else code.name)
