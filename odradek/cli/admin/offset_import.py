"""Which offsets `groups reset-offsets --from-file` sets."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.cli.admin.group_offsets_csv import Offsets, read_csv, source_name
from odradek.cli.terminal.output import warn
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import Target, as_partitions, new_offsets
from odradek.network.client.cluster_client import ClusterClient


def offsets_of_file(path: str, groups: Sequence[str]) -> dict[str, Offsets]:
    """The file's offsets for these groups; without any, for all that it names. Raises CommandError."""
    found = read_csv(path, lambda text: warn(f"{source_name(path)}, {text}"))
    if None in found:
        if len(groups) != 1:
            raise CommandError(f"{source_name(path)} has no group column: specify exactly one GROUP", exit_code=2)
        return {groups[0]: found[None]}
    named = {group: offsets for group, offsets in found.items() if group is not None}
    missing = [group for group in groups if group not in named]
    if missing:
        raise CommandError(
            f"{source_name(path)} has no offsets for group {missing[0]}; it has offsets for {', '.join(named)}",
            exit_code=2,
        )
    return {group: named[group] for group in groups or named}


def within_logs(client: ClusterClient, group: str, wanted: Offsets, topics: Sequence[str]) -> Offsets:
    """The offsets, of `topics` if there are any. As in Kafka's tool, one outside its log moves to the nearest end.

    Raises CommandError for a partition that does not exist.
    """
    chosen = set(as_partitions(client, topics))
    partitions = sorted(each for each in wanted if not topics or each in chosen)
    known = {topic: client.topic(topic).partitions for topic in {each.topic for each in partitions}}
    for each in partitions:
        if each.partition not in known[each.topic]:
            raise CommandError(f"topic {each.topic} has no partition {each.partition}")
    starts, ends = (new_offsets(client, partitions, {}, Target(kind)) for kind in ("to_earliest", "to_latest"))
    found = {each: min(max(wanted[each], starts[each]), ends[each]) for each in partitions}
    for each, offset in found.items():
        if offset != wanted[each]:
            warn(f"group {group}: offset {wanted[each]} is outside the log of {each}; using {offset}")
    return found
