"""Each cut of a log gives up the offsets that it names, and a kill after any of its disk calls leaves a sound log."""

import sys
from dataclasses import replace

import pytest

from odradek.log.deletion import cuts
from odradek.log.management.set_aside import remove_set_aside, set_aside_sizes, superseding
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.producers.snapshot import encode_snapshot
from tests.unit.log.harness import SMALL, Harness, append, contents, files_of

TIERED = replace(SMALL, remote_storage_enable=True)
END = 24
RECORDS = [(offset, b"%02d" % offset) for offset in range(END)]
PRODUCER = 7


def filled(directory, config=SMALL):
    """Four segments, each with an epoch of its own and three batches of two records. A sequence is its offset."""
    harness = Harness(directory, config)
    log = harness.open()
    for (offset, first), (_, second) in zip(RECORDS[::2], RECORDS[1::2], strict=True):
        if offset and offset % 6 == 0:
            log.roll()
        append(log, first, second, epoch=offset // 6, producer_id=PRODUCER, producer_epoch=0, base_sequence=offset)
    harness.stop(log)
    return harness


def killed_after_each_disk_call(harness, work):
    """The result of `work`, and a copy of each state that the partition's directory had meanwhile."""
    states = []

    def record(frame, event, function):
        if event == "c_return" and function.__module__ in ("posix", "io", "_io"):
            files = files_of(harness)
            if files not in states:
                states.append(files)

    previous = sys.getprofile()
    sys.setprofile(record)
    try:
        result = work()
    finally:
        sys.setprofile(previous)
    assert len(states) > 5
    copies = [Harness(harness.directory.with_name(f"step-{step}"), harness.config) for step in range(len(states))]
    for copy, files in zip(copies, states, strict=True):
        copy.partition_dir.mkdir(parents=True)
        for name, data in files.items():
            (copy.partition_dir / name).write_bytes(data)
    return result, copies


def checked_records(log):
    """The log's records, once its leader epochs and its producer have been found to agree with them."""
    records, entry = contents(log, log.local_log_start_offset), log.producers.last_entry(PRODUCER)
    assert log.losses.gap_offset is None
    assert (entry and entry.last_sequence) == (records[-1][0] if records else None)
    assert all(log.leader_epoch_cache.epoch_at(offset) == offset // 6 for offset, _ in records)
    log.close()
    return records


def after_remote(log):
    return cuts.start_after_remote(log, 100, 0, [EpochEntry(9, 0)], encode_snapshot([]))


@pytest.mark.parametrize(
    ("config", "cut", "given_up", "end"),
    [
        pytest.param(SMALL, lambda log: cuts.cut_tail(log, 8), range(8, END), 8, id="tail"),
        pytest.param(SMALL, lambda log: cuts.cut_tail(log, 6), range(6, END), 6, id="tail at a segment"),
        pytest.param(TIERED, lambda log: cuts.cut_tail(log, 0), range(END), 0, id="whole tail"),
        pytest.param(SMALL, lambda log: cuts.start_over(log, 100), range(END), 100, id="over"),
        pytest.param(SMALL, lambda log: cuts.start_over(log, 12), range(END), 12, id="over at a segment"),
        pytest.param(TIERED, lambda log: cuts.start_over(log, 100), range(END), 100, id="over, tiered"),
        pytest.param(TIERED, after_remote, range(END), 100, id="after remote segments"),
    ],
)
def test_a_kill_while_an_open_log_is_cut_leaves_a_prefix(tmp_path, config, cut, given_up, end):
    harness = filled(tmp_path / "log", config)
    log = harness.open()

    result, copies = killed_after_each_disk_call(harness, lambda: cut(log))

    assert result == given_up
    for copy in copies:
        found = copy.open(clean=False)
        start, found_end = found.local_log_start_offset, found.log_end_offset
        records = checked_records(found)
        assert records == RECORDS[: found_end - start], copy.directory.name
        assert len(records) >= given_up.start
    assert (found_end, records) == (end, RECORDS[: given_up.start])


def damage(harness, offset):
    """Break the checksum of the batch that holds `offset`."""
    path = harness.partition_dir / f"{offset // 6 * 6:020d}.log"
    data = bytearray(path.read_bytes())
    data[len(data) // 3 * (offset % 6 // 2 + 1) - 2] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize(
    ("operation", "damaged", "options", "given_up"),
    [
        ("cut_tail", 8, {"clean": False}, range(8, END)),
        ("cut_tail", 20, {"clean": False, "recovery_point": 18}, range(20, END)),
        ("start_over", None, {"log_start_offset": 100}, range(END)),
    ],
)
def test_a_cut_during_loading_is_finished_after_a_kill(tmp_path, monkeypatch, operation, damaged, options, given_up):
    harness = filled(tmp_path / "log")
    if damaged is not None:
        damage(harness, damaged)
    before = b"".join(data for name, data in sorted(files_of(harness).items()) if name.endswith(".log"))
    results, cut = [], getattr(cuts.LoadingCuts, operation)
    monkeypatch.setattr(cuts.LoadingCuts, operation, lambda *arguments: results.append(cut(*arguments)))

    log, copies = killed_after_each_disk_call(harness, lambda: harness.open(**options))

    assert results == [given_up]
    log.close()
    for copy in copies:
        found = copy.open(**options | {"clean": False})
        assert checked_records(found) == [each for each in RECORDS if each[0] not in given_up], copy.directory.name
        kept = [data for name, data in files_of(copy).items() if name.endswith((".log", ".salvaged"))]
        size = len(before) // (END // 2)
        assert all(any(before[at : at + size] in each for each in kept) for at in range(0, len(before), size))


@pytest.mark.parametrize(
    ("high_watermark", "cut", "count"),
    [
        (10, lambda log: cuts.cut_tail(log, 8, salvages=True), 16),
        (8, lambda log: cuts.cut_tail(log, 8, salvages=True), 0),
        (8, lambda log: cuts.cut_tail(log, 8, salvages=True, is_committed=True), 16),
        (END, lambda log: cuts.start_over(log, 30, salvages=True), END - 3),
    ],
)
def test_committed_records_that_are_set_aside_count_until_their_files_go(tmp_path, high_watermark, cut, count):
    harness = filled(tmp_path)
    log = harness.open(log_start_offset=3)
    log.offsets.update_high_watermark(high_watermark)
    cut(log)
    assert log.notes.committed_aside == count
    log = harness.open(clean=False)
    assert log.notes.committed_aside == count
    remove_set_aside(log, set_aside_sizes(log), "they have been read")
    assert log.notes.committed_aside == 0


def test_a_log_that_is_fetched_again_after_a_compaction_does_not_count(tmp_path):
    log = filled(tmp_path).open()
    with superseding(log):
        cuts.start_over(log, 0, salvages=True)
    assert (len(set_aside_sizes(log)), log.notes.committed_aside) == (4, 0)


def test_a_tail_is_given_up_from_the_start_of_its_first_batch(tmp_path):
    log = filled(tmp_path).open()
    assert not cuts.cut_tail(log, END)
    assert cuts.cut_tail(log, 9) == range(8, END)


@pytest.mark.parametrize(("offset", "gap"), [(10, 8), (8, None), (2, None)])
def test_a_cut_at_or_below_a_gap_ends_it(tmp_path, offset, gap):
    log = filled(tmp_path).open()
    log.losses.gap_offset = 8
    cuts.cut_tail(log, offset)
    assert log.losses.gap_offset == gap


@pytest.mark.parametrize(
    "cut", [lambda log: cuts.cut_tail(log, 8, salvages=True), lambda log: cuts.start_over(log, 2, salvages=True)]
)
def test_a_kill_while_records_are_set_aside_loses_none(tmp_path, cut):
    harness = filled(tmp_path / "log")
    before = b"".join(data for name, data in sorted(files_of(harness).items()) if name.endswith(".log"))
    log, size = harness.open(), len(before) // (END // 2)

    _, copies = killed_after_each_disk_call(harness, lambda: cut(log))

    for copy in copies:
        records = checked_records(copy.open(clean=False))
        assert records == RECORDS[: len(records)], copy.directory.name
        kept = [data for name, data in files_of(copy).items() if name.endswith((".log", ".salvaged"))]
        assert all(any(before[at : at + size] in each for each in kept) for at in range(0, len(before), size))
