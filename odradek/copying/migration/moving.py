"""A migration: it surveys both clusters, copies in rounds while the applications run, and brings the positions.

All its state is in the target, so the same command goes on after any interruption, and one that follows the source
leaves the topics that another has opened.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Mapping
from dataclasses import replace

from odradek.client.admin.origins import read_origins, update_copies
from odradek.client.admin.special_topics import is_saved
from odradek.client.admin.topics import current_ids
from odradek.client.errors import CommandError
from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.marks import change_origins, merged
from odradek.copying.groups import Group, Positions, read_positions, within
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.plan import Plan, Standing
from odradek.copying.inventory.positions import compare_positions
from odradek.copying.inventory.reading import as_source, read_progress, with_definitions, without_hidden_subjects
from odradek.copying.inventory.topics import is_stale, open_copies_of
from odradek.copying.migration.allowances import with_allowances
from odradek.copying.migration.quiet import groups_with_members
from odradek.copying.migration.reclaiming import RECLAIMED, reclaim, unrelated, with_discontinued
from odradek.copying.offsets import partitions_of
from odradek.copying.results import behind, copy_results, holders
from odradek.copying.selection import Selection, unmatched
from odradek.copying.subjects import Subjects, read_subjects
from odradek.copying.topics import is_internal
from odradek.copying.transfer import Transfer
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.origin_tags import Ancestor, Closed, Fate, Filling
from odradek.schemas.registry.admin import RegistryAdmin

_LEFT_OUT = "topic {} is left out: the source has only an unopened copy of it, which moves only if --topic names it"
_DELETED = (
    "the source no longer has topic {0}. Its copy stays on the target, and refuses producers until you delete it, or "
    "open it with `odradek migrate --finish --without-source --topic {0}`"
)
_UNKNOWN = "topic {} refuses producers on the target, and its origin names no cluster; this source has no such topic"
_TOMBSTONES = "tombstones that the source has cleaned, unless `odradek migrate --once --topic {}` recopies those topics"
_HAS_MEMBERS = "group {} has members at the source, which keeps all topics from opening without --allow-risky"
_TAKEN_OVER = (
    "the target has taken over and lacks it; if it was not deleted on purpose, copy it with --topic and --once"
)


class Migration:
    """The move of some topics. Its methods raise CommandError, ApiError, OSError and RegistryError.

    One thread may use the copier, through `copy_records` and `note_progress`, while another calls the other methods.
    """

    def __init__(
        self,
        source: ClusterClient,
        registry: RegistryAdmin | None,
        selection: Selection,
        transfer: Transfer,
        *,
        without_schemas: bool = False,
    ) -> None:
        """Change nothing yet. `registry` is the source's."""
        self.source, self.selection, self.transfer = source, selection, transfer
        self._registry = registry
        self._knows_of_schemas = without_schemas or registry is not None
        self.copier = transfer.copier(ClusterSource(source), ())
        self._copying = threading.Lock()
        """Held during a round, so that no copy is judged and replaced while records are on their way to it."""
        self._cluster_id = ""
        self._subjects: Subjects | None = None
        self._groups: Collection[Group] = ()
        self._left_out: dict[str, Fate] = {}
        """The source's unopened copies that are not moved, with the fates of their origins."""
        self._rounds: dict[str, tuple[bytes, int]] = {}
        """The id of each topic, and the beginning of the last round that has ended for it."""

    def read_source(self, patience_ms: int | None = None, *, is_at_rest: bool = False) -> Inventory:
        """Read the source's positions and offsets; see `read_progress`."""
        found = read_progress(self.source, self.selection, self._groups, patience_ms=patience_ms, is_at_rest=is_at_rest)
        self._require_same_source(found.cluster_id)
        self._left_out = self._foreign_copies(found)
        topics = {name: it for name, it in found.topics.items() if name not in self._left_out}
        found = self._without_deleted(replace(found, topics=topics))
        self._groups = within(found.groups, found.topics).keys() | (self._groups if found.unread_groups else ())
        return found

    def _foreign_copies(self, found: Inventory) -> dict[str, Fate]:
        """Return the source's unopened copies that are not named, with the fates of their origins.

        Those of the target's topics are not among them, since they show a wrong direction or an unfinished switch. Nor
        are those of a mere standby of other clusters, which has nothing else to move, unless their origins are gone.
        """
        origins = {name: it.origin for name, it in found.topics.items() if not is_saved(name) or it.origin.is_filling}
        copies = {name: it for name, it in origins.items() if it.is_filling and name not in self.selection.named}
        ids = current_ids(self.transfer.client, copies)
        foreign = {name for name, topic_id in ids.items() if topic_id != copies[name].topic_id}
        live = {name for name, it in copies.items() if it.known_fate is Fate.EXISTS}
        kept = live if foreign == {*origins, *found.unread_topics} else live - foreign
        return {name: it.known_fate for name, it in copies.items() if name not in kept}

    def _without_deleted(self, found: Inventory) -> Inventory:
        """Leave out the topics that could not be read because they have just been deleted."""
        ids = current_ids(self.source, found.unread_topics.keys() & set(found.names) - self.selection.named)
        gone = {name for name, each in ids.items() if each is None}
        unread = {name: reason for name, reason in found.unread_topics.items() if name not in gone}
        return replace(found, names=set(found.names) - gone, unread_topics=unread)

    def _fates(self, present: Inventory) -> dict[str, Fate]:
        """Ask the source after the target was read, so that the copy of a very new topic is not taken for an orphan."""
        unopened = {name: it.origin for name, it in present.topics.items() if not it.origin.is_open}
        origins = {name: it for name, it in unopened.items() if it.peer in ("", self._cluster_id)}
        fates = {name: it.known_fate for name, it in origins.items() if it.is_filling}  # a topic may be hidden
        for name, topic_id in current_ids(self.source, origins).items():
            if topic_id is None:
                fates[name] = Fate.DELETED
            elif origins[name].is_filling:
                is_same = topic_id == origins[name].topic_id
                fates[name] = self._left_out.get(name, Fate.EXISTS) if is_same else Fate.RECREATED
        return fates

    def note_fates(self, plan: Plan) -> None:
        """Store the fates, for failovers and backups. A closed topic becomes the copy of its deleted successor."""
        changes = {}
        for name, fate in plan.findings.fates.items():
            origin = (ours := plan.present.topics[name]).origin
            if isinstance(origin, Closed) and origin.peer:
                history = merged([Ancestor(ours.topic_id, ours.written), *origin.history])
                changes[name] = Filling(origin.successor, history=history, fate=fate, peer=origin.peer)
            elif isinstance(origin, Filling) and origin.fate is not fate and (origin.peer or fate is not Fate.DELETED):
                changes[name] = replace(origin, fate=fate)
        change_origins(self.transfer.client, changes)

    def _require_same_source(self, cluster_id: str) -> None:
        """An empty replacement at the source's address must not revoke the target's rights and quotas."""
        self._cluster_id = self._cluster_id or cluster_id
        if cluster_id != self._cluster_id:
            raise CommandError(f"the source is now the cluster {cluster_id}, and no longer {self._cluster_id}")

    def survey(self, progress: Inventory | None = None) -> Plan:
        """Read the rest of the source and all of the target, and return the checked plan."""
        source, transfer = self.source, self.transfer
        wanted = self._without_deleted(with_definitions(progress or self.read_source(), source, transfer.audience.warn))
        wanted = as_source(wanted, source, self.selection, has_registry=self._knows_of_schemas)
        if self._registry:
            self._subjects = read_subjects(self._registry, known=self._subjects)
        wanted = without_hidden_subjects(wanted, self._registry, self.selection, transfer.audience.warn)
        wanted = replace(wanted, subjects=self._subjects)
        present = with_discontinued(source, transfer, wanted, transfer.read_target(wanted, self.selection))
        fates = self._fates(present)
        self._require_same_source(source.metadata([]).cluster_id or "")  # the last answers may be a replacement's
        transfer.findings.fates = fates
        deleted = sorted(name for name, fate in fates.items() if fate is Fate.DELETED)
        if transfer.request.follows:  # once the target serves, its rights and quotas are no longer the source's
            transfer.findings.is_target_in_use = bool(open_copies_of(wanted, present))
            failed = unmatched(wanted.unread_topics, deleted)  # an entry of --topic that has a copy is no mistake
            wanted = replace(wanted, unread_topics={name: wanted.unread_topics[name] for name in failed})
        plan = transfer.plan(wanted := with_allowances(source, wanted, present, transfer.request), present)
        if failures := unrelated(source, transfer.client, plan) | (_given_up(plan) if plan.request.follows else {}):
            transfer.fail(failures)
            plan = transfer.plan(wanted, present)
        plan.notes += _about_the_selection(plan, self.selection)
        plan.notes += map(_LEFT_OUT.format, sorted(self._left_out))
        plan.notes += [(_DELETED if present.topics[name].origin.peer else _UNKNOWN).format(name) for name in deleted]
        if lacking := [it for it in plan.topics_that_are(Standing.FILLING) if present.topics[it].may_lack]:
            plan.lacks["tombstones"] = _TOMBSTONES.format(",".join(lacking))
        if plan.request.opens and not (progress or plan.request.allow_risky):
            plan.notes += map(_HAS_MEMBERS.format, groups_with_members(source, wanted, plan.admitted))
        return plan

    def take_up(self, plan: Plan, wait_ms: int) -> Plan:
        """Have the plan confirmed, and make the admitted topics ready for records. Returns the plan that is left.

        `wait_ms` limits the wait for the transactions in a topic that is reclaimed.
        """
        self.note_fates(plan)
        if plan.topics_that_are(*RECLAIMED):
            with self._copying:
                plan = reclaim(self.transfer, plan, self.survey, wait_ms)
        self.transfer.confirm(plan)
        return self.transfer.prepare(plan)

    def copy_records(self, names: Collection[str], *, closing: bool = False) -> None:
        """Copy the committed records that these topics have now."""
        copier, began_ms = self.copier, self.source.clock.wall_ms()
        copier.select(names)
        with self._copying:
            copier.catch_up(closing)
        self._rounds = {name: it for name, it in self._rounds.items() if name in names}
        self._rounds |= {name: (it.topic_id, began_ms) for name, it in copier.topics.items()}
        self.transfer.recreated.difference_update(copier.topics)

    def forget_copier(self) -> None:
        """Go on from what the target has, and not from what the copier remembers."""
        self.copier = self.transfer.copier(ClusterSource(self.source), ())

    def note_progress(self, precision_ms: int = 0) -> None:
        """Store what a later command cannot see in the copies. Their age is stored only with this precision.

        It then neither takes a compacted topic afresh without need, nor takes a deleted marker for a lost record. For
        that, the age is also kept within a hundredth of the tombstones' lifetime.
        """

        def noted(name: str, old: Filling) -> Filling:
            topic, began_ms = self.copier.topics.get(name), self._rounds[name][1]
            ends = self.copier.checked_ends(name) if topic else old.checked_ends
            new = replace(old, checked_ends=ends, has_caught_up=True, peer=self._cluster_id)
            limit_ms = precision_ms if topic is None or topic.tombstone_ms is None else topic.tombstone_ms // 100
            is_due = new != old or began_ms - old.complete_ms >= min(precision_ms, limit_ms)
            return replace(new, complete_ms=began_ms) if is_due else old

        ids = {name: topic_id for name, (topic_id, _) in self._rounds.items() if name not in self.transfer.recreated}
        update_copies(self.transfer.client, ids, noted)

    def compare_positions(self, plan: Plan, progress: Inventory, ends: Mapping[TopicPartition, int]) -> Plan:
        """Return what the target's groups lack of the positions in `progress`, up to the `ends` of the copies."""
        present = replace(read_progress(self.transfer.client, self.selection), features=plan.present.features)
        topics = {
            name: replace(topic, ends=tuple(ends[each] for each in partitions_of(name, len(topic.ends))))
            for name, topic in progress.topics.items()
            if (name, len(topic.ends) - 1) in ends and name in present.topics and present.topics[name].origin.is_filling
        }
        ours = present.topics
        stale = {name for name, it in progress.topics.items() if name in ours and is_stale(it, ours[name])}
        standings = dict.fromkeys(topics.keys() & plan.admitted - stale, Standing.FILLING)
        found = Plan(replace(progress, topics=topics), present, plan.request, self.transfer.findings, standings)
        compare_positions(found)
        for group, own in sorted((within(present.groups, stale) | within(progress.groups, stale)).items()):
            found.positions.pop(group, None)
            found.notes.append(f"group {group.name} keeps its offsets on the target while topic {min(own)[0]} is stale")
        return found

    def bring_positions(self, plan: Plan) -> list[str]:
        """Carry out a result of `compare_positions`, whose results are copied. Returns what the target refuses."""
        for note in plan.notes:
            self.transfer.audience.warn(note)
        return self.transfer.bring_positions(self._still_current(plan)) + self.transfer.bring_markers(plan)

    def _still_current(self, plan: Plan) -> dict[Group, Positions]:
        """Leave out the positions that could undo those of a `--finish`, if the source has others by now."""
        names = {name for changes in plan.positions.values() for name, _ in changes}
        closed = {name for name, origin in read_origins(self.source, names).items() if origin.is_closed}
        kept = {}
        for group, changes in plan.positions.items():
            held = plan.present.groups.get(group, {})
            doubtful = {at for at, new in changes.items() if at[0] in closed or held.get(at, new)[0] > new[0]}
            current = read_positions(self.source, [group], {})[0].get(group, {}) if doubtful else {}
            outdated = {at for at in doubtful if current.get(at) != plan.wanted.groups.get(group, {}).get(at)}
            if left := {at: new for at, new in changes.items() if at not in outdated}:
                kept[group] = left
        return kept

    def copy_once(self, plan: Plan, wait_ms: int) -> list[str]:
        """Copy what the source had in the plan, with its committed offsets. Returns why those were not copied."""
        self.copy_records(plan.admitted)
        self.note_progress()
        copier, audience, wanted = self.copier, self.transfer.audience, plan.wanted
        refused = [reason for (kind, *_), reason in self.transfer.findings.left_out.items() if kind == "positions"]
        if not ((first := self.compare_positions(plan, wanted, copier.ends)).positions or wanted.markers):
            for sentence in first.notes + holders(self.source, behind(wanted, copier.positions)):
                audience.warn(sentence)
            return refused
        held = copy_results(self.source, copier, wanted, wait_ms, audience.note)
        held += [f"topic {name} is behind" for name in stalled(plan, copier.failures)]
        if held:
            return [f"the groups keep their earlier committed offsets, since {'; '.join(held)}"]
        return refused + self.bring_positions(self.compare_positions(plan, wanted, copier.ends))

    def lags(self, progress: Inventory, names: Collection[str]) -> dict[str, int]:
        """Return by topic how many of the offsets in `progress` the copier has not read."""
        positions, lags = self.copier.positions, dict.fromkeys(progress.topics.keys() & names, 0)
        for each, topic in progress.partitions(lags):
            reached = max(positions.get(each, 0), topic.starts[each.partition])
            lags[each.topic] += max(0, topic.written[each.partition] - reached)
        return lags


def stalled(plan: Plan, failures: Collection[str]) -> list[str]:
    """Return the topics whose copies fail to follow them. They may have the output of any group.

    A stale copy does not count: its topic is gone, and it holds back only the groups that have offsets in it.
    """
    failed = {*plan.refused, *plan.admitted.intersection(failures)}.intersection(plan.wanted.names)
    return sorted(name for name in failed if plan.findings.fates.get(name) is Fate.EXISTS)


def _given_up(plan: Plan) -> dict[str, str]:
    """Return the topics that the target lacks after a cutover. Nobody is there to say whether they should return."""
    has_moved = any(not each.is_early for each in open_copies_of(plan.wanted, plan.present))
    missing = plan.topics_that_are(Standing.MISSING, Standing.EMPTY)
    return {name: _TAKEN_OVER for name in missing if has_moved or plan.wanted.topics[name].origin.is_closed}


def _about_the_selection(plan: Plan, selection: Selection) -> list[str]:
    """Name the idle exclusions, and the groups that will span both clusters."""
    wanted, present = plan.wanted, plan.present
    notes = [f"the source has no topic {each} to exclude" for each in selection.idle_exclusions(wanted.names)]
    others = {name for name in wanted.names if name not in selection and not is_internal(name)}
    here, there = within(wanted.groups, plan.admitted), within(wanted.groups, others.difference(present.names))
    for group in sorted(here.keys() & there.keys()):
        moving, staying = (", ".join(sorted({name for name, _ in each[group]})) for each in (here, there))
        notes.append(f"group {group.name} will span both clusters: it reads {moving} and also {staying}")
    return notes
