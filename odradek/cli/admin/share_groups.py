"""The parts of ``odradek groups`` that differ for share groups."""

from __future__ import annotations

from collections import Counter

from odradek.cli.admin.group_ages import age_cells, age_heads, explain_ages
from odradek.cli.admin.group_offsets_csv import Offsets
from odradek.cli.terminal.output import note, rows, warn
from odradek.cli.terminal.table import escaped
from odradek.client.errors import CommandError
from odradek.client.groups.ages import Ages
from odradek.client.groups.offsets import Target, as_partitions, end_offsets
from odradek.client.groups.share_offsets import (
    Progress,
    delete_start_offsets,
    new_start_offsets,
    progress_of,
    unfinished_ranges,
)
from odradek.client.groups.view import GroupView
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient


def print_offsets(client: ClusterClient, group: GroupView, reader: Ages) -> None:
    """A row for each partition that has state or is assigned."""
    progress = progress_of(client, group.group_id)
    members = Counter(partition for member in group.members for partition in member.partitions)
    partitions = sorted({*progress, *members})
    ends = end_offsets(client, partitions)
    ages = reader.of(unfinished_ranges(progress, ends))
    found: list[list[object]] = []
    for partition in partitions:
        start_offset, lag, error = progress.get(partition, Progress())
        if error is not None:
            warn(f"group {group.group_id}, {partition}: {error}")
        offsets = start_offset, ends.get(partition), lag
        found.append([group.group_id, *partition, *offsets, members[partition], *age_cells(ages.get(partition))])
    if not group.members:
        note(f"Share group {escaped(group.group_id)} has no active members.")
    rows(["GROUP", "TOPIC", "PARTITION", "START-OFFSET", "LOG-END-OFFSET", "LAG", "#MEMBERS", *age_heads()], found)
    explain_ages(ages.values())


def planned(client: ClusterClient, group: str, topics: tuple[str, ...], target: Target) -> Offsets:
    """The new start offsets in these topics; without any, in the partitions for which the group has state."""
    progress = progress_of(client, group)
    if topics:
        partitions = as_partitions(client, topics)
    else:
        partitions = sorted(each for each in progress if not (target.is_relative and progress[each] == Progress()))
    return new_start_offsets(client, partitions, progress, target)


def delete_offsets(client: ClusterClient, group: str, partitions: list[TopicPartition]) -> dict[TopicPartition, str]:
    """The error of each partition whose state was not deleted. Raises CommandError."""
    topics = sorted({partition.topic for partition in partitions})
    if as_partitions(client, topics) != partitions:
        raise CommandError(
            f"{group} is a share group, whose offsets are deleted by topic: use --topic without partitions", exit_code=2
        )
    errors = delete_start_offsets(client, group, topics)
    return {partition: errors[partition.topic] for partition in partitions if partition.topic in errors}
