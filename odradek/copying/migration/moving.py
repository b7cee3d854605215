"""A migration: it surveys both clusters, copies in rounds while the applications run, and brings the positions.

All its state is in the target, so the same command goes on after any interruption, and one that follows the source
leaves the topics that another has opened.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from odradek.client.admin.origins import read_origins
from odradek.client.errors import CommandError
from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.marks import note_progress
from odradek.copying.groups import Group, Positions, read_positions, within
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.plan import Plan, Standing
from odradek.copying.inventory.positions import compare_positions
from odradek.copying.inventory.reading import as_source, read_progress, with_definitions, without_hidden_subjects
from odradek.copying.inventory.topics import open_copies_of
from odradek.copying.migration.allowances import with_allowances
from odradek.copying.migration.reclaiming import reclaim, unrelated
from odradek.copying.offsets import partitions_of
from odradek.copying.results import behind, copy_results, holders
from odradek.copying.selection import Selection
from odradek.copying.subjects import Subjects, read_subjects
from odradek.copying.topics import is_internal
from odradek.copying.transfer import Transfer
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.origin_tags import Filling
from odradek.schemas.registry.admin import RegistryAdmin

_LEFT_OUT = "topic {} is left out: the source has only an unopened copy, and the target has deleted the original"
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
        follows: bool = False,
    ) -> None:
        """Change nothing yet. `registry` is the source's. A migration that `follows` runs unattended."""
        self.source, self.selection, self.transfer = source, selection, transfer
        self._registry = registry
        self._knows_of_schemas = without_schemas or registry is not None
        self._follows = follows
        self.copier = transfer.copier(ClusterSource(source), ())
        self._cluster_id = ""
        self._subjects: Subjects | None = None
        self._groups: Collection[Group] = ()
        self._leftovers: set[str] = set()
        self._progress: dict[str, Filling] = {}
        """As of the last round that has ended."""

    def read_source(self, patience_ms: int | None = None, *, is_at_rest: bool = False) -> Inventory:
        """Read the source's positions and offsets; see `read_progress`."""
        found = read_progress(self.source, self.selection, self._groups, patience_ms=patience_ms, is_at_rest=is_at_rest)
        self._require_same_source(found.cluster_id)
        found = _without_copies(found, self._leftovers)
        self._groups = within(found.groups, found.topics).keys() | (self._groups if found.unread_groups else ())
        return found

    def _require_same_source(self, cluster_id: str) -> None:
        """An empty replacement at the source's address must not revoke the target's rights and quotas."""
        self._cluster_id = self._cluster_id or cluster_id
        if cluster_id != self._cluster_id:
            raise CommandError(f"the source is now the cluster {cluster_id}, and no longer {self._cluster_id}")

    def survey(self, progress: Inventory | None = None) -> Plan:
        """Read the rest of the source and all of the target, and return the checked plan."""
        source, transfer = self.source, self.transfer
        wanted = with_definitions(progress or self.read_source(), source, transfer.audience.warn)
        wanted = as_source(wanted, source, self.selection, has_registry=self._knows_of_schemas)
        if self._registry:
            self._subjects = read_subjects(self._registry, known=self._subjects)
        wanted = without_hidden_subjects(wanted, self._registry, self.selection, transfer.audience.warn)
        wanted = replace(wanted, subjects=self._subjects)
        self._require_same_source(source.metadata([]).cluster_id or "")  # the last answers may be a replacement's
        present = transfer.read_target(wanted, self.selection)
        self._leftovers |= _leftovers(wanted, present) - self.selection.named
        wanted = _without_copies(wanted, self._leftovers)
        if self._follows:  # once the target serves, its groups' rights and its quotas are no longer the source's
            transfer.findings.is_target_in_use = bool(open_copies_of(wanted, present))
        plan = transfer.plan(wanted := with_allowances(source, wanted, present, transfer.request), present)
        if failures := unrelated(source, transfer.client, plan) | (_given_up(plan) if self._follows else {}):
            transfer.fail(failures)
            plan = transfer.plan(wanted, present)
        plan.notes += _about_the_selection(plan, self.selection)
        left_out = self._leftovers.intersection(wanted.names) - wanted.topics.keys()
        plan.notes += [_LEFT_OUT.format(name) for name in sorted(left_out)]
        return plan

    def take_up(self, plan: Plan, wait_ms: int) -> Plan:
        """Have the plan confirmed, and make the admitted topics ready for records. Returns the plan that is left.

        `wait_ms` limits the wait for the transactions in a topic that is reclaimed.
        """
        if plan.topics_that_are(Standing.CLOSED, Standing.OPEN, Standing.DIVERGED):
            plan = reclaim(self.transfer, plan, self.survey, wait_ms)
        self.transfer.confirm(plan)
        return self.transfer.prepare(plan)

    def copy_records(self, names: Collection[str], *, closing: bool = False) -> None:
        """Copy the committed records that these topics have now."""
        copier, began_ms = self.copier, self.source.clock.wall_ms()
        copier.select(names)
        copier.catch_up(closing)
        self._progress = {
            name: Filling(topic.topic_id, complete_ms=began_ms, checked_ends=checked_ends)
            for name, topic in copier.topics.items()
            if (checked_ends := copier.checked_ends(name)) or topic.is_compacted
        }

    def forget_copier(self) -> None:
        """Go on from what the target has, and not from what the copier remembers."""
        self.copier, self._progress = self.transfer.copier(ClusterSource(self.source), ()), {}

    def note_progress(self) -> None:
        """Store what a later run cannot see in the copies.

        It then neither takes a compacted topic afresh without need, nor takes a deleted marker for a lost record.
        """
        stored, topics = read_origins(self.transfer.client, self._progress), self.copier.topics
        changed = {
            name: self._progress[name]
            for name, origin in stored.items()
            if name in topics
            and isinstance(origin, Filling)
            and (topics[name].is_compacted or origin.checked_ends != self._progress[name].checked_ends)
        }
        note_progress(self.transfer.client, changed)

    def compare_positions(self, plan: Plan, progress: Inventory, ends: Mapping[TopicPartition, int]) -> Plan:
        """Return what the target's groups lack of the positions in `progress`, up to the `ends` of the copies."""
        present = replace(read_progress(self.transfer.client, self.selection), features=plan.present.features)
        topics = {
            name: replace(topic, ends=tuple(ends[each] for each in partitions_of(name, len(topic.ends))))
            for name, topic in progress.topics.items()
            if (name, len(topic.ends) - 1) in ends and name in present.topics and present.topics[name].origin.is_filling
        }
        standings = dict.fromkeys(topics.keys() & plan.admitted, Standing.FILLING)
        found = Plan(replace(progress, topics=topics), present, plan.request, self.transfer.findings, standings)
        compare_positions(found)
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
        """Copy what the source had in the plan, with its positions. Returns why positions were not brought."""
        self.copy_records(plan.admitted)
        self.note_progress()
        copier, audience, wanted = self.copier, self.transfer.audience, plan.wanted
        if not (self.compare_positions(plan, wanted, copier.ends).positions or wanted.markers):
            for sentence in holders(self.source, behind(wanted, copier.positions)):
                audience.warn(sentence)
            return []
        held = copy_results(self.source, copier, wanted, wait_ms, audience.note)
        held += [f"topic {name} is behind" for name in stalled(plan, copier.failures)]
        if held:
            return [f"the groups keep their earlier positions, since {'; '.join(held)}"]
        return self.bring_positions(self.compare_positions(plan, wanted, copier.ends))

    def lags(self, progress: Inventory, names: Collection[str]) -> dict[str, int]:
        """Return by topic how many of the offsets in `progress` the copier has not read."""
        positions, lags = self.copier.positions, dict.fromkeys(progress.topics.keys() & names, 0)
        for each, topic in progress.partitions(lags):
            reached = max(positions.get(each, 0), topic.starts[each.partition])
            lags[each.topic] += max(0, topic.written[each.partition] - reached)
        return lags


def stalled(plan: Plan, failures: Collection[str]) -> list[str]:
    """Return the topics that have a copy which no longer follows them. They may have the results of any group."""
    failed = {*plan.refused, *plan.admitted.intersection(failures)}.intersection(plan.wanted.names)
    return sorted(
        name for name in failed if name in plan.present.topics and plan.present.topics[name].origin.is_filling
    )


def _leftovers(wanted: Inventory, present: Inventory) -> set[str]:
    """On the way back, return the source's unopened copies of topics that the target no longer has."""
    ids = {each.topic_id for each in present.topics.values()}
    if not any(each.origin.topic_id in ids for each in wanted.topics.values()):
        return set()
    return {name for name, each in wanted.topics.items() if each.origin.is_filling and name not in present.names}


def _without_copies(inventory: Inventory, names: Collection[str]) -> Inventory:
    topics = {name: it for name, it in inventory.topics.items() if not (name in names and it.origin.is_filling)}
    return replace(inventory, topics=topics)


def _given_up(plan: Plan) -> dict[str, str]:
    """Return the topics that the target lacks after a cutover. Nobody is there to say whether they should return."""
    has_moved = any(not each.is_early for each in open_copies_of(plan.wanted, plan.present))
    missing = plan.topics_that_are(Standing.MISSING, Standing.EMPTY)
    return {name: _TAKEN_OVER for name in missing if has_moved or plan.wanted.topics[name].origin.is_closed}


def _about_the_selection(plan: Plan, selection: Selection) -> list[str]:
    """Name the idle exclusions, the copies without a source, and the groups that will span both clusters."""
    wanted, present = plan.wanted, plan.present
    notes = [f"the source has no topic {each} to exclude" for each in selection.idle_exclusions(wanted.names)]
    notes += [
        f"the source no longer has topic {name}; `--finish --without-source --topic {name}` opens its copy"
        for name, topic in sorted(present.topics.items())
        if topic.origin.is_filling and name not in wanted.names and name not in plan.refused
    ]
    notes += [
        f"topic {name} is closed on the target, and the source has deleted it; delete it on the target too"
        for name, topic in sorted(present.topics.items())
        if topic.origin.is_closed and name not in wanted.names
    ]
    others = {name for name in wanted.names if name not in selection and not is_internal(name)}
    here, there = within(wanted.groups, plan.admitted), within(wanted.groups, others.difference(present.names))
    for group in sorted(here.keys() & there.keys()):
        moving, staying = (", ".join(sorted({name for name, _ in each[group]})) for each in (here, there))
        notes.append(f"group {group.name} will span both clusters: it reads {moving} and also {staying}")
    return notes
