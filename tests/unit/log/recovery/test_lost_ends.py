"""A recovery cuts a log at a gap in its unsynced end, and keeps each gap that may have another cause."""

import os
from dataclasses import replace

import pytest

from odradek.log.files.checkpoint import CLEANER_CHECKPOINT, RECOVERY_POINT_CHECKPOINT, OffsetCheckpoint
from odradek.log.files.seals import Seal, write_seal
from odradek.log.journal.layout import JOURNAL_FILE
from odradek.log.journal.link import LINK_FILE, read_link, write_link
from odradek.log.records.record import Record
from odradek.log.recovery.last_run import write_losses
from tests.simulation.power.machine import CONFIG, Machine
from tests.support.batches import build_batch
from tests.unit.log.harness import append, contents, syncs
from tests.unit.log.management.manager_harness import A0
from tests.unit.log.recovery.test_journal_replay import small_journal as small_journal
from tests.unit.log.recovery.test_journal_replay import write


def no_flush(*_):
    """The power fails before the background work that follows a roll."""


@pytest.fixture
def directory(tmp_path):
    """Offsets 0 and 1 are synced. Offset 2 is lost, while the next segment has kept offset 3."""
    machine = Machine(tmp_path)
    log = write(machine, A0, b"synced", b"journaled")
    size, log.env.schedule_in = log.size, no_flush
    for sequence, value in enumerate((b"lost", b"later")):
        append(log, value, producer_id=7, producer_epoch=0, base_sequence=sequence)
        log.roll()
    machine.kill()
    os.truncate(log.segments[0].path, size)
    return tmp_path / "a" / str(A0)


def start(root, config=CONFIG):
    machine = Machine(root, config)
    log = machine.manager.get_log(A0)
    found = [offset for offset, _ in contents(log)], log.losses.gap_offset
    machine.kill()
    return found


def test_the_log_ends_at_the_gap_and_takes_the_lost_batch_again(tmp_path, directory):
    log = Machine(tmp_path).manager.get_log(A0)
    assert (log.log_end_offset, log.losses.gap_offset, log.losses.is_shortened) == (2, None, False)
    assert [b"later" in each.read_bytes() for each in directory.glob("*.salvaged")] == [True]
    info = append(log, b"lost", producer_id=7, producer_epoch=0, base_sequence=0)
    assert (info.first_offset, info.duplicate) == (2, False)


CAUSES = {
    "no link": lambda at: (at / LINK_FILE).unlink(),
    "a damaged link": lambda at: (at / LINK_FILE).write_bytes(bytes(41)),
    "a link beyond it": lambda at: write_link(str(at), read_link(str(at))._replace(synced_offset=3)),
    "no journal": lambda at: (at.parent / JOURNAL_FILE).unlink(),
    "a flush": lambda at: OffsetCheckpoint(at.parent / RECOVERY_POINT_CHECKPOINT).write({A0: 3}),
    "a compaction": lambda at: OffsetCheckpoint(at.parent / CLEANER_CHECKPOINT).write({A0: 3}),
    "a seal": lambda at: write_seal(str(at), 0, Seal.of_loss(3)),
    "a known loss": lambda at: write_losses(str(at.parent), {A0}),
}


@pytest.mark.parametrize("cause", CAUSES)
def test_a_gap_that_may_have_another_cause_is_kept(tmp_path, directory, cause):
    CAUSES[cause](directory)
    for _ in range(2):
        machine = Machine(tmp_path)
        assert contents(machine.manager.get_log(A0), 3) == [(3, b"later")]
        machine.kill()


def test_a_log_that_commits_without_syncs_keeps_its_gap(tmp_path, directory):
    assert start(tmp_path, replace(CONFIG, syncs_by_default=False)) == ([0, 1, 3], 2)


def test_a_kept_gap_outlasts_its_cause_and_the_next_loss_of_power(tmp_path, directory, monkeypatch):
    write_losses(str(directory.parent), {A0})
    synced = syncs(monkeypatch)
    start(tmp_path)
    write_losses(str(directory.parent), set())
    assert (LINK_FILE in synced, start(tmp_path)) == (True, ([0, 1, 3], 2))


def test_offsets_that_no_segment_could_span_are_no_lost_end(tmp_path):
    machine = Machine(tmp_path)
    log = write(machine, A0, b"first")
    log.env.schedule_in = no_flush
    log.append_as_follower(build_batch([Record(1 << 32, 1_000, b"k", b"far")], base_offset=1 << 32))
    machine.kill()
    assert start(tmp_path)[0] == [0, 1 << 32]


def test_the_name_of_a_recoverys_link_is_synced_before_a_term_begins(tmp_path, directory, monkeypatch):
    (directory / LINK_FILE).unlink()
    machine, synced = Machine(tmp_path), syncs(monkeypatch)
    write(machine, A0, b"next")
    assert synced[-2:] == [str(A0), LINK_FILE]
