from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from odradek.log.errors import (
    StorageError,
)
from odradek.log.files.checkpoint import OFFSET_CHECKPOINTS, OffsetCheckpoint
from tests.unit.log.harness import append, contents
from tests.unit.log.management.manager_harness import A0, A1, B0, Broker, new


def test_a_failing_directory_goes_offline_and_the_others_go_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    x, y = tmp_path / "x", tmp_path / "y"
    broker = Broker(x, y)
    manager = broker.start()
    logs = {log.parent_dir: log for log in (new(manager, A0), new(manager, A1))}
    bad, good = logs[str(x)], logs[str(y)]
    append(bad, b"before")

    def fail(*_: object) -> int:
        raise OSError(5, "Input/output error")

    with monkeypatch.context() as patch:
        patch.setattr("odradek.log.segments.file_records.pwrite_fully", fail)
        with pytest.raises(StorageError):
            append(bad, b"lost")
    assert broker.failed == [str(x)]
    assert manager.live_log_dirs == [str(y)]
    assert manager.offline_log_dirs == [str(x)]
    assert manager.handle_log_dir_failure(str(x)) == [bad.topic_partition]
    assert manager.get_log(bad.topic_partition) is None
    for use in (lambda: append(bad, b"more"), lambda: bad.read(0, 10)):
        with pytest.raises(StorageError):
            use()
    append(good, b"goes on")
    # It may exist on the offline directory, so it is only created if it is new.
    with pytest.raises(StorageError):
        manager.get_or_create_log(B0)
    assert new(manager, B0).parent_dir == str(y)
    manager.shutdown()
    assert not (x / ".kafka_cleanshutdown").exists()
    assert (y / ".kafka_cleanshutdown").exists()
    recovered = Broker(x, y).start().get_log(bad.topic_partition)
    assert recovered is not None
    assert contents(recovered) == [(0, b"before")]


def test_a_stop_does_not_wait_for_a_failed_directory(tmp_path: Path) -> None:
    manager = Broker(tmp_path / "x", tmp_path / "y").start()
    bad, good = new(manager, A0), new(manager, A1)
    manager.report_failure(bad.parent_dir, "broken")
    with ThreadPoolExecutor(1) as pool, bad.lock:  # as during a write that hangs
        pool.submit(manager.shutdown).result(30)
    assert [str(each.parent) for each in tmp_path.glob("*/.kafka_cleanshutdown")] == [good.parent_dir]


def test_a_directory_that_fails_during_the_stop_is_not_marked_as_clean(tmp_path: Path, monkeypatch) -> None:
    manager = Broker(tmp_path / "x", tmp_path / "y").start()
    bad, good = new(manager, A0), new(manager, A1)
    monkeypatch.setattr(manager.maintenance, "checkpoint", lambda _: manager.report_failure(bad.parent_dir, "broken"))
    manager.shutdown()
    assert [str(each.parent) for each in tmp_path.glob("*/.kafka_cleanshutdown")] == [good.parent_dir]


def test_a_stop_does_not_wait_for_a_directory_that_fails_while_another_closes(tmp_path: Path, monkeypatch) -> None:
    manager = Broker(tmp_path / "x", tmp_path / "y").start()
    good, bad = sorted((new(manager, A0), new(manager, A1)), key=lambda log: log.parent_dir)
    monkeypatch.setattr(manager.maintenance, "checkpoint", lambda _: manager.report_failure(bad.parent_dir, "broken"))
    with ThreadPoolExecutor(1) as pool, bad.lock:
        pool.submit(manager.shutdown).result(10)
    assert [str(each.parent) for each in tmp_path.glob("*/.kafka_cleanshutdown")] == [good.parent_dir]


def test_without_a_handler_the_manager_takes_the_directory_offline_itself(tmp_path: Path) -> None:
    broker = Broker(tmp_path / "x", tmp_path / "y", on_dir_failure=None)
    manager = broker.start()
    log = new(manager, A0)
    manager.env.on_io_error(log.parent_dir, "test", OSError("broken"))  # type: ignore[misc]
    broker.tick(1)
    assert manager.get_log(A0) is None


@pytest.mark.parametrize("name", OFFSET_CHECKPOINTS)
def test_a_corrupt_checkpoint_is_written_anew(tmp_path: Path, name: str) -> None:
    directory = tmp_path / "x"
    manager = Broker(directory).start()
    new(manager, A0)
    manager.shutdown()
    (directory / name).write_bytes(bytes(20))
    broker = Broker(directory)
    manager = broker.start()
    assert OffsetCheckpoint(directory / name).read_intact() == {}
    assert OffsetCheckpoint(directory / name).read() == {}
    assert (manager.live_log_dirs, broker.failed) == ([str(directory)], [])
    assert manager.get_log(A0) is not None


def test_no_directory_left(tmp_path: Path) -> None:
    (tmp_path / "x").write_text("a file")
    with pytest.raises(StorageError, match="none of the log directories"):
        Broker(tmp_path / "x").start()


def test_a_failed_checkpoint_write_takes_the_directory_offline(tmp_path: Path) -> None:
    broker = Broker(tmp_path / "x", tmp_path / "y")
    manager = broker.start()
    log = new(manager, A0)
    os.rename(log.parent_dir, str(tmp_path / "gone"))
    manager.maintenance.checkpoint_recovery_points()
    assert broker.failed == [log.parent_dir]
