"""Keeps a target up to date for as long as it runs. It waits out an outage of either side.

The calling thread copies records. Another surveys the clusters, and brings the definitions and the positions, so that
neither holds the other up.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from odradek.client.admin.open_transactions import LASTING_MS
from odradek.client.admin.topics import current_ids
from odradek.client.errors import CommandError
from odradek.client.times import time_text
from odradek.cluster_file.export import ACLS, QUOTAS
from odradek.copying.groups import FAILURES
from odradek.copying.inventory.model import Inventory
from odradek.copying.inventory.plan import Plan, Standing
from odradek.copying.inventory.reading import read_progress
from odradek.copying.migration.moving import Migration, stalled
from odradek.copying.offsets import HIGH_WATERMARK, offsets_at
from odradek.copying.results import behind, holders
from odradek.copying.settings import TOMBSTONE_MS
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.origin_tags import Fate
from odradek.schemas.errors import RegistryError
from odradek.timer.clock import pause
from odradek.timer.worker import Worker

ROUND_MS, POSITIONS_MS, DEFINITIONS_MS = 250, 3_000, 30_000
"""The pauses between two rounds of records, two updates of the positions, and at most between two of the rest."""
_IDLE_AFTER_MS, _IDLE_FACTOR = 5_000, 3.5
"""After so long without a new record, the rounds are so much rarer. A record is still copied within a second."""
_PATIENCE_MS = 10_000
"""For how long a partition may be without a leader before its topic is left out of the rounds."""
_AGE_PRECISION_MS = 300_000
"""Each copy's age costs a write to ZooKeeper. It is also stored when the source fails, and when the command ends."""
_DIGITS = re.compile(r"\d+")
_RETRY_MS = 1_000
_OUTAGES = (*FAILURES, ProtocolError, RegistryError)
_SCHEMAS = TopicPartition("_schemas", 0)
RECORDS, POSITIONS, DEFINITIONS = "records", "positions", "definitions"
PART_NAMES = {RECORDS: "records", POSITIONS: "committed offsets", DEFINITIONS: "configs, ACLs, quotas and schemas"}
"""What messages call the parts. The metrics and the health check use the keys."""


@dataclass(frozen=True)
class Status:
    """What a switch would find now."""

    complete_ms: Mapping[str, int]
    """For `RECORDS`, `POSITIONS` and `DEFINITIONS`: the time as of which the target has them, if it has at all."""
    problems: Mapping[str, str]
    """Why those of the three fail that do."""
    lags: Mapping[str, int]
    """The offsets of each topic that the copy lacks."""
    failures: Mapping[str, str]
    """The topics that are not being copied, with the reasons."""
    afresh: Collection[str]
    """The topics whose copies have begun from nothing, and have not caught up yet."""
    lacks: Mapping[str, str]
    """See `Plan.lacks`."""
    stale: Collection[str] = ()
    """The failed topics that have been created again at the source."""


class _Copied(NamedTuple):
    """What a round has made durable."""

    positions: Mapping[TopicPartition, int] = {}
    ends: Mapping[TopicPartition, int] = {}
    failures: Mapping[str, str] = {}
    gone: Collection[str] = ()
    """The plan's topics that the source has deleted since. They have not failed."""


@dataclass
class Standby:
    """Follows the source, from a plan that has been taken up. `on_lag` is told of each change of the lags."""

    migration: Migration
    plan: Plan
    on_lag: Callable[[Mapping[str, int]], None]
    _copied: _Copied = field(default_factory=_Copied)
    _complete_ms: dict[str, int] = field(default_factory=dict)
    _problems: dict[str, str] = field(default_factory=dict)
    _lags: Mapping[str, int] = field(default_factory=dict)
    _shape: object = None
    """What the last survey has found of both sides' topics. A change calls for the next."""
    _surveyed_ms: int = 0
    _new: Collection[str] = ()
    """The topics that the last survey has found first. They get until the next one to catch up."""
    _waiting: Inventory | None = None
    """Positions whose results have not been copied yet."""

    @property
    def status(self) -> Status:
        """It may be read from any thread."""
        plan, copied = self.plan, self._copied
        failed = {name: copied.failures[name] for name in plan.admitted.intersection(copied.failures)}
        afresh = plan.admitted.difference(self._new) & self.migration.transfer.recreated.copy()
        stale = [name for name in plan.refused if plan.findings.fates.get(name) is Fate.RECREATED]
        ages, problems = self._complete_ms.copy(), self._problems.copy()
        return Status(ages, problems, self._lags, plan.refused | failed, afresh, plan.lacks, stale)

    def run(self) -> None:
        """Follow until every topic has been opened on the target, or until an exception such as KeyboardInterrupt."""
        migration, clock = self.migration, self.migration.source.clock
        self._adopt(self.plan)
        surveys = Worker("migrate-surveys", self._survey, clock)
        surveys.start()
        noted_ms, followed = clock.monotonic_ms(), self.plan
        busy_ms = noted_ms
        try:
            while (plan := self.plan).admitted or plan.refused or not plan.standings:
                before, was_failing = self._copied.positions, RECORDS in self._problems
                with self._attempt(RECORDS):
                    if plan is not followed:
                        self._change_over(followed, plan)
                        followed = plan
                    self._copy(plan)
                    if clock.monotonic_ms() - noted_ms >= DEFINITIONS_MS:
                        migration.note_progress(_AGE_PRECISION_MS)
                        noted_ms = clock.monotonic_ms()
                if RECORDS in self._problems:  # what was under way is unknown
                    migration.forget_copier()
                    if not was_failing:
                        with suppress(*_OUTAGES):
                            migration.note_progress()
                if self._copied.positions != before:
                    busy_ms = clock.monotonic_ms()
                factor = _IDLE_FACTOR if clock.monotonic_ms() - busy_ms >= _IDLE_AFTER_MS else 1
                pause(clock, _RETRY_MS if RECORDS in self._problems else round(factor * ROUND_MS))
        finally:
            surveys.stop()

    def _change_over(self, before: Plan, plan: Plan) -> None:
        """Retry the failed topics. A copier is replaced if what it remembers of a topic has changed.

        It forgets a copy that has been deleted, which it would otherwise take for complete until the next record.
        """
        old, new = before.present.topics, plan.present.topics
        anew = {it for it in plan.admitted if it not in new or old.get(it, new[it]).topic_id != new[it].topic_id}
        self.migration.transfer.recreated.update(anew)
        self.migration.copier.select(plan.admitted - anew)
        if _remembered(before).items() <= _remembered(plan).items():
            self.migration.copier.retry()
        else:
            self.migration.note_progress(_AGE_PRECISION_MS)
            self.migration.forget_copier()

    def _copy(self, plan: Plan) -> None:
        migration, began_ms = self.migration, self.migration.source.clock.wall_ms()
        migration.copy_records(plan.admitted)
        copier = migration.copier
        ids = current_ids(migration.source, copier.failures)  # it raises if an outage has failed them
        gone = {name for name, topic_id in ids.items() if topic_id != plan.wanted.topics[name].topic_id}
        failures = {name: reason for name, reason in copier.failures.items() if name not in gone}
        self._copied = _Copied(copier.positions, copier.ends, failures, gone)
        migration.transfer.recreated.difference_update(gone)
        if not stalled(plan, failures):  # a round without topics has not asked the source
            self._complete_ms[RECORDS] = began_ms if copier.topics else plan.wanted.taken_ms

    def _survey(self) -> int:
        migration, progress, self._new = self.migration, None, ()
        with self._attempt(DEFINITIONS):
            progress = migration.read_source(_PATIENCE_MS)
            self._show_lags(progress)
            self._bring_definitions(progress)
        if DEFINITIONS in self._problems:
            self._shape = None
        for name, reason in sorted(self.status.failures.items()) if self._is_settled() else ():
            migration.transfer.audience.warn(f"topic {name} is not moved: {reason}")
        if progress is not None:
            with self._attempt(POSITIONS):
                self._bring_positions(progress)
        return POSITIONS_MS

    def _is_settled(self) -> bool:
        """Whether the plan is recent. A topic also fails in a round because another command has just opened it."""
        return self._shape is not None and self.migration.source.clock.monotonic_ms() - self._surveyed_ms < POSITIONS_MS

    def _bring_definitions(self, progress: Inventory) -> None:
        migration, transfer, clock = self.migration, self.migration.transfer, self.migration.source.clock
        copies = read_progress(transfer.client, migration.selection, patience_ms=_PATIENCE_MS)
        schemas = offsets_at(migration.source, [_SCHEMAS] * (_SCHEMAS.topic in progress.names), HIGH_WATERMARK, 0).found
        failures = {name: _DIGITS.sub("", reason) for name, reason in self._copied.failures.items()}
        shape = _shape_of(progress), _shape_of(copies), schemas, failures
        if shape == self._shape and clock.monotonic_ms() - self._surveyed_ms < DEFINITIONS_MS:
            return
        transfer.findings.failed, transfer.findings.left_out = {}, {}
        self._adopt(migration.take_up(migration.survey(progress), 0))
        self._shape, self._surveyed_ms = shape, clock.monotonic_ms()

    def _adopt(self, plan: Plan) -> None:
        """Let the rounds follow a plan that has been carried out, and remember what it has seen at the source."""
        transfer, wanted = self.migration.transfer, plan.wanted
        seen, before = wanted.declared, transfer.findings.seen
        if before and (ACLS in wanted.unread_sections or not wanted.has_authorizer):
            seen = replace(seen, acls=before.acls)
        if before and QUOTAS in wanted.unread_sections:
            seen = replace(seen, quotas=before.quotas)
        transfer.findings.seen = seen
        alive = {*wanted.groups, *plan.present.groups}
        transfer.findings.committed = {it: own for it, own in transfer.findings.committed.items() if it in alive}
        known = {(name, it.topic_id) for name, it in self.plan.wanted.topics.items()}
        self._new = {name for name, it in wanted.topics.items() if (name, it.topic_id) not in known}
        transfer.recreated.update(plan.topics_that_are(Standing.MISSING, Standing.EMPTY))
        transfer.recreated.intersection_update(plan.admitted)
        for each in plan.lacks.values():
            if each not in self.plan.lacks.values():
                transfer.audience.warn(f"a switch would lack {each}")
        self.plan, self._complete_ms[DEFINITIONS] = plan, wanted.taken_ms

    def _bring_positions(self, progress: Inventory) -> None:
        """Bring the oldest positions that were read, once the copies have all that was written before."""
        migration, clock = self.migration, self.migration.source.clock
        waiting = self._waiting = self._waiting or progress
        deadline = clock.monotonic_ms() + POSITIONS_MS
        while (marks := self._uncopied(waiting)) and clock.monotonic_ms() < deadline:
            pause(clock, ROUND_MS // 5)
        if blocking := stalled(self.plan, self._copied.failures):
            self._waiting = None
            raise CommandError(f"the copy of topic {blocking[0]} has failed, and it may hold the groups' output")
        if marks:
            if clock.wall_ms() - waiting.taken_ms >= LASTING_MS:
                for sentence in holders(migration.source, marks):
                    migration.transfer.audience.warn(f"committed offsets are not copied yet, since {sentence}")
            # A log that has lost offsets would never reach them again.
            now = {each: topic.written[each.partition] for each, topic in progress.partitions()}
            self._waiting = None if any(now.get(each, 0) < mark for each, mark in marks.items()) else waiting
            return
        self._waiting = None
        plan, is_copied_afresh = self.plan, bool(migration.transfer.recreated)
        has_new = waiting.taken_ms > plan.wanted.taken_ms and waiting.topics.keys() - {*plan.standings, *plan.refused}
        if is_copied_afresh or has_new or plan.admitted & waiting.unread_topics.keys():
            return  # the copy of some topic may lack the groups' output
        if refusals := migration.bring_positions(migration.compare_positions(self.plan, waiting, self._copied.ends)):
            raise CommandError("; ".join(refusals))
        self._complete_ms[POSITIONS] = waiting.taken_ms

    def _uncopied(self, waiting: Inventory) -> dict[TopicPartition, int]:
        copied, names = self._copied.positions, self.plan.admitted.difference(self._copied.gone)
        return behind(waiting, {each: copied.get(each, -1) for each, _ in waiting.partitions(names)})

    def _show_lags(self, progress: Inventory) -> None:
        lags, self._lags = self._lags, self.migration.lags(progress, self.plan.admitted)
        if self._lags and self._lags != lags:
            self.on_lag(self._lags)

    @contextmanager
    def _attempt(self, what: str) -> Iterator[None]:
        """Turn a failure into a problem, and tell when one begins, changes and ends."""
        audience = self.migration.transfer.audience
        try:
            yield
        except _OUTAGES as error:
            if what not in self._problems or _DIGITS.sub("", self._problems[what]) != _DIGITS.sub("", str(error)):
                now = time_text(self.migration.source.clock.wall_ms())
                audience.warn(f"the {PART_NAMES[what]} are falling behind at {now}: {error}")
            self._problems[what] = str(error)
        else:
            if self._problems.pop(what, None) is not None:
                audience.note(f"The {PART_NAMES[what]} are being copied again.")


def _remembered(plan: Plan) -> dict[str, object]:
    topics = {name: plan.wanted.topics[name] for name in plan.admitted}
    return {
        name: (it.topic_id, it.settings.is_compacted, it.settings.in_effect.get(TOMBSTONE_MS))
        for name, it in topics.items()
    }


def _shape_of(inventory: Inventory) -> object:
    states = {
        name: (it.topic_id, len(it.ends), it.origin.is_filling, it.origin.is_closed)
        for name, it in inventory.topics.items()
    }
    return states, set(inventory.unread_topics), set(inventory.features)
