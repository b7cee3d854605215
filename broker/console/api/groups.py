"""Groups, their members and how far they are behind."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any

from odradek.broker.console.access import Problem
from odradek.broker.console.api.ages import RememberedAges
from odradek.broker.console.api.transactions import lasting
from odradek.broker.console.question import Question
from odradek.broker.console.reading import BROKER_TIMEOUT_MS, offsets
from odradek.client.errors import CommandError
from odradek.client.groups.ages import unread_ranges
from odradek.client.groups.bookkeeping import is_bookkeeping
from odradek.client.groups.lag import deleted_unread, partitions_of, topics_read, unread
from odradek.client.groups.listing import ErrorResponse, list_groups
from odradek.client.groups.offsets import committed_offsets
from odradek.client.groups.share_offsets import GroupProgress, Progress, progress_of, total_lag, unfinished_ranges
from odradek.client.groups.view import GroupView, view
from odradek.client.java_hash import absolute, string_hash
from odradek.client.offsets import EARLIEST, LATEST
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.client.group_offsets import fetch_offsets
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

LAGS_AT_ONCE = 40
_ASSIGNED_AT_MOST = 2_000
_ASSIGNED_TO_MEMBER = 100


def groups(client: ClusterClient, _question: Question) -> Any:
    """A row for each group: id, type (classic, consumer or share), state, coordinator."""
    caught = ConnectionFailed, ApiError, UnsupportedVersion
    listing = list_groups(client, timeout_ms=BROKER_TIMEOUT_MS, caught=caught)
    silent: dict[int, str] = {}
    for broker_id, failure in listing.failures.items():
        if isinstance(failure, AuthenticationFailed):
            raise failure
        if not isinstance(failure, ErrorResponse):
            silent[broker_id] = str(failure)
        elif failure.code is not ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            silent[broker_id] = failure.code.name
    rows = [
        [name, each.group_type or "classic", each.group_state, listing.coordinators[name]]
        for name, each in sorted(listing.groups.items())
    ]
    return {"groups": rows, "silent": silent}


def lags(client: ClusterClient, question: Question) -> Any:
    """Records that each of the named groups has still to read, and in how many partitions; null where that cannot be
    told. `share` names the share groups among them."""
    names = question.texts("groups", LAGS_AT_ONCE)
    shares = set(question.texts("share", LAGS_AT_ONCE))
    found: dict[str, list[int | None] | None] = dict.fromkeys(names)
    committed: dict[str, dict[TopicPartition, int]] = {}
    topics: dict[str, set[str]] = {}
    partial = []
    for name in names:
        try:
            if name in shares:
                progress = progress_of(client, name)
                found[name] = [total_lag(progress) if progress else 0, len(progress)]
                partial += [name] if lacks_a_lag(progress) else []
            else:
                committed[name] = committed_offsets(client, name, is_bookkeeping)
                topics[name] = {tp.topic for tp in committed[name]}
                with suppress(CommandError):  # refused if a member reads a topic that the user may not describe
                    topics[name] = topics_read(view(client, name), committed[name])
        except AuthenticationFailed:
            raise
        except (CommandError, ConnectionFailed, ApiError):
            continue
    extent = Extent(client, set().union(*topics.values()))
    for name, read in topics.items():
        behind = extent.lags(committed[name], read).values()
        found[name] = [sum_of_lags(behind), len(behind)]
        partial += [name] if None in behind else []
    return {"lags": found, "partial": partial}


def lacks_a_lag(progress: GroupProgress) -> bool:
    return any(each.lag is None for each in progress.values())


def group(remembered: RememberedAges, client: ClusterClient, question: Question) -> Any:
    """One group: members, and each partition with its offset, end, lag and reader.

    `ages` has the age of each one's oldest unread record, whether that is only an upper bound, and the number of
    offsets that were deleted unread.
    """
    name = question.text("id")
    try:
        found = view(client, name)
        progress = progress_of(client, name) if found.is_share else {}
        positions = {} if found.is_share else committed_offsets(client, name, is_bookkeeping)
        committed = {} if found.is_share else positions or committed_offsets(client, name)
        coordinator = client.coordinator(name).id
    except CommandError as error:
        # The page asks again after any failure but a denial.
        status = HTTPStatus.FORBIDDEN if "_AUTHORIZATION_FAILED)" in str(error) else HTTPStatus.SERVICE_UNAVAILABLE
        raise Problem(status, "group", str(error)) from None
    if not found.exists and not committed:
        raise Problem(HTTPStatus.NOT_FOUND, "group", "There is no such group.")
    owners = {tp: member.member_id for member in found.members for tp in member.partitions}
    topics = topics_read(found, [*positions, *progress])
    extent = Extent(client, topics)
    behind = {} if found.is_share else extent.lags(positions, topics)
    everything = sorted({*committed, *behind, *progress, *owners})
    shown = everything[:_ASSIGNED_AT_MOST]
    if found.is_share:
        rows = _share_rows(found, shown, progress, extent.ends)
        waiting = unfinished_ranges(progress, extent.ends)
    else:
        rows = [[*tp, committed.get(tp), extent.ends.get(tp), owners.get(tp), behind.get(tp)] for tp in shown]
        waiting = unread_ranges({tp: positions.get(tp) for tp in behind}, extent.firsts, extent.ends)
    ages = remembered.of_group(client, name).of(client, {tp: waiting[tp] for tp in shown if tp in waiting})
    return {
        "id": name,
        "type": found.group_type,
        "state": found.state,
        "strategy": found.strategy,
        "coordinator": coordinator,
        "members": [
            {
                "id": member.member_id,
                "instance": member.instance_id,
                "client": member.client_id,
                "host": member.client_host,
                "partitions": len(member.partitions),
                **({"assignment": member.partitions[:_ASSIGNED_TO_MEMBER]} if found.is_share else {}),
            }
            for member in sorted(found.members, key=lambda member: member.member_id)
        ],
        "offsets": rows,
        "ages": [
            [*ages.get(tp, (None, False)), deleted_unread(positions.get(tp), extent.firsts.get(tp))] for tp in shown
        ],
        "transactions": _blocking(client, found, everything),
        "left_out": max(0, len(everything) - _ASSIGNED_AT_MOST),
    }


def _blocking(client: ClusterClient, found: GroupView, partitions: list[TopicPartition]) -> list[list[Any]]:
    """The lasting transactions that have written to the group's partitions, or hold offsets of the group."""
    candidates, held = lasting(client), set(partitions)
    if not found.is_share and any(tp.topic == OFFSETS_TOPIC for each in candidates for tp in each.partitions):
        fetched = fetch_offsets(client, found.group_id, partitions, stable=True)
        if any(each.error is ErrorCode.UNSTABLE_OFFSET_COMMIT for each in fetched.values()):
            count = len(client.topic(OFFSETS_TOPIC).partitions)
            held.add(TopicPartition(OFFSETS_TOPIC, absolute(string_hash(found.group_id)) % count))
    return [each.row for each in candidates if each.partitions & held]


def _share_rows(
    found: GroupView, partitions: list[TopicPartition], progress: GroupProgress, ends: dict[TopicPartition, int]
) -> list[list[Any]]:
    """Topic, partition, start offset, end offset, number of members, lag and error."""
    members = Counter(tp for member in found.members for tp in member.partitions)
    rows = []
    for tp in partitions:
        start_offset, lag, error = progress.get(tp, Progress())
        rows.append([tp.topic, tp.partition, start_offset, ends.get(tp), members[tp], lag, error])
    return rows


class Extent:
    """The partitions of some topics, with the first and end offsets of those whose leaders respond."""

    def __init__(self, client: ClusterClient, topics: set[str]) -> None:
        self.partitions: list[TopicPartition] = []
        self.firsts: dict[TopicPartition, int] = {}
        self.ends: dict[TopicPartition, int] = {}
        if topics:
            seen = client.metadata(sorted(topics))
            self.partitions = partitions_of(seen, topics)
            self.firsts, self.ends = (offsets(client, seen, self.partitions, mark) for mark in (EARLIEST, LATEST))

    def lags(self, committed: Mapping[TopicPartition, int], topics: set[str]) -> dict[TopicPartition, int | None]:
        """The unread records of each partition of these topics."""
        found: dict[TopicPartition, int | None] = dict.fromkeys(committed)
        for tp in self.partitions:
            if tp.topic in topics:
                found[tp] = unread(committed.get(tp), self.firsts.get(tp), self.ends.get(tp))
        return found


def sum_of_lags(lags: Collection[int | None]) -> int | None:
    """Add up the known lags, or return None if no partition's lag is known."""
    known = [each for each in lags if each is not None]
    return sum(known) if known or not lags else None
