"""Gives an Odradek cluster what an inventory has: plan, check, copy, compare, and only then open.

Topics are created and marked first. The ACLs and schemas come before the records, so that nobody reads those without
them. The positions come before the opening, so that nothing is left to do for an open topic.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from odradek.client.admin.origins import require_filling, update_copies
from odradek.cluster_file.edits import Drift, Edit, Site
from odradek.cluster_file.model import TopicSpec
from odradek.cluster_file.rollout import OvertakenError
from odradek.cluster_file.sections.topics import TopicCreation
from odradek.copying.copier.cluster_target import ClusterTarget
from odradek.copying.copier.marks import Opening, mark_empty, open_copies, opened_history
from odradek.copying.copier.rounds import Copier, CopyProgress
from odradek.copying.copier.sides import Source, SourceTopic
from odradek.copying.groups import FAILURES, Group, Positions, reason_of, set_positions
from odradek.copying.inventory.checks import check_cluster, check_registry, rollout_of
from odradek.copying.inventory.comparison import compare
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.plan import Findings, Plan, Request, Standing
from odradek.copying.inventory.reading import as_target, read_progress, with_definitions
from odradek.copying.inventory.topics import SAVING_CURE
from odradek.copying.markers import commit_write_markers
from odradek.copying.selection import Selection
from odradek.copying.subjects import Subjects, import_subjects, read_subjects
from odradek.copying.topics import create_copy
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.origin_tags import Filling, Opened
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.timer.clock import pause

_COMPARISONS, _LAG_MS = 8, 100
"""How often a result is compared, and how much longer the wait for the brokers' views gets each time."""


@dataclass(frozen=True)
class Audience:
    """Whom a transfer tells what it does. `warn` may get the same text many times."""

    warn: Callable[[str], None]
    note: Callable[[str], None]
    on_change: Callable[[Drift], None]
    on_progress: Callable[[CopyProgress], None]
    confirm: Callable[[list[Drift]], None]
    """Raises CommandError unless the user accepts these changes."""


class Transfer:
    """The target's side of a restore or a move. Its methods raise CommandError, ApiError, OSError and RegistryError.

    Raises CommandError at once if a broker cannot take a copy.
    """

    def __init__(
        self,
        client: ClusterClient,
        registry: RegistryAdmin | None,
        request: Request,
        audience: Audience,
        throttle: int = 0,
    ) -> None:
        require_filling(client)
        self.client, self.request, self.audience, self.throttle = client, request, audience, throttle
        self._registry = registry
        self._site = Site(client, adds_only=True)
        self.findings = Findings()
        self.recreated: set[str] = set()
        """The copies that have begun from nothing, and have not caught up yet."""
        self._specs: Mapping[str, TopicSpec] = {}
        self._accepted: set[Drift] = set()
        self._imported: Subjects | None = None
        self._held: Subjects | None = None
        """What the registry had at the last reading."""

    def read_target(self, wanted: Inventory, selection: Selection | None = None) -> Inventory:
        """Read the inventory of the target, with the selected topics or else with the wanted ones."""
        names = frozenset(map(self.request.name_of, wanted.topics))
        found = read_progress(self.client, selection or Selection(names))
        found = as_target(with_definitions(found, self.client, lambda _: None), self.client, names)
        if self._registry and wanted.subjects:
            self._held = read_subjects(self._registry, known=self._held)
        return replace(found, subjects=self._held)

    def plan(self, wanted: Inventory, present: Inventory) -> Plan:
        """Compare, and have the target check each change. What it refuses is not in the plan."""
        while True:
            plan = compare(wanted, present, self.request, self.findings)
            found = check_cluster(self._site, plan)
            if self._registry and plan.subjects and plan.subjects != self._imported and not found.failed:
                found.failed |= check_registry(self._registry, plan, plan.subjects)
            if not found.failed and found.left_out.keys() <= self.findings.left_out.keys():
                return plan
            self.fail(found.failed)
            self.findings.left_out |= found.left_out

    def fail(self, failures: Mapping[str, str]) -> None:
        """Give these topics nothing more."""
        self.findings.failed |= failures

    def confirm(self, plan: Plan, also: Iterable[Drift] = ()) -> None:
        """Name the differences that stay, and ask for the risky changes and these others unless they are accepted."""
        for note in plan.notes:
            self.audience.warn(note)
        asked = [each for each in (*also, *(it for it in plan.drifts if it.risk)) if each not in self._accepted]
        if asked := list(dict.fromkeys(asked)):
            self.audience.confirm(asked)
            self._accepted.update(asked)

    def prepare(self, plan: Plan) -> Plan:
        """Create and mark the topics, and bring their definitions. Returns the plan without those that have failed."""
        plan = self._create(plan)
        self._specs = plan.specs
        # What counts for a copy's tombstones is the time of what it is made from, and not today's.
        taken_ms, peer = plan.wanted.taken_ms, plan.wanted.cluster_id if self.request.is_move else ""
        sources, marks, unwritten = {}, {}, {}
        for name in plan.topics_that_are(Standing.MISSING, Standing.EMPTY, Standing.FILLING):
            theirs, here = plan.wanted.topics[name], self.request.name_of(name)
            if plan.standings[name] is not Standing.FILLING:
                sources[here] = name
                marks[here] = Filling(theirs.topic_id, complete_ms=taken_ms, history=theirs.origin.history, peer=peer)
            elif not (self.request.is_move or any(plan.present.topics[here].written)):
                unwritten[here] = theirs.topic_id
        update_copies(self.client, unwritten, lambda _, old: replace(old, complete_ms=taken_ms, checked_ends=()))
        if failures := mark_empty(self.client, marks):
            self.fail({sources[here]: reason for here, reason in failures.items()})
            plan = compare(plan.wanted, plan.present, self.request, self.findings)
        self._define(plan)
        return plan

    def copier(self, source: Source, names: Iterable[str]) -> Copier:
        """Return a copier to the target. The topics must have been prepared."""
        return Copier(
            source,
            ClusterTarget(self.client, self._create_again, self.request.names),
            self.client.clock,
            names,
            bytes_per_second=self.throttle,
            on_progress=self.audience.on_progress,
            warn=self.audience.warn,
            mark=self._mark if self.request.follows else None,
            cure=SAVING_CURE if self.request.is_move else None,
        )

    def bring_positions(self, positions: Mapping[Group, Positions]) -> list[str]:
        """Set positions. Returns what the target refuses, which later plans also know."""
        problems = []
        for group, changes in positions.items():
            try:
                set_positions(self.client, group, changes, is_reset=self.request.opens)
                self.findings.committed[group] = self.findings.committed.get(group, {}) | changes
            except FAILURES as error:
                problems.append(f"the target refuses the committed offsets of group {group.name}: {reason_of(error)}")
                self.findings.left_out["positions", group.name, ""] = problems[-1]
        return problems

    def bring_markers(self, plan: Plan) -> list[str]:
        """Commit the markers of Spark's writes in the admitted topics. Returns what the target refuses."""
        names = (plan.admitted - self.request.names.keys()) & plan.present.topics.keys()
        ids = {name: plan.present.topics[name].topic_id for name in names}
        return [f"cannot commit {each}" for each in commit_write_markers(self.client, plan.wanted.markers, ids)]

    def settle(self, wanted: Inventory) -> Plan:
        """After the records: bring the positions and all that is left, and return the last comparison."""
        for attempt in range(_COMPARISONS):
            plan = self.plan(wanted, self.read_target(wanted))
            self.confirm(plan)
            if not plan.differences or (attempt > 1 and not (plan.edits or plan.positions)):
                break
            self._define(plan)
            self.bring_positions(plan.positions)
            pause(self.client.clock, attempt * _LAG_MS)
        for problem in self.bring_markers(plan):
            plan.hold({each.topic for each in wanted.markers} & plan.admitted, problem)
        return plan

    def open(self, plan: Plan, *, may_lack: bool, is_early: bool) -> dict[str, str]:
        """Open the topics in which the last comparison has found no difference. Returns why the others are not open."""
        openings, sources, now_ms = {}, {}, self.client.clock.wall_ms()
        for name in sorted(plan.admitted - plan.differences.keys()):
            theirs, here = plan.wanted.topics[name], self.request.name_of(name)
            ours, sources[here] = plan.present.topics[here], name
            origin = Opened(
                theirs.topic_id,
                theirs.ends,
                complete_ms=min(now_ms, plan.wanted.taken_ms),
                may_lack=may_lack,
                new_starts=theirs.new_starts,
                earlier=opened_history(ours.origin, ours.topic_id, theirs.ends, theirs.origin.history),
                is_early=is_early,
            )
            openings[here] = Opening(origin, ours.written)
        failures = {sources[here]: reason for here, reason in open_copies(self.client, openings).items()}
        return plan.refused | plan.differences | failures

    def copy_whole(self, plan: Plan, source: Source) -> dict[str, str]:
        """Carry out the plan for a source that does not change, and open the topics. Returns why some are not open."""
        self.confirm(plan)
        plan = self.prepare(plan)
        if not plan.admitted:
            return plan.refused
        copier = self.copier(source, plan.admitted.difference(plan.topics_that_are(Standing.GAPPED)))
        has_gap = any(each.new_starts for each in plan.wanted.topics.values())
        copier.catch_up(closing=not has_gap)
        self.fail(plan.refused | copier.failures)
        if has_gap:  # one batch will stand for the last offsets and the gap
            ids = {self.request.name_of(name): topic.topic_id for name, topic in copier.topics.items()}
            ends, at = {self.request.name_of(it): copier.checked_ends(it) for it in copier.topics}, plan.wanted.taken_ms
            update_copies(self.client, ids, lambda name, old: replace(old, complete_ms=at, checked_ends=ends[name]))
        return self.open(self.settle(plan.wanted), may_lack=True, is_early=True)

    def _create(self, plan: Plan) -> Plan:
        """Create the missing topics. If a client has created one meanwhile, go on with a new plan, and return that."""
        for left in reversed(range(_COMPARISONS)):
            try:
                self._send([each for each in plan.edits if isinstance(each, TopicCreation)])
                break
            except OvertakenError:
                if not left:
                    raise
            self.confirm(plan := self.plan(plan.wanted, self.read_target(plan.wanted)))
        return plan

    def _define(self, plan: Plan) -> None:
        self._send([each for each in plan.edits if not isinstance(each, TopicCreation)])
        new_subjects = [each for each in plan.drifts if each.kind == "subject"]
        if self._registry and plan.subjects and (new_subjects or plan.subjects != self._imported):
            import_subjects(self._registry, plan.subjects)
            self._imported = plan.subjects
            for each in new_subjects:
                self.audience.on_change(each)

    def _send(self, edits: Sequence[Edit]) -> None:
        if edits:
            (rollout := rollout_of(self._site, edits)).carry_out(self.audience.on_change)
            for note in rollout.findings.notes:
                self.audience.warn(note)

    def _mark(self, topic: SourceTopic, lacks: bool) -> bool:
        return bool(update_copies(self.client, {topic.name: topic.topic_id}, lambda _, it: replace(it, may_lack=lacks)))

    def _create_again(self, topic: SourceTopic) -> None:
        spec = self._specs[topic.name]
        self.recreated.add(topic.name)
        name = self.request.name_of(topic.name)
        create_copy(self.client, name, len(topic.ends), spec.replication_factor or 1, spec.configs or {})
