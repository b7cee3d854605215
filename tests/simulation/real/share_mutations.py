"""Bugs planted in share partitions and in the share coordinator."""

from __future__ import annotations

from typing import Any

from odradek.broker.coordinators.share.log import ReplicatedStateLog
from odradek.broker.coordinators.share.persister import RecordState
from odradek.broker.coordinators.share.records import Update
from odradek.broker.coordinators.share.shard import Shard
from odradek.broker.share_partitions import log_source, partition, selection
from odradek.broker.share_partitions.dead_letters.writer import DeadLetterWriter
from odradek.broker.share_partitions.partition import SharePartition
from odradek.broker.share_partitions.record_states import TRANSITIONS, Event
from odradek.broker.share_partitions.window import Window
from odradek.network.protocol.errors import ErrorCode
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations, Patch

MUTATIONS = Mutations()
mutation = MUTATIONS.add
_MAX_INT = 2**31 - 1


@mutation(Invariant.SHARE_FINALITY, caught_by="all behind")
def accepts_are_confirmed_before_they_are_stored(patch: Patch) -> None:
    real = SharePartition.acknowledge

    def acknowledge(self: SharePartition, session: Any, acknowledgements: Any, on_done: Any) -> None:
        if any(each.type.name == "RELEASE" for each in acknowledgements):
            real(self, session, acknowledgements, on_done)
            return
        outcomes: list[Any] = []
        real(self, session, acknowledgements, outcomes.append)
        on_done(outcomes[0] if outcomes else None)

    patch.setattr(SharePartition, "acknowledge", acknowledge)


@mutation(Invariant.SHARE_FINALITY, caught_by="all behind")
def share_state_is_confirmed_before_it_is_replicated(patch: Patch) -> None:
    patch.setattr(ReplicatedStateLog, "await_replication", lambda self, offset, timeout_ms, done: done(ErrorCode.NONE))


@mutation(Invariant.SHARE_FENCING, caught_by="deposed leader")
def deposed_leaders_may_write_share_state(patch: Patch) -> None:
    real = Shard._entry_for_leader
    patch.setattr(Shard, "_entry_for_leader", lambda self, key, epoch, operation: real(self, key, _MAX_INT, operation))


@mutation(Invariant.SHARE_DELIVERY)
def share_state_in_use_is_pruned(patch: Patch) -> None:
    patch.setattr(Shard, "first_needed_offset", lambda self: self.end_offset)


@mutation(Invariant.SHARE_DRAIN)
def acquisition_locks_never_expire(patch: Patch) -> None:
    patch.setattr(SharePartition, "_expire", lambda self: None)


@mutation(Invariant.SHARE_EXCLUSION)
def acquired_records_are_delivered_again(patch: Patch) -> None:
    real = selection.acquirable

    def acquirable(runs: Any, stored: int) -> list[Any]:
        return [run for run in runs if real([run], stored) or run.state is RecordState.ACQUIRED]

    patch.setitem(TRANSITIONS, (RecordState.ACQUIRED, Event.ACQUIRE), RecordState.ACQUIRED)
    for module in (selection, partition):
        patch.setattr(module, "acquirable", acquirable)


@mutation(Invariant.SHARE_DELIVERY)
def the_start_offset_passes_released_records(patch: Patch) -> None:
    real = Window.advance

    def advance(self: Window) -> None:
        real(self)
        if self.runs and self.runs[0].state is RecordState.AVAILABLE and self.runs[0].delivery_count:
            self.drop_below(self.runs[0].last + 1)

    patch.setattr(Window, "advance", advance)


@mutation(Invariant.SHARE_DELIVERY_COUNT)
def the_delivery_limit_is_ignored(patch: Patch) -> None:
    patch.setattr(SharePartition, "_give_back", lambda self, run: self._change(run, Event.RELEASE))


@mutation(Invariant.SHARE_DELIVERY_COUNT)
def releases_are_not_stored(patch: Patch) -> None:
    real = Window.changed_after

    def changed_after(self: Window, change: int) -> list[Any]:
        return [each for each in real(self, change) if each.state != RecordState.AVAILABLE]

    patch.setattr(Window, "changed_after", changed_after)


@mutation(Invariant.SHARE_WINDOW)
def the_window_has_no_limit(patch: Patch) -> None:
    def select(window: Any, stored: int, settings: Any, max_records: int, end: int) -> Any:
        return selection.select(window, stored, settings._replace(max_record_locks=_MAX_INT), max_records, end)

    patch.setattr(partition, "select", select)


@mutation(Invariant.DEAD_LETTERS)
def dead_letters_are_not_written(patch: Patch) -> None:
    patch.setattr(DeadLetterWriter, "send", lambda self, letters, on_done: on_done(None))


@mutation(Invariant.ISOLATION)
def share_groups_get_aborted_records(patch: Patch) -> None:
    patch.setattr(log_source, "is_hidden", lambda waiting, ids, last, producer, is_control, _: is_control)


@mutation(Invariant.REPLAY)
def share_updates_are_not_replayed(patch: Patch) -> None:
    real = Shard._replay

    def replay(self: Shard, key: Any, value: Any, offset: int) -> None:
        if not isinstance(value, Update):
            real(self, key, value, offset)

    patch.setattr(Shard, "_replay", replay)
