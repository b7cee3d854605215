"""In no short sequence of events does a broker delete an undeleted record, or a leader serve a deleted one."""

import pytest

from odradek.log.partition.start import events, machine
from odradek.log.partition.start.machine import RULES, Step
from odradek.log.partition.start.value import Start, Stored
from tests.simulation.starts.replica import Broken
from tests.simulation.starts.sequences import (
    Limit,
    emptied,
    expired,
    explore,
    healthy,
    lagging,
    parked,
    purged,
    purged_again,
    started_over,
    upgraded,
)
from tests.support.paths import ROOT

COARSE, FINE = True, False


@pytest.mark.parametrize(("beginnings", "disturbances"), [(purged, 2), (parked, 2), (lagging, 1), (upgraded, 0)])
def test_short_sequences_keep_the_invariants(beginnings, disturbances):
    assert explore(beginnings, disturbances, is_coarse=True) > 100


@pytest.mark.parametrize(
    ("beginnings", "disturbances", "is_coarse"),
    [
        *((each, 3, COARSE) for each in (purged, parked, lagging)),
        *((each, 2, COARSE) for each in (emptied, expired, started_over)),
        (upgraded, 1, COARSE),
        (healthy, 2, FINE),
        *((each, 1, FINE) for each in (parked, lagging, purged_again)),
        (upgraded, 0, FINE),
    ],
)
def test_longer_sequences_keep_the_invariants(beginnings, disturbances, is_coarse):
    assert explore(beginnings, disturbances, is_coarse=is_coarse) > 1_000


def test_every_event_has_a_rule():
    assert set(RULES) == set(events.Event.__args__)


@pytest.mark.parametrize("limit", Limit)
def test_each_limit_is_needed_and_stated_in_the_manual(limit):
    searches = {
        Limit.UNSTORED: (purged, 1, FINE),
        Limit.UNTOLD: (expired, 2, COARSE),
        Limit.INHERITED: (upgraded, 0, COARSE),
        Limit.POWER_CUT: (purged, 1, FINE),
        Limit.STALE: (parked, 1, COARSE),
    }
    beginnings, disturbances, is_coarse = searches[limit]
    with pytest.raises(Broken, match="deleted records"):
        explore(beginnings, disturbances, set(Limit) - {limit}, is_coarse=is_coarse)
    pages = ("concepts/replication.md", "development/log-start.md")
    assert any(limit.value in " ".join((ROOT / "docs" / page).read_text().split()) for page in pages)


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

    def without_effects(start, event, epoch):
        done = step(start, event, epoch)
        return Step(done.start) if type(event) is events.Inherited else done

    patch.setattr(machine, "step", without_effects)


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


def a_start_beyond_the_end_deletes_up_to_that_end(patch):
    before(patch, events.Loaded, lambda _, it: it._replace(begins=it.end) if it.stored.recorded > it.end else it)


def a_start_without_an_epoch_is_never_compared(patch):
    before(patch, events.Following, lambda _, it: it._replace(unclean_epoch=-1))


@pytest.mark.parametrize(
    ("fault", "beginnings", "disturbances", "message"),
    [
        # Commit 840f449b fixed the first three, and 4b1adb47 the next two.
        (one_follower_confirms_an_inherited_start, upgraded, 0, "undeleted records count as deleted"),
        (epochs_that_begin_in_any_segment_explain_missing_ones, upgraded, 0, "passes records"),
        (an_inherited_start_is_not_stored, upgraded, 0, "never stored"),
        (passed_records_count_as_deleted, parked, 0, "undeleted records count as deleted"),
        (returned_files_are_deleted, parked, 1, "are deleted with undeleted records"),
        (files_that_are_lost_at_an_upgrade_are_inherited, upgraded, 0, "undeleted records count as deleted"),
        (hidden_records_are_not_set_aside, lagging, 1, "are deleted with undeleted records"),
        (the_front_is_always_written_first, emptied, 2, "undeleted records count as deleted"),
        (a_start_beyond_the_end_deletes_up_to_that_end, healthy, 1, "undeleted records count as deleted"),
        (a_start_without_an_epoch_is_never_compared, started_over, 1, "undeleted records count as deleted"),
    ],
)
def test_a_fault_that_is_put_back_is_found(monkeypatch, fault, beginnings, disturbances, message):
    fault(monkeypatch)
    with pytest.raises(Broken, match=message):
        explore(beginnings, disturbances, is_coarse=True)


def test_a_power_cut_shows_a_start_that_is_discarded(monkeypatch):
    before(monkeypatch, events.Loaded, lambda _, it: it._replace(is_rewritten=it.stored.recorded > it.end))
    with pytest.raises(Broken, match="deleted files look lost"):
        explore(purged_again, 1)
