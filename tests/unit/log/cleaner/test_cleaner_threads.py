"""The cleaner's threads and their manager: checkpoints, pauses, throttling, and logs whose cleaning fails."""

from __future__ import annotations

import errno
import struct
import threading
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from odradek.log.cleaner.manager import CleanerManager
from odradek.log.cleaner.offset_map import OffsetMap
from odradek.log.cleaner.threads import CleanerConfig, LogCleaner
from odradek.log.errors import LogCleaningAbortedError, LogError
from odradek.log.files.checkpoint import CheckpointFile
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.record import Record
from odradek.platform.traced_lock import first_in_line
from odradek.timer.clock import ManualClock, SystemClock
from odradek.timer.throttler import Throttler
from tests.support.batches import build_batch
from tests.support.polling import eventually
from tests.unit.log.cleaner.test_cleaner import COMPACT, _open, _pairs, _put
from tests.unit.log.harness import TP, Harness, contents


@pytest.fixture
def harness(tmp_path: Path) -> Harness:
    return Harness(tmp_path, COMPACT)


def _cleaner(log: PartitionLog, harness: Harness, **kwargs: Any) -> LogCleaner:
    return LogCleaner(lambda: [log], lambda: [str(harness.directory)], harness.clock, **kwargs)


def test_the_checkpoint_is_read_only_when_its_file_has_changed(harness, monkeypatch):
    log, reads, read = _open(harness), [], CheckpointFile.read
    manager = _cleaner(log, harness).manager
    manager.update_position(log.parent_dir, TP, 7)
    monkeypatch.setattr(CheckpointFile, "read", lambda file: reads.append(file.path) or read(file))
    assert (manager.positions(log.parent_dir), reads, manager.position_of(log)) == ({TP: 7}, [], 7)
    (harness.directory / "cleaner-offset-checkpoint").write_text("damaged")
    assert (manager.position_of(log), len(reads)) == (None, 1)


def test_step_cleans_and_remembers(harness: Harness) -> None:
    log = _open(harness)
    for i in range(12):
        _put(log, (b"k", b"%d" % i + b"x" * 100))
    cleaner = _cleaner(log, harness)
    assert cleaner.step() == 0
    assert cleaner.step() == cleaner.config.backoff_ms
    text = (harness.directory / "cleaner-offset-checkpoint").read_text()
    assert text == f"0\n1\ntopic 0 {log.active_segment.base_offset}\n"
    cleaner.manager.maybe_truncate_position(str(harness.directory), TP, 5)
    assert (harness.directory / "cleaner-offset-checkpoint").read_text() == "0\n1\ntopic 0 5\n"
    cleaner.manager.update_position(str(harness.directory), TP, None)
    assert (harness.directory / "cleaner-offset-checkpoint").read_text() == "0\n0\n"


def test_retention_of_compacted_logs(tmp_path: Path) -> None:
    harness = Harness(tmp_path, replace(COMPACT, cleanup_policy=frozenset({"compact", "delete"}), retention_ms=10))
    log = _open(harness)
    for i in range(12):
        _put(log, (b"k%d" % i, b"x" * 100), timestamp=1)
    _cleaner(log, harness).step()
    assert len(log.segments) == 1
    assert log.log_start_offset > 0


def test_a_paused_log_is_not_chosen(harness: Harness) -> None:
    log = _open(harness)
    for _ in range(12):
        _put(log, (b"k", b"x" * 100))
    manager = CleanerManager(lambda: [log], harness.clock)
    manager.abort_and_pause(TP)
    manager.abort_and_pause(TP)
    assert manager.grab_filthiest() is None
    manager.resume(TP)
    assert manager.grab_deletable() == []
    manager.resume(TP)
    with pytest.raises(LogError):
        manager.resume(TP)
    target = manager.grab_filthiest()
    assert target is not None
    assert manager.grab_filthiest() is None
    with pytest.raises(LogError):
        manager.abort_and_pause(TP, timeout_ms=0)
    with pytest.raises(LogCleaningAbortedError):
        manager.check_not_aborted(TP)
    manager.done_cleaning(log, 5)
    assert manager.state_of(TP) == 1
    assert manager.positions(str(harness.directory)) == {}


def test_a_thread_that_waits_for_a_cleaning_to_stop_is_traced_to_the_cleaner(harness: Harness) -> None:
    log = _open(harness)
    manager = CleanerManager(lambda: [log], SystemClock())
    assert manager.grab_deletable() == [log]
    thread = threading.Thread(target=manager.abort_and_pause, args=(TP,), daemon=True)
    thread.start()
    eventually(lambda: first_in_line(thread.ident) == threading.get_ident())
    manager.done_deleting([log])
    thread.join()
    assert first_in_line(thread.ident) == thread.ident


def test_a_corrupt_batch_makes_the_log_uncleanable(harness: Harness) -> None:
    log = _open(harness)
    for _ in range(12):
        _put(log, (b"k", b"x" * 100))
    path = Path(log.segments[0].path)
    data = bytearray(path.read_bytes())
    data[80] ^= 1
    path.write_bytes(data)
    cleaner = _cleaner(log, harness)
    assert cleaner.step() == cleaner.config.backoff_ms
    assert cleaner.manager.is_uncleanable(log)
    assert cleaner.manager.uncleanable_count(str(harness.directory)) == 1
    assert cleaner.manager.uncleanable_bytes(str(harness.directory)) > 0
    assert not list(harness.partition_dir.glob("*.cleaned"))
    assert path.read_bytes() == data


def test_threads_stop(harness: Harness) -> None:
    log = _open(harness)
    cleaner = _cleaner(log, harness, config=CleanerConfig(threads=2))
    cleaner.startup()
    cleaner.reconfigure(CleanerConfig(threads=1))
    assert cleaner.dead_threads == 0
    cleaner.shutdown()
    with pytest.raises(ValueError):
        CleanerConfig(threads=200).check()


def test_throttle_waits_for_the_rate() -> None:
    clock = ManualClock()
    waits: list[float | None] = []
    clock.wait = lambda condition, timeout_ms: waits.append(timeout_ms)  # type: ignore[method-assign, assignment, return-value]
    throttle = Throttler(1000, clock)
    throttle(100)
    assert waits == []
    throttle(900)
    assert waits == [1000]
    clock.advance(5000)
    throttle(400)
    assert waits == [1000]


# Failures


def test_memory_that_is_not_there_is_no_failure_of_a_disk(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    log = _open(harness)
    _put(log, *[(b"k", b"v%d" % number) for number in range(20)])
    log.roll()

    def refuse(*_: object, **__: object) -> None:
        raise OSError(errno.ENOMEM, "Cannot allocate memory")

    cleaner = _cleaner(log, harness)
    with monkeypatch.context() as patch:
        patch.setattr("mmap.mmap", refuse)
        with pytest.raises(MemoryError, match="dedupe"):
            OffsetMap(1 << 20)
        cleaner.step()
    assert cleaner.manager.is_uncleanable(log)
    assert not harness.failures


@pytest.mark.parametrize("step", ["cleaned", "swap", "deleted", "renamed"])
def test_an_io_error_takes_the_directory_offline_and_loses_nothing(harness: Harness, step: str) -> None:
    log = _open(harness)
    for i in range(12):
        _put(log, (b"k%d" % (i % 2), b"%02d" % i + b"x" * 80))
    log.flush(force_active=True)
    end = log.log_end_offset

    def fail(done: str) -> None:
        if done == step:
            raise OSError(28, "No space left on device")

    cleaner = LogCleaner(lambda: [log], lambda: [str(harness.directory)], harness.clock, on_step=fail)
    assert cleaner.step() == cleaner.config.backoff_ms
    assert len(harness.failures) == 1
    assert "No space left" in harness.failures[0]
    assert cleaner.manager.positions(str(harness.directory)) == {}
    assert not list(harness.partition_dir.glob("*.cleaned"))
    log.close_handles()
    again = _open(Harness(harness.directory, COMPACT), clean=False)
    assert again.log_end_offset == end
    table = {key: value[:2] for _, key, value in _pairs(again)}  # type: ignore[index]
    assert table == {b"k0": b"10", b"k1": b"11"}
    again.close_handles()


@pytest.mark.parametrize("crash_at", [None, "swap", "deleted", "renamed"])
def test_a_segment_that_spans_too_much_is_split_and_then_cleaned(harness: Harness, crash_at: str | None) -> None:
    """Old brokers could leave such a segment; closed, and with its indexes in place, it is not split at load."""
    offsets = [0, 10, 2**31 + 5, 2**31 + 6, 2**32 + 9]
    data = [
        build_batch([Record(offset, 1_000, b"k%d" % (number % 2), b"%d" % offset)], base_offset=offset)
        for number, offset in enumerate(offsets)
    ]
    harness.partition_dir.mkdir()
    for suffix, content in ((".log", b"".join(data)), (".index", b""), (".timeindex", struct.pack(">qi", 1_000, 0))):
        (harness.partition_dir / f"{0:020d}{suffix}").write_bytes(content)
        (harness.partition_dir / f"{offsets[-1] + 1:020d}{suffix}").touch()
    log = _open(harness)
    assert [segment.has_overflow for segment in log.segments] == [True, False]

    class Crash(Exception):
        pass

    def step(name: str) -> None:
        if name == crash_at:
            raise Crash

    cleaner = LogCleaner(lambda: [log], lambda: [str(harness.directory)], harness.clock, on_step=step)
    cleaner.step()
    if crash_at is not None:
        log.close_handles()
        log = _open(harness, clean=False)
        log.losses.gap_offset = None  # as when the replica becomes leader
        cleaner = _cleaner(log, harness)
    assert not cleaner.manager.is_uncleanable(log)
    assert [r[0] for r in contents(log)] == offsets
    assert [s.base_offset for s in log.segments] == [0, 2**31 + 5, 2**32 + 9, 2**32 + 10]
    assert cleaner.step() == 0
    assert [r[0] for r in contents(log)] == [2**31 + 6, 2**32 + 9]
