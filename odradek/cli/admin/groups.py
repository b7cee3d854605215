"""``odradek groups``: list, describe and delete consumer and share groups, and move and delete their offsets."""

from __future__ import annotations

import sys
from typing import Any

import click

from odradek.cli.admin import share_groups
from odradek.cli.admin.group_ages import age_cells, age_heads, ages_for_a_command, explain_ages
from odradek.cli.admin.group_offsets_csv import (
    Offsets,
    export_warnings,
    offsets_of_file,
    source_name,
    to_csv,
    within_logs,
)
from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.terminal.output import is_for_people, note, prefer, rows, say, warn
from odradek.cli.terminal.table import escaped
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.groups.ages import UNKNOWN, Age, Ages, unread_ranges
from odradek.client.groups.bookkeeping import is_bookkeeping
from odradek.client.groups.lag import deleted_unread, partitions_of, topics_read, unread
from odradek.client.groups.listing import ErrorResponse, list_groups
from odradek.client.groups.offsets import (
    Target,
    as_partitions,
    commit_offsets,
    committed_offsets,
    end_offsets,
    list_offsets,
    new_offsets,
    parse_target,
)
from odradek.client.groups.share_offsets import set_start_offsets
from odradek.client.groups.view import SHARE, GroupView, view
from odradek.client.offsets import EARLIEST
from odradek.client.refusals import check_code
from odradek.log.topic_partition import TopicPartition, by_topic
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.group_offsets import delete_group
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from odradek.reporting.plurals import first_few

_STATES = ["Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "Stable", "Dead"]
_TYPES = ["classic", "consumer", SHARE]


@click.group("groups")
def command() -> None:
    """Inspect consumer groups and share groups, and change their offsets."""


@command.command("list")
@bootstrap_option
@click.option("--state", "show_state", is_flag=True, help="Show the type and state of each group.")
@click.option(
    "--in-state",
    multiple=True,
    type=click.Choice(_STATES, case_sensitive=False),
    help="List only groups in these states.",
)
@click.option(
    "--type", "types", multiple=True, type=click.Choice(_TYPES, case_sensitive=False), help="List only these types."
)
def list_(bootstrap_server: str, show_state: bool, in_state: tuple[str, ...], types: tuple[str, ...]) -> None:
    """List all consumer groups and share groups. Any option adds the type and state to the names."""
    with cluster(bootstrap_server) as client:
        groups = [group for group in _list(client, in_state) if not types or (group.group_type or "classic") in types]
        for group in groups if show_state or types else ():  # Kafka before 2.6 lists no states
            group.group_state = group.group_state or view(client, group.group_id).state
    if show_state or in_state or types:
        rows(["GROUP", "TYPE", "STATE"], [[g.group_id, g.group_type, g.group_state] for g in groups])
    else:
        for group in groups:
            say(escaped(group.group_id), group=group.group_id, type=group.group_type, state=group.group_state)


@command.command("describe")
@click.argument("groups", nargs=-1, metavar="[GROUP]...")
@bootstrap_option
@click.option("--members", is_flag=True, help="Show the members and how many partitions they have.")
@click.option("--state", "show_state", is_flag=True, help="Show coordinator, assignment strategy and state.")
@click.option("--verbose", is_flag=True, help="With --members: show what each one is assigned.")
def describe_(groups: tuple[str, ...], bootstrap_server: str, members: bool, show_state: bool, verbose: bool) -> None:
    """Show the committed offset, end offset, lag and consumer of each partition. Default: all groups.

    The lag covers every partition of the topics that a group reads. Without a commit, all its records count.
    The offsets in which a Spark write records its progress have no lag.

    AGE is that of the oldest unread record, by its timestamp, and needs Read on the topic. DELETED counts the offsets
    that were deleted before the group had read them.

    A share group has a start offset instead, below which all records are finished: accepted, rejected or at their
    delivery limit. Its lag is the number of unfinished records.
    """
    missing = []
    with cluster(bootstrap_server) as client:
        wanted = groups or tuple(group.group_id for group in _list(client, ()))
        ages = ages_for_a_command(client)
        for group_id in wanted:
            found = view(client, group_id)
            if not found.exists:
                missing.append(group_id)
            elif show_state:
                _print_state(client, found)
            elif members:
                _print_members(found, verbose)
            elif found.is_share:
                share_groups.print_offsets(client, found, ages)
            else:
                _print_offsets(client, found, ages)
    if missing:
        raise CommandError(f"no such group: {', '.join(missing)}; `odradek groups list` shows the groups")


@command.command("delete")
@click.argument("groups", nargs=-1, required=True, metavar="GROUP...")
@bootstrap_option
def delete(groups: tuple[str, ...], bootstrap_server: str) -> None:
    """Delete groups without members, and their offsets."""
    failed = []
    with cluster(bootstrap_server) as client:
        for group_id in groups:
            if code := delete_group(client, group_id):
                failed.append(f"{group_id}: {describe(code, None)}")
            else:
                say(f"Deleted group {escaped(group_id)}.", group=group_id, deleted=True)
    if failed:
        raise CommandError("; ".join(failed))


@command.command("delete-offsets")
@click.argument("group")
@bootstrap_option
@click.option(
    "--topic",
    "topics",
    multiple=True,
    required=True,
    metavar="TOPIC[:0,1]",
    help="The topic or partitions whose offsets to delete. Repeatable.",
)
def delete_offsets(group: str, bootstrap_server: str, topics: tuple[str, ...]) -> None:
    """Delete the offsets of GROUP for topics that it is not subscribed to.

    A share group must have no members, and its offsets are deleted for whole topics.
    """
    with cluster(bootstrap_server) as client:
        partitions = as_partitions(client, topics)
        delete_of = share_groups.delete_offsets if view(client, group).is_share else _delete_committed
        errors = delete_of(client, group, partitions)
    rows(["TOPIC", "PARTITION", "STATUS"], [[*each, errors.get(each, "deleted")] for each in partitions])
    if errors:
        raise CommandError(
            f"some offsets were not deleted from group {group}; the status of each partition gives the reason"
        )


def _delete_committed(client: ClusterClient, group: str, partitions: list[TopicPartition]) -> dict[TopicPartition, str]:
    """The error of each partition whose offset was not deleted."""
    request = OffsetDeleteRequest(
        group_id=group,
        topics=[
            OffsetDeleteRequestTopic(
                name=name,
                partitions=[OffsetDeleteRequestPartition(partition_index=index) for index in indexes],
            )
            for name, indexes in by_topic(partitions).items()
        ],
    )
    answer = client.call_coordinator(group, GROUP_COORDINATOR, request)
    check_code(answer.error_code, None, group)
    return {
        TopicPartition(topic.name, each.partition_index): describe(each.error_code, None)
        for topic in answer.topics
        for each in topic.partitions
        if each.error_code
    }


@command.command("reset-offsets")
@click.argument("groups", nargs=-1, metavar="[GROUP]...")
@bootstrap_option
@click.option(
    "--all-groups", is_flag=True, help="All consumer groups that have offsets; with --from-file, all in the file."
)
@click.option(
    "--share", is_flag=True, help="Make --all-groups select share groups, and create missing groups as share groups."
)
@click.option(
    "--topic",
    "topics",
    multiple=True,
    metavar="TOPIC[:0,1]",
    help="The topic or partitions whose offsets to reset. Repeatable.",
)
@click.option("--all-topics", is_flag=True, help="All topics that the group has offsets in.")
@click.option("--to-earliest", is_flag=True, help="Reset to the earliest offset of each partition.")
@click.option("--to-latest", is_flag=True, help="Reset to the end of each partition.")
@click.option("--to-current", is_flag=True, help="Keep the committed offsets.")
@click.option(
    "--to-offset", type=click.IntRange(0), help="Reset to this offset, limited to the range that each partition has."
)
@click.option(
    "--shift-by", type=int, help="Move the committed offsets forward by this many records, or back if negative."
)
@click.option("--to-datetime", metavar="ISO8601", help="The first record at or after this time; UTC without a zone.")
@click.option("--by-duration", metavar="DURATION", help="The first record since this long ago, such as 1h or PT1H.")
@click.option(
    "--from-file", metavar="FILE", help="The offsets in this CSV file, as --export writes it; - is standard input."
)
@click.option(
    "--export", is_flag=True, help="Print the offsets as CSV. Implies --to-current and --all-topics by default."
)
@click.option("--execute", is_flag=True, help="Commit the new offsets. By default they are only shown.")
@click.option("--dry-run", is_flag=True, help="Only show the offsets (this is also the default).")
def reset_offsets(
    groups: tuple[str, ...],
    bootstrap_server: str,
    all_groups: bool,
    share: bool,
    topics: tuple[str, ...],
    all_topics: bool,
    from_file: str | None,
    export: bool,
    execute: bool,
    dry_run: bool,
    **choice: Any,
) -> None:
    """Set the offsets of groups, which must have no members. Shows what would be set; --execute sets it.

    --export and --from-file use the CSV format of kafka-consumer-groups: TOPIC,PARTITION,OFFSET for one GROUP, and
    GROUP,TOPIC,PARTITION,OFFSET for several or --all-groups. Offsets can be exported while a group has members.

    In a share group this sets the start offset and discards the delivery state: all records from there on are
    delivered again, also those that were accepted.
    """
    if (groups and all_groups) or not (groups or all_groups or from_file is not None):
        raise CommandError("specify either GROUP or --all-groups", exit_code=2)
    if (topics and all_topics) or not (topics or all_topics or export or from_file is not None):
        raise CommandError("specify either --topic or --all-topics", exit_code=2)
    if execute and dry_run:
        raise CommandError("--execute cannot be combined with --dry-run", exit_code=2)
    if export:
        prefer(click.get_current_context(), "table")
        if not is_for_people():
            raise CommandError("--export prints CSV and cannot be combined with --json or --output", exit_code=2)
    target = _target(choice, from_file, only_export=export and not execute)
    wanted = {} if from_file is None else offsets_of_file(from_file, groups)
    where = f" for --topic in {source_name(from_file)}" if from_file is not None and wanted else ""
    with cluster(bootstrap_server) as client:
        names = list(wanted or dict.fromkeys(groups)) or all_names(client, share=share)
        views = [view(client, name) for name in names]
        _check_resettable(views, share=share, must_be_empty=execute or not export)
        shares = {each.group_id for each in views if share or each.is_share}
        plan: dict[str, Offsets] = {}
        for group in names:
            if target is None:
                found = within_logs(client, group, wanted[group], topics)
            else:
                found = (share_groups.planned if group in shares else _planned)(client, group, topics, target)
            if found:
                plan[group] = found
            elif groups:
                raise CommandError(f"group {group} has no offsets{where}")
        if not plan:
            raise CommandError(f"no group has offsets{where}")
        if execute:
            _commit_all(client, plan, shares)
    if export:
        for warning in export_warnings(plan, with_group=len(groups) != 1):
            warn(warning)
        text = to_csv(plan, with_group=len(groups) != 1)
        click.echo(escaped(text, "\n") if sys.stdout.isatty() else text.encode(), nl=False)
        return
    shown = [[group, *partition, offset] for group, found in plan.items() for partition, offset in found.items()]
    rows(["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], shown)
    if not execute:
        note("Nothing was changed. Add --execute to set these offsets.")


def _target(choice: dict[str, Any], from_file: str | None, *, only_export: bool) -> Target | None:
    """None where the offsets come from a file."""
    if all(value is None or value is False for value in choice.values()):
        if from_file is not None:
            return None
        if only_export:
            return Target("to_current")
    # With a file as well as a target, this fails.
    return parse_target({**choice, "from_file": from_file})


def all_names(client: ClusterClient, *, share: bool) -> list[str]:
    """One kind at a time: an exported file does not say which of its groups are share groups."""
    listed = _list(client, ())
    names = [each.group_id for each in listed if (each.group_type == SHARE) == share]
    if not share and len(names) < len(listed):
        warn("--all-groups leaves out share groups; select them with --all-groups --share")
    return names


def _check_resettable(groups: list[GroupView], *, share: bool, must_be_empty: bool) -> None:
    for group in groups:
        name = group.group_id
        if share and group.exists and not group.is_share:
            raise CommandError(f"group {name} is not a share group: omit --share")
        if must_be_empty and group.state not in ("Empty", "Dead"):
            raise CommandError(f"group {name} is {group.state}: stop its consumers before you reset its offsets")


def _planned(client: ClusterClient, group: str, topics: tuple[str, ...], target: Target) -> Offsets:
    committed = committed_offsets(client, group)
    partitions = as_partitions(client, topics) if topics else sorted(committed)
    return new_offsets(client, partitions, committed, target)


def _commit_all(client: ClusterClient, plan: dict[str, Offsets], shares: set[str]) -> None:
    for number, (group, offsets) in enumerate(plan.items()):
        try:
            (set_start_offsets if group in shares else _commit)(client, group, offsets)
        except CommandError as error:
            if len(plan) == 1:
                raise
            done = ", ".join(list(plan)[:number]) or "none"
            raise CommandError(f"group {group}: {error}; groups that were reset before it: {done}") from None


def _commit(client: ClusterClient, group: str, offsets: dict[TopicPartition, int]) -> None:
    errors = set(commit_offsets(client, group, offsets))
    if errors:
        raise CommandError("; ".join(describe(code, None) for code in sorted(errors)))


def _list(client: ClusterClient, states: tuple[str, ...]) -> list[Any]:
    """List the groups by name. It fails unless every broker responds, though one may still be loading its groups."""
    listing = list_groups(client, states, caught=())
    for broker_id, failure in listing.failures.items():
        if isinstance(failure, ErrorResponse) and failure.code is not ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            raise CommandError(f"broker {broker_id}: {describe(failure.code, None)}")
    return [listing.groups[name] for name in sorted(listing.groups)]


def _print_offsets(client: ClusterClient, group: GroupView, reader: Ages) -> None:
    positions = committed_offsets(client, group.group_id, is_bookkeeping)
    committed = positions or committed_offsets(client, group.group_id)
    owners = {partition: member for member in group.members for partition in member.partitions}
    topics = topics_read(group, positions)
    partitions = sorted({*committed, *owners, *partitions_of(client.metadata(sorted(topics)), topics)})
    firsts, ends = list_offsets(client, partitions, EARLIEST), end_offsets(client, partitions)
    read = {each: committed.get(each) for each in partitions if each.topic in topics}
    ages: dict[TopicPartition, Age] = dict.fromkeys(read.keys() - ends.keys(), UNKNOWN)
    ages |= reader.of(unread_ranges(read, firsts, ends))
    deleted = {each: deleted_unread(offset, firsts.get(each)) for each, offset in read.items()}
    found: list[list[object]] = []
    for partition in partitions:
        offset, end, owner = committed.get(partition), ends.get(partition), owners.get(partition)
        lag = unread(offset, firsts.get(partition), end) if partition.topic in topics else None
        who = [None, None, None] if owner is None else [owner.member_id, owner.client_host, owner.client_id]
        found.append(
            [
                group.group_id,
                *partition,
                offset,
                end,
                lag,
                *who,
                *age_cells(ages.get(partition)),
                deleted.get(partition),
            ]
        )
    if not group.members:
        note(f"Group {escaped(group.group_id)} has no active members.")
    heads = "GROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG CONSUMER-ID HOST CLIENT-ID"
    rows([*heads.split(), *age_heads(), "DELETED"], found)
    explain_ages(ages.values())
    if any(deleted.values()):
        note("DELETED: retention or delete-records has removed these offsets before the group had read them.")
    if ahead := [each for each, offset in read.items() if each in ends and (offset or 0) > ends[each]]:
        note(f"CURRENT-OFFSET is beyond the end of {first_few(ahead)}, so the group may skip new records; reset it.")


def _print_members(group: GroupView, verbose: bool) -> None:
    heads = ["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS"]
    found: list[list[object]] = []
    for member in sorted(group.members, key=lambda member: member.member_id):
        partitions = member.partitions
        row: list[object] = [
            group.group_id,
            member.member_id,
            member.instance_id or None,
            member.client_host,
            member.client_id,
        ]
        row.append(len(partitions))
        if verbose:
            row.append(_by_topic(partitions) or None)
        found.append(row)
    rows([*heads, "ASSIGNMENT"] if verbose else heads, found)


def _print_state(client: ClusterClient, group: GroupView) -> None:
    coordinator = client.coordinator(group.group_id)
    where = f"{coordinator.host}:{coordinator.port} ({coordinator.id})"
    heads = ["GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"]
    rows(heads, [[group.group_id, where, group.strategy, group.state, len(group.members)]])


def _by_topic(partitions: list[TopicPartition]) -> str:
    return ", ".join(f"{name}({','.join(map(str, indexes))})" for name, indexes in by_topic(partitions).items())
