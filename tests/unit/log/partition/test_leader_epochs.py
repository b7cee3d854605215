"""When leader epochs, and the name of a new directory, get to the disk: before anything that rests on them."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from odradek.log.deletion.cuts import cut_tail, start_over
from odradek.log.directory import files
from odradek.log.errors import StorageError
from odradek.log.files import checkpoint
from odradek.log.partition import journaling, partition_log, stopping
from odradek.log.partition.leader_epoch import LeaderEpochCache, leader_epoch_checkpoint
from odradek.log.partition.local import local_log
from odradek.log.partition.local.background import DELAY_MS
from odradek.log.partition.partition_log import PartitionLog
from tests.unit.log.harness import Harness, append, syncs


@pytest.fixture
def harness(tmp_path: Path) -> Harness:
    return Harness(tmp_path)


def opened(harness: Harness) -> PartitionLog:
    """A log whose background work is done when the test says so; that of a manual scheduler is done at once."""
    log = harness.open()
    log.epoch_file.detach()
    return log


def stored(harness: Harness) -> list[tuple[int, int]]:
    """What the file says."""
    return [tuple(entry) for entry in LeaderEpochCache(leader_epoch_checkpoint(harness.partition_dir)).entries]  # type: ignore[misc]


def test_a_new_epoch_is_written_soon(harness: Harness) -> None:
    log = harness.open()
    log.leader_epoch_cache.assign(4, 0, has_batch=False)
    assert log.latest_epoch == 4
    assert stored(harness) == [(4, 0)]


def test_the_first_batch_of_an_epoch_touches_only_its_segment(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The checkpoint follows after a delay, so that replication of the batch does not wait for it."""
    log = harness.open()
    opened_files: list[str] = []
    really = os.open

    def noted(path: str, *args: int) -> int:
        opened_files.append(os.path.basename(path))
        return really(path, *args)

    monkeypatch.setattr(os, "open", noted)
    synced = syncs(monkeypatch)
    append(log, b"a", epoch=4)
    harness.tick()
    assert opened_files == [f"{0:020}.log"]
    harness.tick(DELAY_MS)
    assert stored(harness) == [(4, 0)]
    assert not synced


def test_a_truncation_of_epochs_is_not_delayed(harness: Harness) -> None:
    log = harness.open()
    append(log, b"a", epoch=4)
    append(log, b"b", epoch=5)
    cut_tail(log, 1)
    assert stored(harness) == [(4, 0)]


def test_epochs_are_written_before_what_rests_on_them(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    """Recovery reads batches from the recovery point on only, so what is below has to be in the file."""
    log = opened(harness)
    append(log, b"a", epoch=4)
    order: list[str] = []
    replace, flush = checkpoint.replace_file, local_log.LocalLog.mark_flushed

    def noted_replace(path: str, data: bytes, *, sync: bool, sync_name: bool | None) -> None:
        assert sync
        assert sync_name is None
        order.append("epochs")
        replace(path, data)

    def noted_flush(local: local_log.LocalLog, offset: int) -> None:
        order.append("flushed")
        flush(local, offset)

    monkeypatch.setattr(checkpoint, "replace_file", noted_replace)
    monkeypatch.setattr(local_log.LocalLog, "mark_flushed", noted_flush)
    log.flush()
    assert order == ["epochs", "flushed"]
    assert stored(harness) == [(4, 0)]


def test_a_crash_before_that_loses_no_epoch_of_a_batch(harness: Harness) -> None:
    log = opened(harness)
    append(log, b"a", epoch=4)
    append(log, b"b", b"c", epoch=6)
    log.close_handles()
    assert stored(harness) == []
    again = harness.open(clean=False)
    assert [tuple(entry) for entry in again.leader_epoch_cache.entries] == [(4, 0), (6, 1)]


def test_background_work_syncs_nothing_and_a_flush_still_does(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = opened(harness)
    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", synced.append)
    log.leader_epoch_cache.assign(4, 0, has_batch=False)
    log.epoch_file.store()
    assert stored(harness) == [(4, 0)]
    assert not synced
    assert not log.leader_epoch_cache.is_dirty
    log.epoch_file.flush()
    assert len(synced) == 2  # file and name
    log.epoch_file.flush()
    assert len(synced) == 2


def test_a_clean_stop_writes_them(harness: Harness) -> None:
    log = opened(harness)
    append(log, b"a", epoch=4)
    log.leader_epoch_cache.assign(5, 1, has_batch=False)
    harness.stop(log)
    assert stored(harness) == [(4, 0), (5, 1)]


def test_a_log_that_is_deleted_meanwhile_writes_nothing(harness: Harness) -> None:
    log = opened(harness)
    log.leader_epoch_cache.assign(4, 0, has_batch=False)
    log.metadata_file.is_dirty, log.metadata_file.topic_id = True, b"1" * 16
    log.delete()
    log.epoch_file.store()
    log.epoch_file.flush()
    log.metadata_file.maybe_flush()
    assert harness.failures == []
    assert not harness.partition_dir.exists()


def test_a_disk_that_fails_is_reported(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    log = opened(harness)
    log.leader_epoch_cache.assign(4, 0, has_batch=False)

    def full(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(checkpoint, "replace_file", full)
    for write in (log.epoch_file.store, log.epoch_file.flush):
        with pytest.raises(StorageError, match="No space left"):
            write()
    assert len(harness.failures) == 2
    assert log.leader_epoch_cache.is_dirty


def test_epochs_of_flushed_records_are_not_replaced_by_what_may_be_lost(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A file that is renamed over another before its content is on the disk may be empty after a crash of the machine,
    and recovery does not read what was flushed."""
    log = opened(harness)
    append(log, b"a", b"b", epoch=4)
    log.flush()
    synced = syncs(monkeypatch)
    log.leader_epoch_cache.assign(5, 2, has_batch=False)
    log.epoch_file.store()
    assert synced == ["leader-epoch-checkpoint.tmp"]
    harness.stop(log)
    synced.clear()
    again = harness.open(recovery_point=2)  # no record is of epoch 5
    assert [tuple(entry) for entry in again.leader_epoch_cache.entries] == [(4, 0)]
    assert synced == ["leader-epoch-checkpoint.tmp"]


def test_a_log_that_nobody_has_used_is_stopped_and_started_without_a_sync(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Thousands of new partitions do not keep a broker from stopping."""
    log = harness.open()
    log.leader_epoch_cache.assign(4, 0, has_batch=False)
    synced = syncs(monkeypatch)
    harness.stop(log)
    again = harness.open()
    assert synced == []
    assert again.log_end_offset == 0
    harness.stop(again)
    assert synced == []


@pytest.mark.parametrize("is_recovered", [False, True])
def test_the_name_of_a_snapshot_is_synced_by_a_clean_stop(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, is_recovered: bool
) -> None:
    """A clean start that finds no snapshot takes it that there were no producers: their batches could be doubled."""
    log = harness.open()
    append(log, b"a", producer_id=1, producer_epoch=0, base_sequence=0)
    log.flush()
    if is_recovered:
        log.close_handles()
        log = harness.open(clean=False)  # writes the snapshot, and does not sync it
    synced = syncs(monkeypatch)
    harness.stop(log)
    name = "00000000000000000001.snapshot"
    assert harness.partition_dir.name in synced[synced.index(name) :]
    synced.clear()
    harness.stop(harness.open())
    assert not {name, harness.partition_dir.name} & set(synced), "once is enough"


@pytest.mark.parametrize(
    ("used", "empty", "end"),
    [(True, cut_tail, 0), (True, start_over, 0), (False, start_over, 7)],
)
def test_a_log_that_was_emptied_is_not_one_of_these(
    harness: Harness,
    monkeypatch: pytest.MonkeyPatch,
    used: bool,
    empty: Callable[[PartitionLog, int], object],
    end: int,
) -> None:
    """The name of its segment tells its offset, and what was cut may have been on the disk."""
    log = harness.open()
    if used:
        append(log, b"a", epoch=4)
    synced = syncs(monkeypatch)
    empty(log, end)
    harness.stop(log)
    assert f"{end:020}.log" in synced
    assert harness.open().log_end_offset == end


def test_the_name_of_a_new_directory_is_synced_once_and_first(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Thousands of partitions that are made at once do not wait for the log directory, one after the other."""
    synced: list[str] = []
    really = checkpoint.fsync_directory

    def noted(path: str | os.PathLike[str]) -> None:
        synced.append(os.fspath(path))
        really(path)

    for module in (checkpoint, local_log, partition_log, stopping, journaling, files):
        monkeypatch.setattr(module, "fsync_directory", noted)
    log = harness.open()
    assert synced == []
    append(log, b"a")
    log.flush()
    parent, own = str(harness.directory), str(harness.partition_dir)
    assert synced.count(parent) == 1
    assert synced.index(parent) < len(synced) - 1 - synced[::-1].index(own)
    append(log, b"b")
    log.flush()
    assert synced.count(parent) == 1
    log.close()
    synced.clear()
    append(harness.open(), b"c")
    assert parent not in synced


def test_the_name_of_a_directory_that_a_killed_process_left_is_synced_by_the_next(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = harness.open()
    append(log, b"a")
    log.close_handles()
    again = harness.open(clean=False)
    synced = syncs(monkeypatch)
    again.flush()
    assert harness.directory.name in synced
    again.close_handles()
    synced.clear()
    known = harness.open(clean=False, recovery_point=1)
    append(known, b"b")
    known.flush()
    assert harness.directory.name not in synced
