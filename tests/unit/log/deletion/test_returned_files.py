"""Segment files that return below the start are set aside, unless their records were deleted."""

import pytest

from odradek.log.deletion import cuts
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.files.checkpoint import write_recorded_start
from odradek.log.management.set_aside import copy_set_aside, has_same_set_aside, remove_set_aside
from odradek.log.partition.damage import stored_from
from odradek.log.partition.local.sealing import seal_segment
from tests.unit.log.deletion.test_cuts import RECORDS, filled, killed_after_each_disk_call
from tests.unit.log.harness import Harness, contents, files_of
from tests.unit.log.partition.test_recorded_start import opened

START = 12


class Parked:
    """The first two of four segments are gone, and the log has passed them."""

    def __init__(self, tmp_path, pattern=".*", deleted_before=0):
        self.harness = harness = filled(tmp_path / "log")
        harness.env.seals_segments = True
        log = opened(harness)
        log.offsets.maybe_increment_log_start_offset(deleted_before, "DeleteRecords")
        log.start_file.store()
        for segment in log.segments:
            seal_segment(log.access, segment)
        harness.stop(log)
        paths = [path for base in (0, 6) for path in harness.partition_dir.glob(f"{base:020d}{pattern}")]
        self.files = {path: path.read_bytes() for path in paths}
        self.segments = [data for path, data in self.files.items() if path.suffix == ".log"]
        for path in paths:
            path.unlink()
        self.log = opened(harness)
        self.log.offsets.pass_missing_files(stored_from(self.log), "no copy")
        assert self.log.recorded_start == START
        self.log.start_file.store()

    def put_back(self, only=""):
        for path, data in self.files.items():
            if only in path.name:
                path.write_bytes(data)

    def restart(self, **options):
        self.log.start_file.store()
        self.harness.stop(self.log)
        self.log = opened(self.harness, **options)


def set_aside(harness):
    found = sorted(files_of(harness).items())
    return {name.split(".")[1]: data for name, data in found if name.endswith(".salvaged")}


def bases(harness):
    return [int(path.stem) for path in sorted(harness.partition_dir.glob("*.log"))]


@pytest.mark.parametrize("pattern", [".log", ".*"])
@pytest.mark.parametrize("only", ["", ".log"])
@pytest.mark.parametrize("then", ["retention", "start", "crash"])
def test_files_that_return_are_set_aside_and_not_served(tmp_path, pattern, only, then):
    parked = Parked(tmp_path, pattern)
    parked.put_back(only)
    if then == "retention":
        delete_old_segments(parked.log)
    else:
        parked.restart(clean=then == "start")
    parked.harness.tick(10**6)
    assert set_aside(parked.harness) == dict(zip(["committed-0-5", "committed-6-11"], parked.segments, strict=True))
    assert (bases(parked.harness), parked.log.notes.committed_aside) == ([12, 18], START)
    parked.log.offsets.lower_unrecorded_start(0)
    assert contents(parked.log) == RECORDS[START:]
    assert not parked.harness.failures


@pytest.mark.parametrize("pattern", [".log", ".*"])
def test_nothing_is_set_aside_while_nothing_returns(tmp_path, pattern):
    parked = Parked(tmp_path, pattern)
    delete_old_segments(parked.log)
    parked.restart()
    assert (set_aside(parked.harness), parked.log.deleted_below, parked.log.recorded_start) == ({}, 0, START)


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(
    ("before", "after", "kept"),
    [
        (3, 0, ["committed-3-5", "committed-6-11"]),
        (0, 6, ["committed-6-11"]),
        (0, 9, ["committed-9-11"]),
        (0, START, []),
        (0, 15, []),
    ],
)
def test_records_that_were_deleted_are_not_kept(tmp_path, before, after, kept, is_running):
    parked = Parked(tmp_path, deleted_before=before)
    parked.log.offsets.maybe_increment_log_start_offset(after, "DeleteRecords")
    parked.put_back()
    if is_running:
        delete_old_segments(parked.log)
    parked.restart()
    delete_old_segments(parked.log)
    assert (list(set_aside(parked.harness)), bases(parked.harness)) == (kept, [12, 18])
    assert (parked.harness.partition_dir / "missing-log-front").exists() == bool(kept)


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(("deleted", "kept"), [(0, ["committed-0-5"]), (8, [])])
def test_a_file_that_returns_alone_is_judged_by_its_own_records(tmp_path, deleted, kept, is_running):
    parked = Parked(tmp_path)
    parked.log.offsets.maybe_increment_log_start_offset(deleted, "DeleteRecords")
    parked.put_back(f"{0:020d}")
    if is_running:
        delete_old_segments(parked.log)
    parked.restart()
    assert list(set_aside(parked.harness)) == kept


def test_a_file_that_is_still_being_copied_is_kept_with_what_follows(tmp_path):
    parked = Parked(tmp_path)
    with (parked.harness.partition_dir / f"{6:020d}.log").open("wb", buffering=0) as file:
        delete_old_segments(parked.log)
        file.write(parked.segments[1][:30])
        delete_old_segments(parked.log)
        file.write(parked.segments[1][30:])
    assert set_aside(parked.harness) == {"committed-6-11": parked.segments[1]}


def test_a_later_deletion_leaves_the_files_that_are_set_aside(tmp_path):
    parked = Parked(tmp_path)
    parked.put_back()
    parked.restart()
    parked.log.offsets.maybe_increment_log_start_offset(18, "DeleteRecords")
    assert delete_old_segments(parked.log) == 1
    assert list(set_aside(parked.harness).values()) == parked.segments


@pytest.mark.parametrize("pattern", [".log", ".*"])
def test_a_kill_at_any_step_of_setting_aside_loses_no_file(tmp_path, pattern):
    parked = Parked(tmp_path, pattern)
    parked.put_back()
    _, copies = killed_after_each_disk_call(parked.harness, lambda: delete_old_segments(parked.log))
    for copy in copies:
        log = opened(copy, clean=False)
        assert (list(set_aside(copy).values()), log.notes.committed_aside) == (parked.segments, START)
        assert contents(log) == RECORDS[START:]


def test_a_kill_at_any_step_of_recording_a_start_never_takes_a_loss_for_a_deletion_or_the_reverse(tmp_path):
    harness = filled(tmp_path / "log")
    log = opened(harness)

    def work():
        log.offsets.pass_missing_files(6, "no copy")
        log.start_file.store()
        log.offsets.maybe_increment_log_start_offset(3, "DeleteRecords")
        log.offsets.pass_missing_files(12, "no copy")
        log.start_file.store()
        log.offsets.maybe_increment_log_start_offset(18, "DeleteRecords")
        log.start_file.store()

    _, copies = killed_after_each_disk_call(harness, work)
    found = {(each.deleted_below, each.recorded_start) for each in (opened(copy, clean=False) for copy in copies)}
    assert found == {(0, 0), (0, 6), (3, 6), (3, 12), (12, 12), (18, 18)}


def test_a_start_that_an_earlier_release_has_moved_further_is_a_deletion(tmp_path):
    parked = Parked(tmp_path)
    parked.harness.stop(parked.log)
    write_recorded_start(str(parked.harness.partition_dir), 18, 3)
    parked.put_back()
    log = opened(parked.harness)
    assert (log.deleted_below, delete_old_segments(log), set_aside(parked.harness)) == (18, 3, {})
    assert not (parked.harness.partition_dir / "missing-log-front").exists()


def test_a_damaged_record_of_the_missing_front_keeps_the_files(tmp_path):
    parked = Parked(tmp_path, deleted_before=3)
    parked.harness.stop(parked.log)
    (parked.harness.partition_dir / "missing-log-front").write_bytes(b"0\n")
    parked.put_back()
    opened(parked.harness)
    assert list(set_aside(parked.harness).values()) == parked.segments


def test_a_cut_below_a_passed_start_lowers_it(tmp_path):
    parked = Parked(tmp_path)
    cuts.start_over(parked.log, 0)
    parked.restart()
    assert (parked.log.recorded_start, parked.log.start.missing_below) == (0, 0)


@pytest.mark.parametrize("offset", [0, 6])
def test_a_kill_at_any_step_of_such_a_cut_turns_no_passed_record_into_a_deleted_one(tmp_path, offset):
    parked = Parked(tmp_path)
    _, copies = killed_after_each_disk_call(parked.harness, lambda: cuts.start_over(parked.log, offset))
    assert {opened(copy, clean=False).deleted_below for copy in copies} == {0}


def copy_all(source, target):
    while copy_set_aside(source, target, 100) is not None:
        pass


def test_a_copy_of_the_files_is_finished_after_a_kill_at_any_step(tmp_path):
    parked, harness = Parked(tmp_path), Harness(tmp_path / "other" / "log")
    parked.put_back()
    parked.restart()
    target = harness.open()
    assert not has_same_set_aside(parked.log, target)
    _, copies = killed_after_each_disk_call(harness, lambda: copy_all(parked.log, target))
    for copy in copies:
        assert set(set_aside(copy).values()) <= set(parked.segments)
        copy_all(parked.log, again := copy.open(clean=False))
        assert has_same_set_aside(parked.log, again)
        assert set_aside(copy) == set_aside(parked.harness)


@pytest.mark.parametrize("steps", [1, 100])
def test_a_file_that_is_removed_during_a_move_does_not_come_back(tmp_path, steps):
    parked, harness = Parked(tmp_path), Harness(tmp_path / "other")
    parked.put_back()
    parked.restart()
    target = harness.open()
    for _ in range(steps):
        copy_set_aside(parked.log, target, 100)
    remove_set_aside(parked.log, files_of(parked.harness), "they have been read")
    copy_all(parked.log, target)
    assert not [name for name in files_of(harness) if ".salvaged" in name]
