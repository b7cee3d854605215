"""Makes a topic that has been open on the target a copy again, as on the way back or after a rehearsal.

| The target's topic | Steps |
|---|---|
| Is closed, and the source continues it | Its groups are reset, and it is marked as being filled. |
| Is open, and the source continues it | It is closed first. |
| Has offsets that the source lacks | It is closed, their records are saved in another topic, and it is deleted. |
| Is a stale or discontinued copy | The same, but it refuses producers already. |
| Is a copy that `is_disposable` | It is deleted. |

Each step leaves a state from which a repeated command goes on.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from operator import lt

from odradek.client.admin.origins import read_origins
from odradek.client.admin.special_topics import saved_name
from odradek.client.admin.topics import current_ids
from odradek.client.errors import CommandError
from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.marks import change_origins, closing_topics, delete_copy, merged
from odradek.copying.copier.reading_back import has_all_records, is_same_batch, last_batches, last_committed
from odradek.copying.copier.sides import SourceTopic, TopicFailure
from odradek.copying.groups import Group, Positions, positions_text, within
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.plan import Plan, Request, Standing
from odradek.copying.inventory.positions import NO_OFFSET
from odradek.copying.inventory.topics import CLOSING, common_ends, is_disposable, is_stale
from odradek.copying.offsets import STABLE_END, offsets_at, partitions_of
from odradek.copying.settings import POLICY, RETENTION_BYTES, RETENTION_MS, UNLIMITED, TopicSettings
from odradek.copying.transfer import Transfer
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import delete_group
from odradek.network.protocol.origin_tags import ORIGINAL, Ancestor, Filling
from odradek.network.protocol.uuids import ZERO_UUID

RECLAIMED = Standing.CLOSED, Standing.OPEN, Standing.DIVERGED
_FOR_EVER = TopicSettings({POLICY: "delete", RETENTION_MS: UNLIMITED, RETENTION_BYTES: UNLIMITED}, {})


class _Suffix(ClusterSource):
    """The records of a closed topic from these offsets on."""

    def __init__(self, client: ClusterClient, starts: Sequence[int]) -> None:
        super().__init__(client)
        self._first_offsets = starts

    def describe(self, names: Collection[str]) -> list[SourceTopic | TopicFailure]:
        found = super().describe(names)
        return [
            it._replace(starts=self._first_offsets, tombstone_ms=None) if isinstance(it, SourceTopic) else it
            for it in found
        ]


def unrelated(source: ClusterClient, target: ClusterClient, plan: Plan) -> dict[str, str]:
    """Return the topics whose last common batch, by their origins, is not the same on both sides."""
    without_ids = [
        name for name in plan.topics_that_are(Standing.DONE) if plan.wanted.topics[name].topic_id == ZERO_UUID
    ]
    names = plan.topics_that_are(*RECLAIMED) + without_ids
    offsets, failures = _other_batches(source, target, plan.wanted, plan.present, names)
    return failures | {
        each.topic: f"{each} has other records at offset {offset} on the target than at the source, although "
        "one is a copy of the other; delete it on the target, or leave it out"
        for each, offset in offsets.items()
    }


def with_discontinued(source: ClusterClient, transfer: Transfer, wanted: Inventory, present: Inventory) -> Inventory:
    """Mark the target's copies that the source does not continue, among those that the command may delete.

    The copier finds the others.
    """
    request, theirs, ours = transfer.request, wanted.topics, present.topics
    names = {
        name
        for name in theirs.keys() & ours.keys()
        if isinstance(ours[name].origin, Filling) and not is_stale(theirs[name], ours[name])
        if request.reclaims or (ours[name].may_lack and not request.follows)
    }
    reached = {each: topic.reached[each.partition] for each, topic in present.partitions(names)}
    ends = offsets_at(source, reached, STABLE_END).found  # a follower may have got beyond those in `wanted`
    found = {each.topic for each, end in ends.items() if end < reached[each]}
    found |= {
        it for it in names if theirs[it].topic_id == ZERO_UUID and any(map(lt, theirs[it].starts, ours[it].starts))
    }
    offsets, failures = _other_batches(source, transfer.client, wanted, present, names - found)
    transfer.fail(failures)
    found |= {each.topic for each in offsets} - failures.keys()
    return replace(present, topics=ours | {name: replace(ours[name], is_discontinued=True) for name in found})


def _other_batches(
    source: ClusterClient, target: ClusterClient, wanted: Inventory, present: Inventory, names: Collection[str]
) -> tuple[dict[TopicPartition, int], dict[str, str]]:
    """Return the offsets of the last common batches that differ, and why topics cannot be compared."""
    ranges: dict[TopicPartition, range] = {}
    for name in names:
        theirs, ours = wanted.topics[name], present.topics[name]
        bounds = zip(theirs.starts, ours.starts, common_ends(theirs, ours) or (), strict=False)
        ranges |= {TopicPartition(name, at): range(max(starts), end) for at, (*starts, end) in enumerate(bounds)}
    ours_last, failures = last_committed(ClusterSource(target), ranges)
    probes = {each: range(mark.base_offset, mark.end) for each, mark in ours_last.items()}
    theirs_last, unread = last_batches(ClusterSource(source), probes)
    offsets = {
        each: mark.base_offset
        for each, mark in ours_last.items()
        if not is_same_batch(mark, theirs_last.get(each), wanted.topics[each.topic].settings.is_compacted)
    }
    return offsets, dict(failures + unread)


def reclaim(transfer: Transfer, plan: Plan, survey: Callable[[], Plan], wait_ms: int) -> Plan:
    """Take the steps that the plan's topics need, after the confirmations. Returns the next plan."""
    client = transfer.client
    for group, held, wanted in _resets(plan) if plan.request.reclaims else ():
        if group.name in plan.present.active_groups and group in plan.wanted.groups and wanted != held:
            raise CommandError(f"group {group.name} has members on the target, and cannot be reset; stop them first")
    transfer.confirm(plan, [each for each in plan.drifts if each.attribute == CLOSING])
    if names := plan.topics_that_are(Standing.OPEN, Standing.DIVERGED):
        ours, theirs = plan.present.topics, plan.wanted.topics
        successors = {it: (ours if theirs[it].topic_id == ZERO_UUID else theirs)[it].topic_id for it in names}
        with closing_topics(client, {it: ours[it].origin for it in names}, successors, plan.wanted.cluster_id, wait_ms):
            transfer.confirm(plan := survey())  # producers may have written until now
    for name in plan.topics_that_are(Standing.DIVERGED):
        if not plan.present.topics[name].origin.is_open:
            if not is_disposable(plan, name):
                _save_surplus(transfer, plan, name)
            try:
                if _is_unchanged(client, plan, name):
                    delete_copy(client, name)
            except CommandError as error:
                transfer.fail({name: str(error)})
    _reset_groups(transfer, plan)
    transfer.fail(
        change_origins(client, {name: _refilled(plan, name) for name in plan.topics_that_are(Standing.CLOSED)})
    )
    plan = survey()
    if left := plan.topics_that_are(*RECLAIMED):
        raise CommandError(f"topic {left[0]} has changed on the target meanwhile; run the command again")
    return plan


def _is_unchanged(client: ClusterClient, plan: Plan, name: str) -> bool:
    """Whether no other command has opened, marked or replaced a topic of the target since the plan."""
    ours, origin = plan.present.topics[name], read_origins(client, [name]).get(name, ORIGINAL)
    return type(origin) is type(ours.origin) and current_ids(client, [name]) == {name: ours.topic_id}


def _resets(plan: Plan) -> Iterator[tuple[Group, Positions, Positions]]:
    """Yield the groups of the topics that become copies, with their offsets before and after the reset."""
    for group, held in within(plan.present.groups, set(plan.topics_that_are(Standing.CLOSED, Standing.OPEN))).items():
        theirs, is_known = plan.wanted.groups.get(group, {}), not (group.is_share or plan.wanted.unread_groups)
        limits = {at: theirs.get(at, NO_OFFSET if is_known else own) for at, own in held.items()}
        yield group, held, {at: limits[at] if limits[at][0] < own[0] else own for at, own in held.items()}


def _reset_groups(transfer: Transfer, plan: Plan) -> None:
    """Take the groups back to the source's offsets. Those that a reader of the copy commits later then stay.

    A group that reads no other topics is created again, so that it counts as such a reader only once it has members
    again. If the command is killed in between, the next one brings the source's offsets.
    """
    others = within(plan.present.groups, set(plan.present.names).difference(plan.topics_that_are(*RECLAIMED)))
    for group, held, wanted in _resets(plan):
        is_renewed = group.name in plan.present.used_groups and not (group.is_share or group in others)
        if group.name in plan.present.active_groups or (wanted == held and not is_renewed):
            continue
        if not _is_unchanged(transfer.client, plan, min(held)[0]):
            return
        if transfer.bring_positions({group: wanted}):  # the next plan names the refusal
            continue
        if is_renewed and not delete_group(transfer.client, group.name):
            transfer.bring_positions({group: wanted})
        if lost := positions_text({at: own for at, own in held.items() if wanted[at] == NO_OFFSET}):
            transfer.audience.warn(f"group {group.name} loses its offsets on the target that the source lacks: {lost}")


def _refilled(plan: Plan, name: str) -> Filling:
    """The topic lacked nothing when the later of the two was opened."""
    theirs, ours, peer = plan.wanted.topics[name], plan.present.topics[name], plan.wanted.cluster_id
    related = (one.origin for one, other in ((theirs, ours), (ours, theirs)) if one.origin.topic_id == other.topic_id)
    complete_ms = max((each.opened.complete_ms for each in related if each.opened), default=0)
    history = merged([Ancestor(ours.topic_id, ours.written), *theirs.origin.history, *ours.origin.history])
    return Filling(theirs.topic_id, complete_ms=complete_ms, history=history, has_caught_up=True, peer=peer)


def _save_surplus(transfer: Transfer, plan: Plan, name: str) -> None:
    """Copy the committed records that only the target has to a topic of their own, and check them there."""
    client, ours = transfer.client, plan.present.topics[name]
    starts = tuple(map(max, ours.starts, common_ends(plan.wanted.topics[name], ours) or ours.starts))
    surplus = dict(zip(partitions_of(name, len(starts)), map(range, starts, ours.written), strict=True))
    if not any(last_committed(ClusterSource(client), surplus)):
        return
    saved = saved_name(name, ours.topic_id)
    state = replace(ours, starts=starts, ends=ours.written, origin=ORIGINAL, settings=_FOR_EVER)
    wanted = Inventory("", plan.present.taken_ms, {name: state}, [name], declared=plan.present.declared)
    request = Request(
        is_partial=True, names={name: saved}, replication_factor=min(ours.replicas, plan.present.capacity.machines)
    )
    saving = Transfer(client, None, request, transfer.audience, transfer.throttle)
    problem = saving.copy_whole(saving.plan(wanted, saving.read_target(wanted)), _Suffix(client, starts)).get(name)
    reader = ClusterSource(client)
    if problem or not all(has_all_records(reader, each, offsets, saved) for each, offsets in surplus.items()):
        reason = problem or "some are missing there"
        raise CommandError(f"topic {name} stays on the target, since its records cannot be saved in {saved}: {reason}")
    transfer.audience.warn(f"the target's records of topic {name} that the source lacks are saved in topic {saved}")
