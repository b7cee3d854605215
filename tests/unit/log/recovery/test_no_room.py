"""A start on a full disk opens the logs that it has room for, and loses nothing of the others."""

import errno
import os
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from odradek.log.errors import StorageError
from odradek.log.files.names import CLEAN_SHUTDOWN_FILE
from odradek.log.journal import writer
from odradek.log.journal.layout import JOURNAL_FILE, read_journal
from odradek.log.journal.link import LINK_FILE
from odradek.log.management.waiting_logs import BLIND_RETRY
from odradek.log.partition.leader_epoch import LEADER_EPOCH_CHECKPOINT
from odradek.log.recovery.room import Room
from odradek.platform.disk import path_of
from tests.simulation.power.machine import SETTINGS, Machine
from tests.support.platforms import linux_only
from tests.unit.log.harness import contents, syncs
from tests.unit.log.management.manager_harness import A0, A1, new
from tests.unit.log.recovery.test_journal_replay import SEGMENT, VALUES, write
from tests.unit.log.recovery.test_journal_replay import small_journal as small_journal


@pytest.fixture
def log_dir(tmp_path):
    """Only the journal has the last values of `A0`, whose first is flushed. The segment of `A1` is whole."""
    machine = Machine(tmp_path)
    log = write(machine, A0, VALUES[0])
    log.flush()
    machine.manager.maintenance.checkpoint(log.parent_dir)
    size = log.size
    write(machine, A0, *VALUES[1:])
    write(machine, A1, *VALUES)
    machine.kill()
    os.truncate(log.active_segment.path, size)
    Path(log.directory, LEADER_EPOCH_CHECKPOINT).write_text("")
    return tmp_path / "a"


def refuse(patch, suffix, code=errno.ENOSPC):
    """Writes to those files of `A0` stop halfway."""

    def halfway(really, fd, data, *position):
        path = Path(path_of(fd))
        if path.parent.name == str(A0) and path.name.endswith(suffix):
            really(fd, data[: len(data) // 2], *position)
            raise OSError(code, os.strerror(code))
        return really(fd, data, *position)

    for name in ("write", "pwrite"):
        patch.setattr(os, name, partial(halfway, getattr(os, name)))


def retried(manager, log_dir):
    return [log for _ in range(BLIND_RETRY) for log in manager.load_waiting(str(log_dir))]


def values(machine, tp):
    return [value for _, value in contents(machine.manager.get_log(tp))]


@pytest.mark.parametrize("suffix", [".log", LINK_FILE, ".timeindex", ".snapshot", "checkpoint.tmp"])
@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EDQUOT])
@pytest.mark.parametrize("then", ["a retry", "a stop", "a kill"])
def test_a_log_waits_for_room_and_then_has_all_its_records(tmp_path, log_dir, suffix, code, then):
    with pytest.MonkeyPatch.context() as patch:
        refuse(patch, suffix, code)
        machine = Machine(tmp_path)
        manager = machine.manager
        assert (machine.failed, manager.get_log(A0), values(machine, A1)) == ([], None, VALUES)
        assert (retried(manager, log_dir), manager.waiting()) == ([], {A0})
        with pytest.raises(StorageError, match="waits for room"):
            new(manager, A0)
        write(machine, A1, b"meanwhile")
    if then == "a retry":
        assert retried(manager, log_dir) == [manager.get_log(A0)]
    else:
        manager.shutdown() if then == "a stop" else machine.kill()
        assert not (log_dir / CLEAN_SHUTDOWN_FILE).exists()
        machine = Machine(tmp_path)
    assert (values(machine, A0), values(machine, A1)) == (VALUES, [*VALUES, b"meanwhile"])
    assert (machine.manager.get_log(A0).recovery_point, machine.manager.waiting()) == (1, set())
    assert (read_journal(str(log_dir)).pieces, list(log_dir.glob("journal-*"))) == ([], [])


def test_a_replay_that_fails_gives_its_blocks_back_and_keeps_the_journal_even_without_syncs(tmp_path, log_dir):
    files = [log_dir / str(A0) / SEGMENT, log_dir / JOURNAL_FILE]
    before = [each.read_bytes() for each in files]
    with pytest.MonkeyPatch.context() as patch:
        refuse(patch, ".log")
        Machine(tmp_path, settings=replace(SETTINGS, has_journals=False))
    assert [each.read_bytes() for each in files] == before


def test_the_other_logs_leave_a_kept_journal_durably(tmp_path, log_dir, monkeypatch):
    refuse(monkeypatch, ".log")
    synced = syncs(monkeypatch)
    Machine(tmp_path)
    assert synced.count(LINK_FILE) == 1


def test_another_error_still_fails_the_directory(tmp_path, log_dir, monkeypatch):
    refuse(monkeypatch, ".log", errno.EIO)
    assert Machine(tmp_path).failed == [str(log_dir)]


def test_a_replay_leaves_room_for_the_checkpoints(tmp_path, log_dir, monkeypatch):
    monkeypatch.setattr(Room, "free", lambda _: 300)
    monkeypatch.setattr(writer, "release_blocks", lambda fd, positions: None)
    manager = Machine(tmp_path).manager
    assert (manager.waiting(), retried(manager, log_dir)) == ({A0}, [])
    monkeypatch.setattr(Room, "free", lambda _: 2 << 20)
    assert manager.load_waiting(str(log_dir)) == [manager.get_log(A0)]


@linux_only("only Linux releases blocks inside a file")
def test_a_journal_gives_up_only_its_unused_blocks_and_gets_them_back(tmp_path, log_dir):
    journal = log_dir / JOURNAL_FILE
    blocks, content = journal.stat().st_blocks, journal.read_bytes()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Room, "free", lambda _: 0)
        Machine(tmp_path).kill()
    assert (journal.stat().st_blocks < blocks, journal.read_bytes()) == (True, content)
    machine = Machine(tmp_path)
    machine.manager.maintenance.empty_journal(str(log_dir))
    assert (journal.stat().st_blocks >= blocks, values(machine, A0)) == (True, VALUES)
