"""Only retention and DeleteRecords move the start below which a broker deletes records."""

import pytest

from odradek.log.deletion import cuts
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.directory.log_dir import LogDir
from odradek.log.files.checkpoint import read_recorded_start, write_recorded_start
from odradek.log.partition.damage import stored_from
from odradek.log.partition.local.background import DELAY_MS
from odradek.log.partition.start import file
from odradek.log.partition.start.events import Moved
from odradek.log.tools.verify import Severity, Verifier
from tests.unit.log.deletion.test_cuts import END, RECORDS, filled, killed_after_each_disk_call
from tests.unit.log.harness import append, contents, files_of


def opened(harness, **options):
    """As a broker opens it."""
    harness.env.records_starts = True
    log = harness.open(**options)
    log.offsets.update_high_watermark(log.log_end_offset)
    return log


def trimmed(directory, offset):
    harness = filled(directory)
    log = opened(harness)
    log.offsets.maybe_increment_log_start_offset(offset, "DeleteRecords")
    delete_old_segments(log)
    harness.stop(log)
    return harness


def test_the_start_is_recorded_before_a_segment_goes(tmp_path):
    harness = filled(tmp_path / "log")
    log = opened(harness)
    log.offsets.maybe_increment_log_start_offset(13, "DeleteRecords")

    deleted, copies = killed_after_each_disk_call(harness, lambda: delete_old_segments(log))

    assert deleted == 2
    starts = {
        (found.recorded_start, found.log_start_offset) for found in (opened(each, clean=False) for each in copies)
    }
    assert starts == {(0, 0), (13, 13)}


def test_a_checkpointed_start_hides_records_and_deletes_none(tmp_path):
    log = opened(filled(tmp_path), log_start_offset=20)
    assert (log.recorded_start, log.log_start_offset, delete_old_segments(log)) == (0, 20, 0)
    log.offsets.lower_unrecorded_start(2)
    assert contents(log, log.log_start_offset) == RECORDS[2:]
    assert log.leader_epoch_cache.epoch_at(2) == 0


def test_deleting_up_to_a_start_that_is_not_recorded_records_it(tmp_path):
    log = opened(filled(tmp_path), log_start_offset=20)
    assert not log.offsets.maybe_increment_log_start_offset(20, "DeleteRecords")
    assert (log.recorded_start, delete_old_segments(log)) == (20, 3)


def test_a_recorded_start_is_never_lowered_for_another_replica(tmp_path):
    log = opened(trimmed(tmp_path, 8))
    log.offsets.lower_unrecorded_start(0)
    assert log.log_start_offset == 8


def test_a_record_with_any_byte_changed_is_ignored_and_reported(tmp_path):
    harness = trimmed(tmp_path, 8)
    path, data = harness.partition_dir / "recorded-log-start", files_of(harness)["recorded-log-start"]
    for at in range(len(data)):
        path.write_bytes(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :])
        log = opened(harness)
        assert (log.recorded_start, log.log_start_offset) == (0, 6)
        harness.stop(log)
    found = [each for each in Verifier().verify(harness.partition_dir) if each.path == str(path)]
    assert [each.severity for each in found] == [Severity.WARNING]


@pytest.mark.parametrize("cut", [cuts.cut_tail, cuts.start_over])
@pytest.mark.parametrize("offset", [2, 6])
def test_a_cut_below_the_recorded_start_lowers_it(tmp_path, cut, offset):
    harness = trimmed(tmp_path, 8)
    cut(opened(harness), offset)
    assert opened(harness, clean=False).start_file.on_disk.recorded == offset


def test_a_record_is_void_once_another_release_has_rewritten_the_log_below_it(tmp_path):
    harness = trimmed(tmp_path, 8)
    harness.env.records_starts = False
    log = harness.open()
    cuts.start_over(log, 0)
    append(log, *[b"new"] * 10, epoch=9)
    harness.stop(log)
    assert [(log.recorded_start, log.log_start_offset) for log in (opened(harness), opened(harness))] == [(0, 0)] * 2


def test_a_log_that_ends_within_a_batch_after_a_clean_stop_is_recovered(tmp_path):
    harness = filled(tmp_path)
    last = harness.partition_dir / f"{18:020d}.log"
    last.write_bytes(last.read_bytes()[:-5])
    log = opened(harness, recovery_point=END)
    assert (log.losses.is_shortened, log.log_end_offset) == (True, END - 2)
    assert log.active_segment.size == (last.with_name(f"{12:020d}.log").stat().st_size // 3) * 2


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize("content", [None, "0\n1\n0 0\n", "0\n2\n0 0\n1 6\n", "0\n2\n2 12\n3 18\n"])
def test_leader_epochs_that_are_lost_or_older_are_rebuilt(tmp_path, content, clean):
    harness = filled(tmp_path)
    path = harness.partition_dir / "leader-epoch-checkpoint"
    path.unlink() if content is None else path.write_text(content)
    log = opened(harness, clean=clean, recovery_point=END if clean else 18)
    assert log.leader_epoch_cache.entries == [(0, 0), (1, 6), (2, 12), (3, 18)]


def purge(log, offset):
    log.offsets.maybe_increment_log_start_offset(offset, "DeleteRecords")


def test_purges_on_a_slow_disk_queue_one_write_of_each_file(tmp_path, monkeypatch):
    harness, queued = filled(tmp_path), []
    log = opened(harness)
    harness.tick(DELAY_MS)
    monkeypatch.setattr(LogDir, "submit", lambda self, lane, work: queued.append(work))
    for offset in range(1, END):
        purge(log, offset)
        harness.tick(DELAY_MS)
    assert len(queued) == 2
    for work in queued:
        work()
    assert read_recorded_start(log.directory) == (END - 1, 3)
    assert files_of(harness)["leader-epoch-checkpoint"] == b"0\n1\n3 %d\n" % (END - 1)


def test_a_purge_during_a_write_is_stored_by_the_next_one(tmp_path, monkeypatch):
    harness, written = filled(tmp_path), []
    log = opened(harness)

    def write(directory, offset, epoch):
        written.append(offset)
        if offset == 2:
            purge(log, 4)
            purge(log, 6)

    monkeypatch.setattr(file, "write_recorded_start", write)
    purge(log, 2)
    for _ in range(4):
        harness.tick(DELAY_MS)
    assert written == [2, 6]


@pytest.mark.parametrize("has_cut_epochs", [False, True])
def test_a_power_cut_that_ends_the_log_below_its_start_keeps_the_deletion_of_whole_segments(tmp_path, has_cut_epochs):
    harness = trimmed(tmp_path, 8)
    log = opened(harness)
    purge(log, END - 1)
    log.start_file.store()
    if has_cut_epochs:
        log.epoch_file.store()
    log.close_handles()
    last = harness.partition_dir / f"{18:020d}.log"
    last.write_bytes(last.read_bytes()[: last.stat().st_size // 3])
    for _ in range(3):
        log.close_handles()
        log = opened(harness, clean=False)
        assert (log.deleted_below, log.log_start_offset, stored_from(log), log.log_end_offset) == (6, 6, 6, 20)
    append(log, *[b"new"] * 5, epoch=4)
    log.close_handles()
    assert contents(opened(harness, clean=False)) == RECORDS[6:20] + [(offset, b"new") for offset in range(20, 25)]


@pytest.mark.parametrize("epoch", [3, 7])
@pytest.mark.parametrize("start", [0, 8])
def test_a_stale_start_beyond_the_end_deletes_nothing_even_if_the_load_is_killed(tmp_path, start, epoch):
    harness = trimmed(tmp_path / "log", start)
    write_recorded_start(str(harness.partition_dir), END + 2, epoch)

    _, copies = killed_after_each_disk_call(harness, lambda: opened(harness, log_start_offset=start).close_handles())

    assert copies
    for each in (harness, *copies):
        log = opened(each, clean=False, log_start_offset=start)
        assert (delete_old_segments(log), log.deleted_below, log.log_start_offset) == (0, start, start)
        append(log, *[b"new"] * 5, epoch=3)  # the log grows past the stale start
        log.close_handles()
        log = opened(each, clean=False)
        assert contents(log, log.log_start_offset)[:-5] == RECORDS[start:]


def test_a_start_keeps_its_epoch_if_the_log_forgets_it_before_the_write(tmp_path):
    log = opened(filled(tmp_path))
    purge(log, END)
    cuts.cut_tail(log, END)
    log.start_file.store()
    assert (log.latest_epoch, read_recorded_start(log.directory)) == (None, (END, 3))


def test_the_copy_of_an_emptied_log_stores_the_epoch_of_its_start(tmp_path):
    source, copy = opened(trimmed(tmp_path / "a", END)), opened(filled(tmp_path / "b"))
    cuts.start_over(copy, END)
    purge(copy, END)
    copy.start_file.store()
    copy.offsets.change_start(Moved(source.start))
    copy.start_file.store()
    assert read_recorded_start(copy.directory) == (END, 3)


@pytest.mark.parametrize("has_epochs", [False, True])
def test_a_start_beyond_the_end_deletes_no_records_of_a_later_epoch(tmp_path, has_epochs):
    harness = filled(tmp_path)
    write_recorded_start(str(harness.partition_dir), END + 10, 2)
    if not has_epochs:
        (harness.partition_dir / "leader-epoch-checkpoint").unlink()
    log = opened(harness)
    assert (delete_old_segments(log), contents(log), read_recorded_start(log.directory)[0]) == (0, RECORDS, 0)
