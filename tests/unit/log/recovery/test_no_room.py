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
    return [log for _ in range(BLIND_RETRY) for log in manager.loading.load_waiting(str(log_dir))]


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
        assert (retried(manager, log_dir), manager.loading.waiting()) == ([], {A0})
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
    assert (machine.manager.get_log(A0).recovery_point, machine.manager.loading.waiting()) == (1, set())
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
    assert (manager.loading.waiting(), retried(manager, log_dir)) == ({A0}, [])
    monkeypatch.setattr(Room, "free", lambda _: 2 << 20)
    assert manager.loading.load_waiting(str(log_dir)) == [manager.get_log(A0)]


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


@pytest.fixture
def waiting(tmp_path, log_dir):
    """A machine on which `A0` has had no room. It has room now, but has not retried."""
    with pytest.MonkeyPatch.context() as patch:
        refuse(patch, ".log")
        return Machine(tmp_path)


@pytest.mark.parametrize("change", ["shortened", "moved"])
def test_a_log_that_is_changed_while_it_waits_stays_offline_and_is_reported(tmp_path, log_dir, waiting, change, caplog):
    directory = log_dir / str(A0)
    os.truncate(directory / SEGMENT, 0) if change == "shortened" else directory.rename(tmp_path / "elsewhere")
    assert [retried(waiting.manager, log_dir) for _ in range(2)] == [[], []]
    assert (waiting.manager.loading.waiting(), waiting.failed, directory.exists()) == ({A0}, [], change == "shortened")
    assert caplog.text.count("changed or removed while it waited") == 1
    waiting.kill()
    Machine(tmp_path)
    assert f"Acknowledged records may be missing from 1 log ({A0})" in caplog.text
    assert VALUES[-1] in (log_dir / "journal-0.salvaged").read_bytes()


def test_a_log_that_is_moved_while_it_waits_for_its_recovery_is_not_replaced_and_may_return(tmp_path, log_dir):
    with pytest.MonkeyPatch.context() as patch:
        refuse(patch, ".snapshot")
        machine = Machine(tmp_path)
    moved = (log_dir / str(A0)).rename(tmp_path / "elsewhere")
    assert retried(machine.manager, log_dir) == []
    moved.rename(log_dir / str(A0))
    assert (len(retried(machine.manager, log_dir)), values(machine, A0)) == (1, VALUES)


@pytest.mark.parametrize("change", ["truncated", "started over", "deleted"])
@pytest.mark.parametrize("starts_without_room", [0, 1])
def test_a_change_of_another_log_is_no_loss_to_a_kept_journal(tmp_path, log_dir, waiting, change, starts_without_room):
    if change == "deleted":
        waiting.manager.async_delete(A1)
    elif change == "truncated":
        waiting.manager.truncate_to({A1: 1})
    else:
        waiting.manager.truncate_fully_and_start_at(A1, 9)
    waiting.tick(10)
    assert change != "deleted" or not list(log_dir.glob(f"{A1}*/*.log"))
    waiting.kill()
    for _ in range(starts_without_room):
        with pytest.MonkeyPatch.context() as patch:
            refuse(patch, ".log")
            (machine := Machine(tmp_path)).tick(10)
            machine.kill()
    (machine := Machine(tmp_path)).tick(10)
    assert (values(machine, A0), [*log_dir.glob("journal-*"), *log_dir.glob("*-delete")]) == (VALUES, [])
    assert change == "deleted" or values(machine, A1) == VALUES[: change == "truncated"]


def test_a_log_that_did_not_fit_is_still_reported_after_a_restart_of_a_kept_journal(tmp_path, log_dir, caplog):
    os.truncate(log_dir / str(A1) / SEGMENT, 0)
    with pytest.MonkeyPatch.context() as patch:
        refuse(patch, ".log")
        Machine(tmp_path).kill()
    Machine(tmp_path)
    assert f"Acknowledged records may be missing from 1 log ({A1})" in caplog.text


def test_a_deleted_log_that_has_no_room_to_be_opened_gives_up_its_files(tmp_path):
    machine = Machine(tmp_path)
    write(machine, A0, *VALUES)
    write(machine, A1, *VALUES)
    machine.manager.async_delete(A0)
    machine.kill()
    [deleted] = (tmp_path / "a").glob("*-delete")
    (deleted / LEADER_EPOCH_CHECKPOINT).unlink()

    def without_inodes(really, path, flags, *others, **named):
        if flags & os.O_CREAT and Path(path).parent == deleted and not os.path.exists(path):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return really(path, flags, *others, **named)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "open", partial(without_inodes, os.open))
        machine = Machine(tmp_path)
    assert (machine.failed, values(machine, A1), list(deleted.glob("*.log"))) == ([], VALUES, [])
    machine.kill()
    Machine(tmp_path).tick(10)
    assert not deleted.exists()
