"""A log whose oldest segments are only in the remote store. Nothing but a deletion may raise its log start offset."""

from __future__ import annotations

import os
import random
import shutil
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from odradek.log.config import LogConfig
from odradek.log.deletion.cuts import cut_tail, start_after_remote, start_over
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.errors import CorruptSnapshotError, LogError, OffsetMovedError, OffsetOutOfRangeError
from odradek.log.files.checkpoint import START_CHECKPOINT
from odradek.log.partition.leader_epoch import LEADER_EPOCH_CHECKPOINT, EpochEntry
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.offset_lookup import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, fetch_offset_by_timestamp
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.producer_replay import producer_snapshot_at
from odradek.log.producers.snapshot import encode_snapshot
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.record import EndTxnMarker, build_end_txn_marker
from odradek.log.remote.leader.retention import delete_uploaded_segments, leave_store
from tests import sized
from tests.support.appends import append_as_leader
from tests.unit.log.harness import SMALL, Harness, append, batch, contents, segment_bases
from tests.unit.log.management.manager_harness import A0, Broker, crash, new

TIERED = replace(SMALL, remote_storage_enable=True, local_retention_bytes=0, retention_ms=-1)
DISABLED = replace(SMALL, remote_log_delete_on_disable=True)
EVERYTHING = 1 << 40
NO_PRODUCERS = encode_snapshot([])


def fill(log: PartitionLog, segments: int = 4) -> PartitionLog:
    """Sealed segments of two offsets, each in an epoch of its own, and an empty active one."""
    for epoch in range(segments):
        append(log, b"a", b"b", epoch=epoch, timestamp=log.env.clock.wall_ms())
        log.roll()
    log.offsets.update_high_watermark(log.log_end_offset)
    return log


def in_transaction(log: PartitionLog, producer: int, epoch: int = 0) -> None:
    entry = log.producers.last_entry(producer)
    sequence = 0 if entry is None else entry.last_sequence + 1
    options = {"producer_id": producer, "producer_epoch": 0, "base_sequence": sequence, "transactional": True}
    guard = log.maybe_start_transaction_verification(producer, sequence, 0)
    append_as_leader(log, batch(b"t", timestamp=log.env.clock.wall_ms(), **options), epoch, verification_guard=guard)


def abort(log: PartitionLog, producer: int, epoch: int = 0) -> None:
    marker = build_end_txn_marker(producer, 0, EndTxnMarker(False, 0), log.env.clock.wall_ms())
    append_as_leader(log, marker, epoch, AppendOrigin.COORDINATOR)


def starts(log: PartitionLog) -> tuple[int, int]:
    return log.log_start_offset, log.local_log_start_offset


def producers(log: PartitionLog) -> list[tuple[int, int, int | None]]:
    return [(e.producer_id, e.last_sequence, e.current_txn_first_offset) for e in log.producers.entries()]


# ---- local retention


@pytest.mark.parametrize(("covered", "high_watermark", "kept_from"), [(0, 8, 0), (3, 8, 2), (8, 5, 4), (8, 8, 8)])
def test_only_what_is_uploaded_and_committed_is_deleted(
    tmp_path: Path, covered: int, high_watermark: int, kept_from: int
) -> None:
    log = fill(Harness(tmp_path, TIERED).open())
    log.offsets.update_high_watermark(high_watermark)
    assert delete_uploaded_segments(log, lambda: covered) == kept_from // 2
    assert starts(log) == (0, kept_from)
    assert [entry.start_offset for entry in log.leader_epoch_cache.entries] == [0, 2, 4, 6]


@pytest.mark.parametrize(
    ("settings", "kept_from"),
    [
        ({"local.retention.bytes": "-1", "local.retention.ms": "-1"}, 0),
        ({"local.retention.bytes": "100"}, 4),
        ({"retention.bytes": "100"}, 4),
        ({"local.retention.ms": "999"}, 8),
        ({"local.retention.ms": "1000"}, 0),
        ({"retention.ms": "999"}, 8),
        ({"local.retention.ms": "999", "cleanup.policy": "compact"}, 8),
        ({"local.retention.ms": "999", "remote.storage.enable": "false"}, 0),
    ],
)
def test_the_limits_of_local_retention(tmp_path: Path, settings: dict[str, str], kept_from: int) -> None:
    harness = Harness(tmp_path, LogConfig.from_mapping({"remote.storage.enable": "true", **settings}, SMALL))
    log = fill(harness.open())
    harness.tick(1000)
    delete_uploaded_segments(log, lambda: EVERYTHING)
    assert segment_bases(log)[0] == kept_from


def test_a_segment_that_a_power_failure_emptied_does_not_keep_older_records(tmp_path: Path) -> None:
    """Its age would be that of its file, which recovery has just written."""
    harness = Harness(tmp_path, replace(TIERED, local_retention_bytes=-1, local_retention_ms=999))
    harness.stop(fill(harness.open()))
    for suffix in ("log", "index", "timeindex"):
        (harness.partition_dir / f"{2:020}.{suffix}").write_bytes(b"")
    log = harness.open(recovery_point=8)
    log.offsets.update_high_watermark(8)
    harness.tick(1000)
    delete_uploaded_segments(log, lambda: EVERYTHING)
    assert segment_bases(log) == [8]


def test_a_tiered_log_is_not_compacted() -> None:
    assert not replace(TIERED, cleanup_policy=frozenset({"compact", "delete"})).compact


def test_the_logs_own_retention_deletes_only_below_the_log_start(tmp_path: Path) -> None:
    log = fill(Harness(tmp_path, replace(TIERED, retention_bytes=0, retention_ms=0)).open())
    assert delete_old_segments(log) == 0
    log.offsets.maybe_increment_log_start_offset(5, "test")
    assert (delete_old_segments(log), starts(log)) == (2, (5, 5))


def test_an_active_segment_past_local_retention_is_rolled_for_its_upload(tmp_path: Path) -> None:
    log = Harness(tmp_path, TIERED).open()
    append(log, b"v")
    delete_uploaded_segments(log, lambda: 0)
    assert segment_bases(log) == [0]
    log.offsets.update_high_watermark(1)
    for _ in range(2):
        assert (delete_uploaded_segments(log, lambda: 0), segment_bases(log)) == (0, [0, 1])
    assert (delete_uploaded_segments(log, lambda: 1), segment_bases(log)) == (1, [1])


def test_the_manifest_is_consulted_again_before_the_deletion(tmp_path: Path) -> None:
    log = fill(Harness(tmp_path, TIERED).open())
    answers = iter([8, 2])
    assert (delete_uploaded_segments(log, lambda: next(answers)), starts(log)) == (0, (0, 0))


# ---- offsets below the local start


def test_a_read_below_the_local_start_says_so(tmp_path: Path) -> None:
    log = fill(Harness(tmp_path, TIERED).open())
    delete_uploaded_segments(log, lambda: 4)
    log.offsets.maybe_increment_log_start_offset(1, "test")
    for offset, is_moved in [(0, False), (1, True), (3, True), (9, False)]:
        with pytest.raises(OffsetOutOfRangeError) as raised:
            log.read(offset, 100)
        assert isinstance(raised.value, OffsetMovedError) == is_moved
    assert [offset for offset, _ in contents(log, 4)] == [4, 5, 6, 7]
    assert fetch_offset_by_timestamp(log, EARLIEST_TIMESTAMP) == (-1, 1, 0)
    assert fetch_offset_by_timestamp(log, EARLIEST_LOCAL_TIMESTAMP) == (-1, 4, 2)
    assert log.offsets.update_high_watermark(2) == 4


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("snapshots", ["kept", "missing", "torn"])
def test_a_transaction_stays_open_below_the_local_start(tmp_path: Path, clean: bool, snapshots: str) -> None:
    harness = Harness(tmp_path, TIERED)
    log = harness.open()
    in_transaction(log, 7)
    fill(log, 2)
    for path in harness.partition_dir.glob("*.snapshot"):
        if snapshots != "kept":
            path.write_bytes(b"")
        if snapshots == "missing":
            log.producers.delete_snapshots([int(path.stem)])
    delete_uploaded_segments(log, lambda: 3)
    harness.stop(log) if clean else log.close_handles()
    log = harness.open(clean=clean)
    assert (starts(log), log.high_watermark, log.last_stable_offset) == ((0, 3), 3, 0)
    assert contents(log, 3, isolation=FetchIsolation.TXN_COMMITTED) == []
    abort(log, 7, epoch=1)
    log.offsets.update_high_watermark(6)
    found = log.read(3, 1000, FetchIsolation.TXN_COMMITTED)
    found.records.release()
    assert (log.last_stable_offset, [txn.first_offset for txn in found.aborted_transactions]) == (6, [0])


@pytest.mark.parametrize(("offset", "start", "end"), [(0, 0, 0), (1, 1, 1), (3, 1, 1), (4, 1, 4), (6, 1, 6)])
def test_a_truncation_below_the_local_start_empties_the_log(tmp_path: Path, offset: int, start: int, end: int) -> None:
    manager = Broker(tmp_path, config=TIERED).start()
    log = fill(new(manager, A0))
    delete_uploaded_segments(log, lambda: 4)
    log.offsets.maybe_increment_log_start_offset(1, "test")
    manager.maintenance.checkpoint(str(tmp_path))
    manager.truncate_to({A0: offset})
    assert (log.log_start_offset, log.log_end_offset) == (start, end)
    crash(manager)
    manager = Broker(tmp_path, config=TIERED).start()
    assert (manager.get_log(A0).log_start_offset, manager.get_log(A0).log_end_offset) == (start, end)
    manager.shutdown()


# ---- restarts


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize(
    "lost", [(), ("log-start-offset-checkpoint",), ("log-start-offset-checkpoint", f"a-0/{START_CHECKPOINT}"),
             ("log-start-offset-checkpoint", f"a-0/{LEADER_EPOCH_CHECKPOINT}"), (f"a-0/{START_CHECKPOINT}",)]
)  # fmt: skip
def test_a_restart_keeps_the_log_start(tmp_path: Path, clean: bool, lost: tuple[str, ...]) -> None:
    manager = Broker(tmp_path, config=TIERED).start()
    log = fill(new(manager, A0))
    log.offsets.maybe_increment_log_start_offset(2, "test")
    delete_uploaded_segments(log, lambda: 6)
    manager.shutdown() if clean else crash(manager)
    for name in lost:
        (tmp_path / name).unlink()
    manager = Broker(tmp_path, config=TIERED).start()
    assert starts(manager.get_log(A0)) == (2, 6)
    manager.shutdown()


@pytest.mark.parametrize("start", range(3, 9))
@pytest.mark.parametrize("is_file_lost", [False, True])
def test_local_records_that_a_crash_brings_back_have_their_epochs(
    tmp_path: Path, start: int, is_file_lost: bool
) -> None:
    harness = Harness(tmp_path, TIERED)
    log = fill(harness.open())
    delete_uploaded_segments(log, lambda: 2)
    log.offsets.maybe_increment_log_start_offset(start, "DeleteRecords")
    log.epoch_file.flush()
    log.close_handles()
    if is_file_lost:
        (harness.partition_dir / LEADER_EPOCH_CHECKPOINT).unlink()
    log = harness.open(clean=False, recovery_point=8)
    assert (starts(log), log.leader_epoch_cache.entries) == ((0, 2), [(1, 2), (2, 4), (3, 6)])


def test_a_restart_does_not_take_segments_deleted_below_the_log_start_for_uploaded(tmp_path: Path) -> None:
    harness = Harness(tmp_path, TIERED)
    log = fill(harness.open())
    delete_uploaded_segments(log, lambda: 2)
    log.offsets.maybe_increment_log_start_offset(6, "DeleteRecords")
    assert delete_old_segments(log) == 2
    log.close_handles()
    assert starts(harness.open(clean=False)) == (6, 6)


def test_a_log_that_becomes_tiered_while_its_broker_is_down_keeps_its_start(tmp_path: Path) -> None:
    harness = Harness(tmp_path, replace(SMALL, retention_bytes=100, retention_ms=-1))
    log = fill(harness.open())
    delete_old_segments(log)
    harness.stop(log)
    assert starts(Harness(tmp_path, TIERED).open()) == starts(log) == (4, 4)


@pytest.mark.parametrize("while_running", [True, False])
def test_disabling_moves_the_log_start_once_the_store_has_confirmed_it(tmp_path: Path, while_running: bool) -> None:
    harness = Harness(tmp_path, TIERED)
    log = fill(harness.open())
    delete_uploaded_segments(log, lambda: 4)
    if while_running:
        log.update_config(DISABLED)
    else:
        harness.stop(log)
        log = Harness(tmp_path, DISABLED).open()
    assert (starts(log), log.config.remote_storage_enable) == ((0, 4), True)
    leave_store(log, log.config)
    assert log.config == DISABLED
    assert (starts(log), log.leader_epoch_cache.earliest_entry) == ((4, 4), (2, 4))
    harness.stop(log)
    assert starts(harness.open()) == (4, 4)


@pytest.mark.parametrize("while_running", [True, False])
@pytest.mark.parametrize(("uploaded", "stays_tiered"), [(4, True), (0, False)])
def test_configs_that_went_back_give_up_no_remote_record(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, while_running: bool, uploaded: int, stays_tiered: bool
) -> None:
    harness = Harness(tmp_path, TIERED)
    log = fill(harness.open())
    delete_uploaded_segments(log, lambda: uploaded)
    if while_running:
        log.update_config(SMALL)
    else:
        harness.stop(log)
        log = Harness(tmp_path).open()
    assert log.config.remote_storage_enable == log.config.remote_log_copy_disable == stays_tiered
    assert ("stays tiered without uploads" in caplog.text) == stays_tiered
    log.update_config(TIERED)
    assert (starts(log), log.config) == ((0, uploaded), TIERED)


# ---- continuing after remote segments

EPOCHS = [EpochEntry(5, 0), EpochEntry(6, 5), EpochEntry(7, 50), EpochEntry(8, 100)]


def snapshot_with_an_open_transaction(directory: Path) -> bytes:
    log = Harness(directory).open()
    append(log, *[b"v"] * 20)
    in_transaction(log, 7)
    return producer_snapshot_at(log, 21)


def test_a_log_continues_after_remote_segments(tmp_path: Path) -> None:
    harness = Harness(tmp_path / "log", TIERED)
    log = fill(harness.open())
    start_after_remote(log, 100, 10, EPOCHS, snapshot_with_an_open_transaction(tmp_path / "other"))
    for _ in range(2):
        assert (starts(log), log.high_watermark, log.log_end_offset) == ((10, 100), 100, 100)
        assert log.leader_epoch_cache.entries == [(6, 10), (7, 50)]
        assert (producers(log), log.last_stable_offset) == ([(7, 0, 20)], 20)
        log.close_handles()
        log = harness.open(clean=False)


@pytest.mark.parametrize(
    ("config", "start", "snapshot", "error"),
    [
        (SMALL, 0, NO_PRODUCERS, LogError),
        (TIERED, 101, NO_PRODUCERS, LogError),
        (TIERED, 0, b"x", CorruptSnapshotError),
    ],
)
def test_a_refused_continuation_changes_nothing(
    tmp_path: Path, config: LogConfig, start: int, snapshot: bytes, error: type[Exception]
) -> None:
    harness = Harness(tmp_path, config)
    log = fill(harness.open())
    with pytest.raises(error):
        start_after_remote(log, 100, start, EPOCHS, snapshot)
    assert (len(contents(log)), harness.failures) == (8, [])


# ---- crashes


def crash_points(harness: Harness, work: Callable[[], object]) -> list[PartitionLog]:
    """The logs that a start finds after a kill before each rename, removal or sync of `work`, and at its end."""
    copies: list[Path] = []

    def copy() -> None:
        copies.append(harness.directory.with_name(f"crash-{len(copies)}"))
        shutil.copytree(harness.directory, copies[-1])

    def after_a_copy(really: Callable[..., None], *arguments: object) -> None:
        copy()
        really(*arguments)

    with pytest.MonkeyPatch.context() as patch:
        for name in ("fsync", "replace", "rename", "unlink"):
            patch.setattr(os, name, partial(after_a_copy, getattr(os, name)))
        work()
    copy()
    return [Harness(each, harness.config).open(clean=False) for each in copies]


def test_a_crash_during_local_retention(tmp_path: Path) -> None:
    harness = Harness(tmp_path / "log", TIERED)
    log = harness.open()
    in_transaction(log, 7)
    fill(log)
    found = crash_points(harness, lambda: delete_uploaded_segments(log, lambda: 7))
    assert {starts(each) for each in found} == {(0, 0), (0, 3), (0, 5), (0, 7)}
    for each in found:
        assert (each.log_end_offset, producers(each)) == (9, [(7, 0, 0)])
        assert each.leader_epoch_cache.entries == log.leader_epoch_cache.entries


def test_a_crash_while_continuing_after_remote_segments(tmp_path: Path) -> None:
    harness = Harness(tmp_path / "log", TIERED)
    log = fill(harness.open())
    delete_uploaded_segments(log, lambda: 4)
    snapshot = snapshot_with_an_open_transaction(tmp_path / "other")
    found = crash_points(harness, lambda: start_after_remote(log, 100, 1, EPOCHS, snapshot))
    assert {(*starts(each), each.log_end_offset) for each in found} == {
        (0, 4, 8), (0, 4, 6), (0, 0, 0), (1, 1, 1), (1, 100, 100),
    }  # fmt: skip
    for each in found:
        is_done = each.log_end_offset == 100
        assert producers(each) == ([(7, 0, 20)] if is_done else [])
        assert (each.leader_epoch_cache.entries == [(5, 1), (6, 5), (7, 50)]) == is_done


def test_a_crash_during_a_truncation_below_the_local_start(tmp_path: Path) -> None:
    harness = Harness(tmp_path / "log", TIERED)
    log = fill(harness.open())
    delete_uploaded_segments(log, lambda: 4)
    found = crash_points(harness, lambda: cut_tail(log, 3))
    assert {(*starts(each), each.log_end_offset) for each in found} == {(0, 4, 8), (0, 4, 6), (0, 0, 0)}


@pytest.mark.parametrize("config", [TIERED, SMALL], ids=["tiered", "not tiered"])
def test_a_crash_during_a_truncation_leaves_no_gap(tmp_path: Path, config: LogConfig) -> None:
    harness = Harness(tmp_path / "log", config)
    log = fill(harness.open())
    before = contents(log)
    found = crash_points(harness, lambda: cut_tail(log, 2))
    for each in found:
        assert contents(each) == before[: each.log_end_offset]
    assert {each.log_end_offset for each in found} == {2, 4, 6, 8}


@pytest.mark.parametrize("uploaded", [0, 4])
def test_a_crash_while_skipping_to_the_leaders_start_claims_no_remote_records(tmp_path: Path, uploaded: int) -> None:
    harness = Harness(tmp_path / "log", TIERED)
    log = fill(harness.open())
    log.epoch_file.flush()
    delete_uploaded_segments(log, lambda: uploaded)
    found = crash_points(harness, lambda: start_over(log, 100))
    assert {starts(each) for each in found} == {(0, uploaded), (100, 100)}
    for each in found:
        assert all(entry.start_offset >= each.log_start_offset for entry in each.leader_epoch_cache.entries)


# ---- against a log that keeps everything


class Pair:
    """A tiered log that follows a log without retention, and must agree with it on all that is not records."""

    def __init__(self, directory: Path, seed: int) -> None:
        self.random = random.Random(seed)
        self.whole = Harness(directory / "whole", replace(SMALL, retention_ms=-1)).open()
        self.harness = Harness(directory / "tiered", TIERED)
        self.log = self.harness.open()
        self.epoch = 0

    def write(self) -> None:
        producer = self.random.randrange(4)
        entry = self.whole.producers.last_entry(producer)
        if producer == 0:
            append(self.whole, b"x" * self.random.randrange(400), epoch=self.epoch)
        elif entry is not None and entry.current_txn_first_offset is not None and self.random.random() < 0.4:
            abort(self.whole, producer, self.epoch)
        else:
            in_transaction(self.whole, producer, self.epoch)

    def elect(self) -> None:
        offset = max(self.whole.log_start_offset, self.whole.log_end_offset - self.random.randrange(8))
        self.epoch += 1
        cut_tail(self.whole, offset)
        cut_tail(self.log, offset)

    def rebuild(self) -> None:
        whole = self.whole
        offset = self.random.randint(whole.log_start_offset, whole.log_end_offset)
        epochs, snapshot = whole.leader_epoch_cache.entries, producer_snapshot_at(whole, offset)
        start_after_remote(self.log, offset, whole.log_start_offset, epochs, snapshot)

    def retain(self) -> None:
        covered = self.random.randint(0, self.log.log_end_offset)
        delete_old_segments(self.log)
        delete_uploaded_segments(self.log, lambda: covered)
        self.harness.tick()

    def restart(self) -> None:
        clean = self.random.random() < 0.5
        self.harness.stop(self.log) if clean else self.log.close_handles()
        self.log = self.harness.open(clean=clean, recovery_point=self.random.choice([0, self.log.recovery_point]))

    def catch_up(self) -> None:
        while self.log.log_end_offset < self.whole.log_end_offset:
            found = self.whole.read(self.log.log_end_offset, 1, min_one_message=True).records
            self.log.append_as_follower(found.read())
            found.release()
        for log in (self.whole, self.log):
            log.offsets.update_high_watermark(log.log_end_offset)


@pytest.mark.parametrize("seed", sized.seeds(8))
def test_a_tiered_log_agrees_with_one_that_keeps_everything(tmp_path: Path, seed: int) -> None:
    pair = Pair(tmp_path, seed)
    steps = [pair.write] * 12 + [pair.retain] * 3 + [pair.restart] * 2 + [pair.elect, pair.rebuild]
    local_starts = set()
    for _ in range(120):
        pair.random.choice(steps)()
        assert pair.log.log_start_offset == 0
        pair.catch_up()
        log, whole = pair.log, pair.whole
        local_starts.add(start := log.local_log_start_offset)
        assert log.leader_epoch_cache.entries == whole.leader_epoch_cache.entries
        assert (producers(log), log.last_stable_offset) == (producers(whole), whole.last_stable_offset)
        assert contents(log, start) == contents(whole, start)
    assert len(local_starts) > 3
    assert pair.harness.failures == []
