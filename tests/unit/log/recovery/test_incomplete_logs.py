"""An only replica that lacks synced records is not opened until its files are back, or its records are given up."""

import errno
import os
import shutil
from dataclasses import replace

import pytest

from odradek.log.journal.layout import BLOCK, JOURNAL_FILE
from odradek.log.recovery.last_run import LOST_ENDS_FILE
from odradek.log.recovery.room import Room
from tests.simulation.power.machine import CONFIG, SETTINGS, Machine
from tests.unit.log.harness import append, contents
from tests.unit.log.management.manager_harness import A0, A1, new
from tests.unit.log.recovery.test_journal_replay import VALUES, Crashed, write
from tests.unit.log.recovery.test_journal_replay import small_journal as small_journal
from tests.unit.log.recovery.test_no_room import retried
from tests.unit.log.recovery.test_only_copy import tree


@pytest.fixture
def crashed(tmp_path):
    return Crashed(tmp_path)


def start(root, config=CONFIG, **settings):
    return Machine(root, config, replace(SETTINGS, **settings), has_only_replicas=True)


def stays_closed(root, **settings):
    """Through two starts, of which one ends with a kill. Another log works meanwhile."""
    for is_clean in (False, True):
        machine = start(root, **settings)
        assert (machine.manager.get_log(A0), machine.manager.loading.waiting(), machine.failed) == (None, set(), [])
        write(machine, A1, b"other", b"other")
        machine.manager.shutdown() if is_clean else machine.kill()


def is_whole(root):
    manager = start(root).manager
    assert [value for _, value in contents(manager.get_log(A0))] == VALUES
    assert manager.get_log(A1).log_end_offset == 4
    return not list(root.glob(f"*/{LOST_ENDS_FILE}"))


def give_up(manager):
    manager.loading.open_held(A0)
    manager.loading.skip_lost_end(log := manager.get_or_create_log(A0))
    manager.loading.forget_lost_ends([A0])
    return log


@pytest.mark.parametrize("has_journals", [True, False])
@pytest.mark.parametrize("lost", ["journal", "half a segment", "directory"])
def test_nothing_changes_until_the_files_are_back(crashed, lost, has_journals):
    path = {"journal": crashed.journal, "half a segment": crashed.segment, "directory": crashed.directory}[lost]
    kept = path.rename(crashed.root / "kept")
    if lost == "half a segment":
        path.write_bytes(crashed.whole[: crashed.synced // 2])
    before = tree(crashed.directory)
    stays_closed(crashed.root, has_journals=has_journals)
    assert tree(crashed.directory) == before
    kept.replace(path)
    assert is_whole(crashed.root)


@pytest.mark.parametrize("has_journals", [True, False])
def test_an_open_link_stays_if_the_journal_has_none_of_its_records(tmp_path, has_journals):
    machine = start(tmp_path)
    log = write(machine, A0, *VALUES)
    machine.manager.maintenance.empty_journal(log.parent_dir)
    machine.kill()
    (segment,) = tmp_path.glob("a/*/*.log")
    whole = segment.read_bytes()
    os.truncate(segment, len(whole) // 2)
    before = tree(segment.parent)
    stays_closed(tmp_path, has_journals=has_journals)
    assert tree(segment.parent) == before
    segment.write_bytes(whole)
    assert is_whole(tmp_path)


def test_segments_are_put_back_into_the_renamed_directory(crashed):
    kept = crashed.segment.rename(crashed.root / "kept")
    stays_closed(crashed.root)
    (spare,) = crashed.log_dir.glob("*-stray")
    spare.rename(crashed.directory)
    kept.rename(crashed.segment)
    assert is_whole(crashed.root)


def test_the_journal_shows_that_a_directory_without_any_file_had_records(crashed):
    for path in crashed.directory.iterdir():
        path.unlink()
    stays_closed(crashed.root)
    assert give_up(start(crashed.root).manager).log_end_offset == len(VALUES)


def test_a_journal_without_a_head_counts_as_missing(crashed):
    for position in (20, BLOCK + 20):
        crashed.flip(position)
    stays_closed(crashed.root)


def test_a_directory_that_has_a_journal_takes_another_under_the_name_of_a_salvaged_one(crashed):
    crashed.directory.rename(crashed.root / "b" / str(A0))
    kept = crashed.journal.rename(crashed.root / "kept")
    stays_closed(crashed.root)
    kept.rename(crashed.root / "b" / "journal-7.salvaged")
    assert is_whole(crashed.root)


def test_damage_holds_no_log(crashed):
    crashed.segment.write_bytes(crashed.whole[:-1] + b"?")
    assert start(crashed.root).manager.get_log(A0).log_end_offset == len(VALUES)


def test_a_power_cut_while_unsynced_records_are_being_deleted_holds_no_log(tmp_path):
    machine = start(tmp_path, config := replace(CONFIG, syncs_by_default=False))
    log = new(machine.manager, A0)
    for value in VALUES:
        append(log, value)
    log.offsets.update_high_watermark(log.log_end_offset)
    log.offsets.maybe_increment_log_start_offset(3, "a test")
    machine.manager.maintenance.checkpoint_recovery_points()
    machine.kill()
    os.truncate(log.active_segment.path, 0)
    assert start(tmp_path, config).manager.get_log(A0) is not None


def no_room(*_):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def test_a_full_disk_does_not_hide_that_records_are_missing(crashed, monkeypatch):
    os.truncate(crashed.segment, 10)
    monkeypatch.setattr(Room, "require", no_room)
    manager = start(crashed.root).manager
    assert (list(manager.incomplete.held), manager.loading.waiting()) == ([A0], set())


def test_a_log_that_is_shortened_while_it_waits_for_room_is_opened_only_once(crashed):
    start(crashed.root).kill()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Room, "require", no_room)
        manager = start(crashed.root).manager
    os.truncate(crashed.segment, 10)
    assert retried(manager, crashed.log_dir) == []
    log = give_up(manager)
    assert (retried(manager, crashed.log_dir), manager.get_log(A0), manager.offline_log_dirs) == ([], log, [])


def test_a_log_with_other_replicas_is_opened_with_a_known_loss(crashed):
    os.truncate(crashed.segment, 10)
    assert Machine(crashed.root).manager.get_log(A0).losses.is_shortened


@pytest.mark.parametrize("lost", ["half a segment", "directory"])
def test_giving_up_continues_after_the_lost_offsets(crashed, lost):
    shutil.rmtree(crashed.directory) if lost == "directory" else os.truncate(crashed.segment, 10)
    stays_closed(crashed.root)
    machine = start(crashed.root)
    append(give_up(machine.manager), b"new")
    machine.kill()
    assert contents(start(crashed.root).manager.get_log(A0)) == [(len(VALUES), b"new")]


def test_giving_up_without_the_journal_goes_by_the_high_watermark_and_begins_a_journal(crashed):
    crashed.journal.unlink()
    (crashed.log_dir / "replication-offset-checkpoint").write_text("0\n1\na 0 3\n")
    manager = start(crashed.root).manager
    assert not (crashed.log_dir / JOURNAL_FILE).exists()
    assert (give_up(manager).log_end_offset, str(crashed.log_dir) in manager.env.journals) == (3, True)


def test_giving_up_aborts_a_transaction_whose_marker_may_be_lost(tmp_path):
    machine = start(tmp_path)
    log = write(machine, A0)
    log.producers.config.transaction_verification_enable = False
    append(log, b"open", producer_id=7, producer_epoch=0, base_sequence=0, transactional=True)
    size = log.size
    write(machine, A0, *VALUES)
    machine.manager.shutdown()
    os.truncate(log.active_segment.path, size)
    log = give_up(start(tmp_path).manager)
    log.offsets.update_high_watermark(log.log_end_offset)
    assert (
        log.last_stable_offset,
        [each.producer_id for each in log.local.collect_aborted(0, 5, log.segments[0])],
    ) == (5, [7])
