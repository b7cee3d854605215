"""A replay brings back what a loss of power has taken from the segments, and does no harm."""

import errno
import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from odradek.cli.log.command import command
from odradek.log.journal import opening
from odradek.log.journal.layout import BLOCK, HEADS_BYTES, JOURNAL_FILE, read_journal
from odradek.log.journal.link import LINK_FILE
from odradek.log.management.maintenance import EMPTYING_MS
from odradek.log.recovery import unsynced
from odradek.log.recovery.last_run import read_losses
from odradek.log.tools.unreplayed import find_unreplayed
from tests.simulation.power.machine import CONFIG, SETTINGS, Machine, work_off
from tests.unit.log.harness import append, batch, contents, syncs
from tests.unit.log.management.manager_harness import A0, A1, new
from tests.unit.log.management.test_read_errors import disk as disk

VALUES = [b"first", b"second", b"third", b"fourth"]
SEGMENT = f"{0:020}.log"
JOURNAL_SIZE = opening.journal_size


@pytest.fixture(autouse=True)
def small_journal(monkeypatch):
    monkeypatch.setattr(opening, "journal_size", lambda _: HEADS_BYTES + 16 * BLOCK)


def write(machine, tp, *values):
    machine.manager.moves.prefer(tp, machine.manager.log_dirs[0])
    log = new(machine.manager, tp)
    for value in values:
        append(log, value)
        machine.sync([log])
        assert log.local.synced.message_offset == log.log_end_offset
    return log


class Crashed:
    """A machine whose log has synced the first value itself. Only the journal has the others."""

    def __init__(self, root, config=CONFIG):
        self.root, self.config, self.log_dir = root, config, root / "a"
        self.directory, self.journal = self.log_dir / str(A0), self.log_dir / JOURNAL_FILE
        self.segment = self.directory / SEGMENT
        machine = Machine(root, config)
        self.synced = write(machine, A0, VALUES[0]).size
        self.size = write(machine, A0, *VALUES[1:]).size
        machine.kill()
        self.whole = self.segment.read_bytes()
        os.truncate(self.segment, self.synced)

    def start(self, **settings):
        """The values that a start finds."""
        machine = Machine(self.root, self.config, replace(SETTINGS, **settings))
        log = machine.manager.get_log(A0)
        found = None if log is None else [value for _, value in contents(log)]
        machine.kill()
        assert not machine.failed
        return found

    def flip(self, position):
        data = bytearray(self.journal.read_bytes())
        data[position] ^= 1
        self.journal.write_bytes(data)

    @property
    def alarms(self):
        """Whether the journal has been kept, and whether the log has a known loss."""
        return (self.log_dir / "journal-0.salvaged").exists(), A0 in read_losses(str(self.log_dir))


@pytest.fixture
def crashed(tmp_path):
    return Crashed(tmp_path)


@pytest.mark.parametrize("left", ["nothing", "half a batch", "zeros", "a hole", "garbage", "all"])
def test_the_journal_restores_the_end_of_a_segment(crashed, left):
    lost = crashed.whole[crashed.synced :]
    ends = {"nothing": b"", "half a batch": lost[:40], "zeros": bytes(2000), "a hole": bytes(100) + lost[100:]}
    ends |= {"garbage": b"\x01" * len(lost), "all": lost}
    crashed.segment.write_bytes(crashed.whole[: crashed.synced] + ends[left])
    assert (crashed.start(), crashed.start(), crashed.alarms) == (VALUES, VALUES, (False, False))


@pytest.mark.parametrize("unsynced", [b"", bytes((4).to_bytes(8) + batch(b"fifth")[8:])])
def test_a_segment_keeps_its_age(crashed, unsynced):
    crashed.segment.write_bytes(crashed.whole + unsynced)
    os.utime(crashed.segment, (1_000, 1_000))
    assert (len(crashed.start()), crashed.segment.stat().st_mtime) == (4 + bool(unsynced), 1_000)


def test_a_segment_of_another_owner_is_restored(crashed, monkeypatch):
    """Whoever may write to a file may not always set its times."""

    def refuse(path, **_):
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM), path)

    monkeypatch.setattr(os, "utime", refuse)
    assert (crashed.start(), crashed.alarms) == (VALUES, (False, False))


def test_a_preallocated_segment_is_restored(tmp_path):
    crashed = Crashed(tmp_path, replace(CONFIG, preallocate=True))
    os.truncate(crashed.segment, CONFIG.segment_bytes)
    assert crashed.start() == VALUES


def test_a_start_without_syncs_replays_the_journal_and_removes_it(crashed):
    assert crashed.start(has_journals=False) == VALUES
    assert not [*crashed.root.glob(f"*/{JOURNAL_FILE}"), *crashed.root.glob(f"*/*/{LINK_FILE}")]


def test_a_copy_of_the_whole_log_directory_is_restored(crashed, tmp_path):
    shutil.copytree(crashed.log_dir, tmp_path / "copy" / "b")
    crashed.root = tmp_path / "copy"
    assert crashed.start() == VALUES


def test_a_torn_last_entry_is_no_damage(crashed):
    crashed.flip(HEADS_BYTES + 2 * BLOCK + 60)
    assert (crashed.start(), crashed.alarms) == (VALUES[:3], (False, False))


@pytest.mark.parametrize("entry", [0, 1])
@pytest.mark.parametrize("byte", [0, 5, 14, 22, 60])
def test_a_damaged_earlier_entry_is_a_known_loss(crashed, entry, byte, caplog):
    crashed.flip(HEADS_BYTES + entry * BLOCK + byte)
    assert (crashed.start(), crashed.alarms) == (VALUES[: 1 + entry], (True, True))
    assert "the journal is damaged, and is kept as journal-0.salvaged" in caplog.text


def test_one_head_is_enough_and_none_is_a_known_loss(tmp_path):
    one, none = Crashed(tmp_path / "one"), Crashed(tmp_path / "none")
    for crashed, position in ((one, 20), (none, 20), (none, BLOCK + 20)):
        crashed.flip(position)
    assert (one.start(), one.alarms, none.start(), none.alarms) == (VALUES, (False, False), VALUES[:1], (True, True))


@pytest.mark.parametrize(("block", "kept", "is_loss"), [(0, 4, False), (3, 2, True), (4, 3, True)])
def test_an_unreadable_block_of_the_journal_is_damage_and_fails_no_directory(crashed, disk, block, kept, is_loss):
    disk.spoil(crashed.journal, block)
    assert (crashed.start(), crashed.alarms) == (VALUES[:kept], (is_loss, is_loss))


def test_an_unreadable_page_of_a_segment_is_written_again(tmp_path, disk, monkeypatch):
    config, values = replace(CONFIG, segment_bytes=8 * BLOCK), [b"first", b"x" * 3 * BLOCK]
    machine = Machine(tmp_path, config)
    write(machine, A0, *values)
    machine.kill()
    segment, pwrite = tmp_path / "a" / str(A0) / SEGMENT, os.pwrite
    disk.spoil(segment, 1)

    def heal(fd, data, position):
        if position <= BLOCK and position + len(data) >= 2 * BLOCK:
            disk.pages.pop(os.fstat(fd).st_ino, None)
        return pwrite(fd, data, position)

    monkeypatch.setattr(os, "pwrite", heal)
    machine = Machine(tmp_path, config)
    assert not machine.failed
    assert [value for _, value in contents(machine.manager.get_log(A0))] == values
    machine.kill()


def test_an_unreadable_page_before_the_pieces_is_a_known_loss(crashed, disk):
    disk.spoil(crashed.segment, 0)
    machine = Machine(crashed.root)
    machine.kill()
    assert (machine.failed, crashed.alarms) == ([], (True, True))


@pytest.mark.parametrize("change", ["shorter", "another prefix", "other batches", "gone"])
def test_nothing_is_written_into_a_segment_that_an_operator_has_changed(crashed, change):
    other, first = bytes(batch(b"other")), crashed.whole[: crashed.synced]
    content = {"shorter": b"", "another prefix": other, "other batches": first + (1).to_bytes(8) + other[8:]}
    crashed.segment.unlink() if change == "gone" else crashed.segment.write_bytes(content[change])
    expected = {"another prefix": [b"other"], "other batches": [VALUES[0], b"other"], "shorter": []}.get(change)
    assert (crashed.start(), crashed.alarms) == (expected, (True, True))


def test_nothing_is_written_after_other_software_has_started(crashed, caplog):
    (crashed.directory / LINK_FILE).unlink()
    assert (crashed.start(), crashed.alarms) == (VALUES[:1], (True, False))
    assert f"Acknowledged records may be missing from 1 log ({A0})" in caplog.text


def test_other_software_that_has_found_all_records_causes_no_report(crashed):
    (crashed.directory / LINK_FILE).unlink()
    crashed.segment.write_bytes(crashed.whole)
    assert (crashed.start(), crashed.alarms) == (VALUES, (False, False))


def test_a_partition_that_was_moved_by_hand_is_reported_in_both_directories(crashed, caplog):
    crashed.directory.rename(crashed.root / "b" / str(A0))
    assert (crashed.start(), crashed.alarms) == (VALUES[:1], (True, False))
    assert f"the journal of 1 log ({A0}) is missing" in caplog.text


def test_a_recreated_topic_gets_nothing_although_it_begins_alike(tmp_path):
    machine = Machine(tmp_path)
    write(machine, A0, *VALUES)
    machine.manager.async_delete(A0)
    write(machine, A0, VALUES[0])
    machine.kill()
    assert contents(Machine(tmp_path).manager.get_log(A0)) == [(0, VALUES[0])]
    assert not list(tmp_path.glob("*/*.salvaged"))


@pytest.mark.parametrize("event", ["a clean stop", "the deletion", "time", "a crash and time"])
def test_records_leave_the_journal(tmp_path, event):
    machine, journal = Machine(tmp_path), tmp_path / "a" / JOURNAL_FILE
    write(machine, A0, b"first", *[b"secret"] * 12)
    size = journal.stat().st_size
    assert b"secret" in journal.read_bytes()
    if event == "a crash and time":
        machine.kill()
        machine = Machine(tmp_path)
    if event == "a clean stop":
        machine.manager.shutdown()
    elif event == "the deletion":
        machine.manager.async_delete(A0)
        machine.tick(10)
    else:
        machine.tick(EMPTYING_MS)
    assert (b"secret" in journal.read_bytes(), journal.stat().st_size) == (False, size)
    assert read_journal(str(tmp_path / "a")).pieces == []


def test_an_idle_journal_is_left_alone(tmp_path, monkeypatch):
    machine = Machine(tmp_path)
    write(machine, A0, *VALUES)
    machine.tick(EMPTYING_MS)
    synced = syncs(monkeypatch)
    machine.manager.maintenance.empty_journal(str(tmp_path / "a"))
    assert synced == []


def test_a_log_syncs_its_own_segment_while_the_journal_is_full(tmp_path, monkeypatch):
    machine = Machine(tmp_path)
    log = write(machine, A0, *[b"v"] * 17)
    synced = syncs(monkeypatch)
    write(machine, A0, b"full")
    assert ([Path(each).name for each in synced], log.recovery_point) == ([SEGMENT], 0)
    work_off(machine.checkpoints)
    synced.clear()
    write(machine, A0, b"free")
    assert ([Path(each).name for each in synced], log.recovery_point) == ([JOURNAL_FILE], 0)


@pytest.mark.parametrize("obstacle", ["the reserve", "an error"])
def test_a_directory_without_room_for_a_journal_syncs_its_segments(tmp_path, monkeypatch, caplog, obstacle):
    def fail(*_):
        raise OSError(errno.ENOSPC, "no room")

    if obstacle == "an error":
        monkeypatch.setattr("odradek.log.journal.writer.pwrite_fully", fail)
    machine = Machine(tmp_path, settings=replace(SETTINGS, reserve_bytes=1 << 60 if obstacle == "the reserve" else 0))
    write(machine, A0, b"first")
    synced = syncs(monkeypatch)
    write(machine, A0, b"second")
    assert ([Path(each).name for each in synced], list(tmp_path.glob("*/*journal*"))) == ([SEGMENT], [])
    assert "cannot create the journal" in caplog.text


@pytest.mark.parametrize(("disk_mib", "journal_mib"), [(160, 4), (1280, 16), (1 << 20, 64), (0, 64)])
def test_the_journal_takes_a_quarter_of_the_reserve(disk_mib, journal_mib):
    assert JOURNAL_SIZE(disk_mib << 20) == journal_mib << 20


def test_a_recovery_rewrites_only_what_lies_beyond_the_last_sync(tmp_path, monkeypatch):
    machine, written = Machine(tmp_path), []
    log = write(machine, A0, *VALUES)
    write(machine, A1, *VALUES)
    size = log.size
    append(log, b"unsynced")
    machine.kill()
    monkeypatch.setattr(unsynced, "pwrite_fully", lambda fd, data, position: written.append((position, len(data))))
    for _ in range(2):
        machine = Machine(tmp_path)
        assert [each.local.synced.message_offset for each in machine.manager.all_logs()] == [5, 4]
        machine.kill()
    assert written == [(size, log.size - size)]


def test_a_segment_whose_sync_has_failed_never_reports_success(tmp_path, monkeypatch):
    log = write(Machine(tmp_path), A0, *VALUES)
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", lambda _: os.close(-1))
        with pytest.raises(OSError, match="Bad file"):
            log.active_segment.records.flush()
    with pytest.raises(OSError, match="an earlier sync has failed"):
        log.active_segment.records.flush()


def test_offline_readers_are_told_what_a_directory_lacks(crashed, tmp_path):
    shutil.copytree(crashed.directory, alone := tmp_path / "alone" / str(A0))
    assert list(find_unreplayed([crashed.directory, alone])) == [(crashed.directory, True), (alone, False)]
    for arguments in (["verify", str(crashed.log_dir)], ["dump", str(crashed.segment)]):
        assert "lacks acknowledged records that only" in CliRunner().invoke(command, arguments).output
    crashed.segment.write_bytes(crashed.whole)
    assert list(find_unreplayed([crashed.directory])) == []


def test_a_copy_of_a_partition_after_a_clean_stop_is_complete(tmp_path):
    machine = Machine(tmp_path)
    log = write(machine, A0, *VALUES)
    machine.manager.shutdown()
    shutil.copytree(log.directory, alone := tmp_path / "alone" / str(A0))
    assert list(find_unreplayed([alone])) == []
