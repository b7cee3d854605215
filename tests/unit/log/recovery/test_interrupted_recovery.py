"""A recovery that is killed at any step and run again gives the same log as one that ran through."""

import sys

import pytest

from tests import sized
from tests.unit.log.harness import Harness, append, batch, contents, files_of

RECORDS = 60
BATCH_BYTES = len(batch(b"value 00"))
DAMAGE = {
    "torn write": lambda data: data[:-5],
    "zeros after the end": lambda data: data + bytes(100),
    "checksum of the first batch": lambda data: data[: BATCH_BYTES - 3] + b"?" + data[BATCH_BYTES - 2 :],
    "lost page": lambda data: data[:200] + bytes(200) + data[400:],
    "repeated offset": lambda data: data[:BATCH_BYTES] + data,
}


def open_with_states(harness, **options):
    """Open the log. Also returns each state of its directory that a kill before a system call would leave."""
    states = []

    def record(frame, event, function):
        if event == "c_call" and function.__module__ == "posix":
            files = files_of(harness)
            if files not in states:
                states.append(files)

    previous = sys.getprofile()
    sys.setprofile(record)
    try:
        return harness.open(**options), states
    finally:
        sys.setprofile(previous)


def restored(directory, files):
    harness = Harness(directory)
    harness.partition_dir.mkdir(parents=True)
    for name, data in files.items():
        (harness.partition_dir / name).write_bytes(data)
    return harness


def outcome(harness, log):
    found = {
        "end": log.log_end_offset,
        "gap": log.losses.gap_offset,
        "epoch": log.latest_epoch,
        "records": contents(log),
        "salvaged": {path.read_bytes() for path in harness.partition_dir.glob("*.salvaged")} - {b""},
    }
    log.close()
    return found


@pytest.mark.parametrize("segment", [0, 2, -2])
@pytest.mark.parametrize("damage", DAMAGE)
def test_a_kill_at_each_step_of_a_truncation(tmp_path, damage, segment):
    harness = Harness(tmp_path / "whole")
    log = harness.open()
    for number in range(RECORDS):
        append(log, b"value %02d" % number, epoch=number // 10)
    harness.stop(log)
    path = sorted(harness.partition_dir.glob("*.log"))[segment]
    path.write_bytes(DAMAGE[damage](path.read_bytes()))

    log, states = open_with_states(harness, clean=False)
    expected = outcome(harness, log)

    assert expected["end"] < RECORDS
    assert expected["records"] == [(offset, b"value %02d" % offset) for offset in range(expected["end"])]
    assert len(states) > 5
    for step, files in sized.points(list(enumerate(states))):
        killed = restored(tmp_path / str(step), files)
        assert outcome(killed, killed.open(clean=False)) == expected, f"killed at step {step}"
