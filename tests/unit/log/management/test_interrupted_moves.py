"""The exchange of a log for its copy in another directory, and a start that finds a partition twice."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from odradek.log.cleaner.manager import CleanerManager
from odradek.log.config import LogConfig
from odradek.log.errors import LogError
from odradek.log.files.seals import unseal
from odradek.log.management.manager import LogManager
from odradek.log.management.settings import LogManagerSettings
from odradek.log.partition.partition_log import PartitionLog
from tests.unit.log.harness import append, contents
from tests.unit.log.management.manager_harness import A0, A1, Broker, crash, new

ID = b"i" * 16


def two_logs(
    root: Path, epochs: list[int], copy_epochs: list[int], copy_id: bytes | None = ID
) -> tuple[LogManager, PartitionLog, PartitionLog]:
    """A log in `x` and a future one in `y`, with a record for each of their leader epochs."""
    manager = Broker(root / "x", root / "y").start()
    logs = []
    for name, topic_id, written in (("x", ID, epochs), ("y", copy_id, copy_epochs)):
        manager.moves.prefer(A0, str(root / name))
        logs.append(manager.get_or_create_log(A0, is_future=name == "y", topic_id=topic_id))
        for epoch in written:
            append(logs[-1], b"v", epoch=epoch)
        logs[-1].metadata_file.maybe_flush()
    return manager, logs[0], logs[1]


def start_after_first_rename(root: Path, manager: LogManager, future: PartitionLog, policy="delete") -> LogManager:
    future.rename_dir("a-0")
    crash(manager)
    broker = Broker(root / "x", root / "y")
    broker.topic_configs["a"] = {"cleanup.policy": policy}
    return broker.start()


@pytest.mark.parametrize(
    ("epochs", "copy_epochs", "copy_id", "used"),
    [([1, 2], [1, 2], ID, "x"), ([1], [1, 2], ID, "y"), ([1, 2], [1], ID, "x"), ([1, 2], [], None, "x")],
    ids=["equal", "the copy went on", "the copy lost its end", "the copy lost everything"],
)
def test_of_two_copies_the_longer_is_used_and_the_other_kept_aside(
    tmp_path: Path, epochs: list[int], copy_epochs: list[int], copy_id: bytes | None, used: str
) -> None:
    manager, _, future = two_logs(tmp_path, epochs, copy_epochs, copy_id)
    (log,) = start_after_first_rename(tmp_path, manager, future).all_logs()
    assert list(tmp_path.glob("*/a-0")) == [Path(log.directory)] == [tmp_path / used / "a-0"]
    assert contents(log) == [(0, b"v"), (1, b"v")]
    assert len(list(tmp_path.glob("*/a-0.*-stray"))) == 1


@pytest.mark.parametrize(
    ("copy_epochs", "copy_id"),
    [([1], b"j" * 16), ([], b"j" * 16), ([1], None), ([1, 1], ID), ([2], ID)],
    ids=["another topic", "another topic, empty", "no topic id", "more of an old leader", "another leader"],
)
def test_two_different_logs_stop_the_start(tmp_path: Path, copy_epochs: list[int], copy_id: bytes | None) -> None:
    manager, _, future = two_logs(tmp_path, [1, 3, 3], copy_epochs, copy_id)
    with pytest.raises(LogError, match="is in both"):
        start_after_first_rename(tmp_path, manager, future)
    assert len(list(tmp_path.glob("*/a-0"))) == 2


@pytest.mark.parametrize("start_is_durable", [True, False])
def test_a_copy_that_holds_only_deleted_records_is_set_aside(tmp_path: Path, start_is_durable: bool) -> None:
    manager, source, future = two_logs(tmp_path, [1, 1, 1, 2], [1, 1, 1, 2])
    for log in (source, future):
        log.offsets.update_high_watermark(4)
        log.offsets.maybe_increment_log_start_offset(3, "DeleteRecords")
    if start_is_durable:
        manager.maintenance.checkpoint(future.parent_dir)
    os.truncate(source.segments[0].path, source.size // 2)
    (log,) = start_after_first_rename(tmp_path, manager, future).all_logs()
    assert (log.parent_dir, log.log_end_offset) == (str(tmp_path / "y"), 4)
    assert len(list(tmp_path.glob("x/a-0.*-stray"))) == 1


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_copy_with_a_gap_is_as_long_as_its_beginning(tmp_path: Path, policy: str) -> None:
    manager, _, future = two_logs(tmp_path, [1, 1], [1, 1])
    future.roll()
    append(future, b"v", epoch=1)
    os.truncate(future.segments[0].path, future.segments[0].size // 2)
    unseal(future.directory, [0])  # it had not been flushed
    (log,) = start_after_first_rename(tmp_path, manager, future, policy).all_logs()
    assert contents(log) == [(0, b"v"), (1, b"v")]


@pytest.mark.parametrize("damaged", [0, 1])
def test_of_two_equally_long_copies_the_intact_one_is_used(tmp_path: Path, damaged: int) -> None:
    manager, *logs = two_logs(tmp_path, [1, 1], [1, 1])
    for log in logs:
        log.flush()
    manager.maintenance.checkpoint_recovery_points()
    segment = Path(logs[damaged].active_segment.path)
    segment.write_bytes(segment.read_bytes()[:-1] + b"?")
    (log,) = start_after_first_rename(tmp_path, manager, logs[1]).all_logs()
    assert contents(log) == [(0, b"v"), (1, b"v")]


def test_a_disk_that_fails_under_the_spare_copy_goes_offline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    manager, _, future = two_logs(tmp_path, [1], [1, 2])
    real = os.rename

    def rename(source: str, target: str) -> None:
        if target.endswith("-stray"):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        real(source, target)

    monkeypatch.setattr(os, "rename", rename)
    again = start_after_first_rename(tmp_path, manager, future)
    assert [log.parent_dir for log in again.all_logs()] == again.live_log_dirs == [str(tmp_path / "y")]


def test_both_topic_ids_are_durable_before_the_copy_is_renamed(tmp_path, monkeypatch):
    manager, log, future = two_logs(tmp_path, [1], [1])
    directories = {os.stat(each.directory).st_ino for each in (log, future)}
    synced, at_renames = set(), []
    fsync, rename = os.fsync, os.rename
    monkeypatch.setattr(os, "fsync", lambda fd: (synced.add(os.fstat(fd).st_ino), fsync(fd)))
    monkeypatch.setattr(os, "rename", lambda *paths: (at_renames.append(set(synced)), rename(*paths)))
    manager.moves.replace_current(A0)
    assert directories <= at_renames[0]


def test_a_copy_without_a_topic_id_gets_that_of_its_source(tmp_path):
    manager, _, _ = two_logs(tmp_path, [1], [1], copy_id=None)
    manager.moves.replace_current(A0)
    crash(manager)
    (log,) = Broker(tmp_path / "x", tmp_path / "y").start().all_logs()
    assert (log.parent_dir, log.topic_id) == (str(tmp_path / "y"), ID)


def test_what_was_durable_is_so_after_the_exchange(tmp_path: Path) -> None:
    manager, log, _ = two_logs(tmp_path, [1, 1], [1, 1])
    log.flush()
    assert manager.moves.replace_current(A0).recovery_point == 2


def test_a_position_of_the_cleaner_in_the_other_directory_does_not_count(tmp_path: Path) -> None:
    """With it the log would be as dirty after each cleaning as before, and the cleaner would never rest."""
    compacted = LogConfig(cleanup_policy=frozenset({"compact"}))
    broker = Broker(
        tmp_path / "x", tmp_path / "y", config=compacted, settings=LogManagerSettings(cleaner_enabled=False)
    )
    manager = broker.start()
    log, neighbour = new(manager, A0), new(manager, A1)
    append(log, b"v")
    log.roll()
    log.offsets.update_high_watermark(1)
    cleaner = CleanerManager(manager.all_logs, broker.clock, manager.report_failure)
    cleaner.checkpoint_of(neighbour.parent_dir).write({A0: 0})
    assert cleaner.grab_filthiest() is not None
    cleaner.done_cleaning(log, 1)
    assert cleaner.grab_filthiest() is None
