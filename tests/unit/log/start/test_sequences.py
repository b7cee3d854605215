"""In no short sequence of events does a broker delete an undeleted record, or a leader serve a deleted one."""

import pytest

from odradek.log.partition._start import events, machine
from odradek.log.partition._start.machine import RULES, Step
from odradek.log.partition._start.value import Start, Stored
from tests.support.paths import ROOT
from tests.unit.log.start.replica import Broken
from tests.unit.log.start.sequences import Limit, explore, running, upgraded


@pytest.mark.parametrize(("beginnings", "disturbances"), [(running, 1), (upgraded, 0)])
def test_the_shortest_sequences_keep_the_invariants(beginnings, disturbances):
    assert explore(beginnings, disturbances) > 1_000


def test_every_event_has_a_rule():
    assert set(RULES) == set(events.Event.__args__)


@pytest.mark.parametrize("limit", Limit)
def test_the_manual_states_each_limit(limit):
    assert limit.value in " ".join((ROOT / "docs/concepts/replication.md").read_text().split())


def before(patch, kind, change):
    """Changes the events of one kind on their way to their rule."""
    rule = RULES[kind]
    patch.setitem(RULES, kind, lambda start, event: rule(start, change(start, event)))


def one_follower_confirms_an_inherited_start(patch):
    before(patch, events.FollowersFetched, lambda _, it: it._replace(starts=(max(it.starts),)))


def epochs_that_begin_in_any_segment_explain_missing_ones(patch):
    before(patch, events.Inherited, lambda _, it: it._replace(first_segment=range(it.first_segment.start, 99)))


def an_inherited_start_is_not_stored(patch):
    step = machine.step
    patch.setattr(
        machine, "step", lambda at, it: Step(step(at, it).start) if type(it) is events.Inherited else step(at, it)
    )


def files_that_are_lost_at_an_upgrade_are_inherited(patch):
    before(patch, events.Inherited, lambda _, it: it._replace(epochs_from=it.epochs_from or None))


def passed_records_count_as_deleted(patch):
    passes = machine._pass
    patch.setattr(machine, "_pass", lambda at, to: passes(at._replace(deleted_below=max(at.deleted_below, to)), to))


def returned_files_are_deleted(patch):
    patch.setattr(Start, "undeleted", lambda at, offsets: range(max(offsets.start, at.recorded), offsets.stop))


def hidden_records_are_not_set_aside(patch):
    patch.setattr(Start, "overtaken", lambda at, files, deleted: range(max(at.offset, deleted), files.stop))


def the_front_is_always_written_first(patch):
    patch.setattr(
        Stored, "towards", lambda it, wanted: wanted if it.front == wanted.front else it._replace(front=wanted.front)
    )


def a_start_beyond_the_end_is_discarded(patch):
    before(patch, events.Loaded, lambda _, it: it._replace(is_rewritten=it.stored.recorded > it.end))


def catches(fault, beginnings, disturbances, message):
    with pytest.MonkeyPatch.context() as patch:
        fault(patch)
        with pytest.raises(Broken, match=message):
            explore(beginnings, disturbances)


@pytest.mark.parametrize(
    ("fault", "beginnings", "disturbances", "message"),
    [
        # Commit 840f449b fixed these three.
        (one_follower_confirms_an_inherited_start, upgraded, 0, "undeleted records count as deleted"),
        (epochs_that_begin_in_any_segment_explain_missing_ones, upgraded, 0, "passes records"),
        (an_inherited_start_is_not_stored, upgraded, 0, "never stored"),
        # Commit 4b1adb47 fixed these two.
        (passed_records_count_as_deleted, running, 0, "undeleted records count as deleted"),
        (returned_files_are_deleted, running, 1, "are deleted with undeleted records"),
        (files_that_are_lost_at_an_upgrade_are_inherited, upgraded, 0, "undeleted records count as deleted"),
        (hidden_records_are_not_set_aside, running, 1, "are deleted with undeleted records"),
    ],
)
def test_a_fault_that_is_put_back_is_found(fault, beginnings, disturbances, message):
    catches(fault, beginnings, disturbances, message)
