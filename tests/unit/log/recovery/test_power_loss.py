"""What a loss of power can leave of a log, whose files reach the disk each by itself."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from odradek.log.deletion.cuts import cut_tail, start_over
from odradek.log.files.seals import SEAL_SUFFIX, read_seal, unseal
from odradek.log.integrity.scrubbing import scrub_segment
from odradek.log.management.scrubber import POSITION_FILE
from odradek.log.partition.leader_epoch import LEADER_EPOCH_CHECKPOINT
from odradek.log.partition.partition_log import PartitionLog
from tests.unit.log.harness import SMALL, Harness, append, batch, contents, syncs
from tests.unit.log.management.manager_harness import A0, Broker, crash, new


@pytest.mark.parametrize("cut", [cut_tail, start_over])
def test_a_truncation_is_synced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cut: Callable[[PartitionLog, int], object]
) -> None:
    log = Harness(tmp_path).open()
    for _ in range(3):
        append(log, b"old")
    log.flush()
    synced = syncs(monkeypatch)
    cut(log, 2)
    assert set(synced) >= {Path(log.active_segment.path).name, log.local.name}


@pytest.mark.parametrize(
    "stored",
    ["1 0", "1 0,2 1", "1 0,3 1", "1 0,3 3", "1 0,5 2", "1 0,2 2", "1 0,3 2,4 3", "2 0", "1 0,3 2"],
)
def test_batches_correct_the_file_of_leader_epochs(tmp_path: Path, stored: str) -> None:
    harness = Harness(tmp_path)
    log = harness.open()
    for epoch in (1, 1, 3, 3):
        append(log, b"v", epoch=epoch)
    log.close_handles()
    lines = stored.split(",")
    file = harness.partition_dir / LEADER_EPOCH_CHECKPOINT
    file.write_text("\n".join(["0", str(len(lines)), *lines, ""]))
    assert harness.open(clean=False).leader_epoch_cache.entries == [(1, 0), (3, 2)]
    assert file.read_text() == "0\n2\n1 0\n3 2\n"


@pytest.mark.parametrize(
    ("kept", "recovery_point", "log_start", "gap"),
    [(1, 0, 0, 1), (0, 0, 0, 0), (1, 1, 0, 1), (1, 2, 2, 1), (3, 0, 0, None), (1, 3, 0, None), (1, 0, 3, None)],
)
def test_a_segment_without_its_end_is_noticed_and_nothing_is_dropped(
    tmp_path: Path, kept: int, recovery_point: int, log_start: int, gap: int | None
) -> None:
    harness = Harness(tmp_path)
    log = harness.open()
    for _ in range(3):
        append(log, b"v")
    log.roll()
    append(log, b"last")
    log.close_handles()
    os.truncate(log.segments[0].path, kept * len(batch(b"v")))
    found = harness.open(clean=False, recovery_point=recovery_point, log_start_offset=log_start)
    assert found.losses.gap_offset == gap
    assert contents(found)[-1] == (3, b"last")


def test_a_gap_is_found_again_after_a_stop_in_good_order(tmp_path: Path) -> None:
    manager = Broker(tmp_path).start()
    log = new(manager, A0)
    append(log, b"lost")
    log.roll()
    append(log, b"kept")
    crash(manager)
    os.truncate(log.segments[0].path, 0)
    unseal(log.directory, [0])  # it had not been flushed
    for _ in range(2):
        manager = Broker(tmp_path).start()
        assert [each.losses.gap_offset for each in manager.all_logs()] == [0]
        manager.shutdown()


def test_an_old_segment_whose_index_is_rebuilt_drops_no_later_epochs(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    log = harness.open()
    for epoch in (1, 3):
        append(log, b"v", epoch=epoch)
        log.roll()
    harness.stop(log)
    (harness.partition_dir / LEADER_EPOCH_CHECKPOINT).write_text("0\n2\n2 0\n3 1\n")
    os.unlink(log.segments[0].offset_index.path)
    assert harness.open().latest_epoch == 3


def test_leader_epochs_that_a_killed_process_wrote_are_synced_by_the_next_flush(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness = Harness(tmp_path)
    log = harness.open()
    append(log, b"a", epoch=3)
    log.epoch_file.store()
    log.close_handles()
    log = harness.open(clean=False)
    synced = syncs(monkeypatch)
    log.flush()
    assert "leader-epoch-checkpoint.tmp" in synced


FIRST_SEGMENT = {f"{0:020d}.{suffix}" for suffix in ("log", "index", "timeindex")}


def crashed_after_a_flush(directory, *, rolls=False):
    harness = Harness(directory, replace(SMALL, index_interval_bytes=1))
    log = harness.open()
    for _ in range(2):
        append(log, b"v")
    if rolls:
        log.roll()
    log.flush()
    log.close_handles()
    return harness, Path(log.segments[0].path)


def test_the_removal_of_a_torn_tail_is_synced(tmp_path, monkeypatch):
    """A second loss of power would bring it back, among or below records that have the same offsets."""
    harness, path = crashed_after_a_flush(tmp_path)
    path.write_bytes(path.read_bytes() + batch(b"torn")[:-2])
    synced = syncs(monkeypatch)
    harness.open(clean=False, recovery_point=2)
    assert set(synced) >= FIRST_SEGMENT


def test_indexes_that_are_rebuilt_below_the_recovery_point_are_synced(tmp_path, monkeypatch):
    harness, path = crashed_after_a_flush(tmp_path, rolls=True)
    path.with_suffix(".index").unlink()
    synced = syncs(monkeypatch)
    harness.open(clean=False, recovery_point=2)
    assert synced[synced.index(f"{path.stem}.index.tmp") + 1] == path.parent.name


def test_a_recovered_segment_that_ends_at_the_recovery_point_is_synced_when_it_rolls(tmp_path, monkeypatch):
    harness, _ = crashed_after_a_flush(tmp_path)
    synced = syncs(monkeypatch)
    log = harness.open(clean=False, recovery_point=2)
    assert FIRST_SEGMENT.isdisjoint(synced)
    log.local.roll()
    assert set(synced) >= FIRST_SEGMENT


@pytest.mark.parametrize("left", [lambda data: b"", lambda data: bytes(len(data))], ids=["nothing", "zeros"])
@pytest.mark.parametrize("is_clean", [False, True])
def test_a_seal_that_has_not_reached_the_disk_is_damage_only_after_a_clean_stop(tmp_path, caplog, left, is_clean):
    broker = Broker(tmp_path)
    log = new(broker.start(), A0)
    for _ in range(2):
        append(log, b"v")
        log.roll()
    broker.tick(0)
    broker.manager.maintenance.checkpoint(str(tmp_path))
    broker.manager.shutdown() if is_clean else crash(broker.manager)
    torn, intact = sorted(tmp_path.glob(f"*/*{SEAL_SUFFIX}"))
    torn.write_bytes(left(torn.read_bytes()))
    log = Broker(tmp_path).start().get_log(A0)
    scrub_segment(log, 0)
    assert ("damaged" in caplog.text, intact.exists(), read_seal(log.directory, 0).end_offset) == (is_clean, True, 1)


def test_a_position_of_the_scrub_that_has_not_reached_the_disk_is_no_damage(tmp_path, caplog):
    (tmp_path / POSITION_FILE).touch()
    Broker(tmp_path).start().scrubber.resume()
    assert "damaged" not in caplog.text
