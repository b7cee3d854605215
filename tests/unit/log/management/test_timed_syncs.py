"""Which syncs count towards the verdict that a disk is slow."""

import os
from dataclasses import replace

import pytest

from odradek.log.directory.sync_speed import SLOW_SYNC_MS
from odradek.log.topic_partition import TopicPartition
from tests.simulation.power.machine import CONFIG, Machine
from tests.unit.log.harness import append
from tests.unit.log.management.manager_harness import new

LARGE_SEGMENTS = replace(CONFIG, segment_bytes=1 << 30)
PARTITIONS = [TopicPartition("t", number) for number in range(60)]


def slow_down(machine, monkeypatch):
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _: machine.clock.advance(SLOW_SYNC_MS), raising=False)


def write(machine, partitions, value=b"v"):
    """Returns whether a directory counts as slow afterwards."""
    logs = [new(machine.manager, tp) for tp in partitions]
    for log in logs:
        append(log, value)
    machine.sync(logs)
    return any(each.sync_history.speed(machine.clock.monotonic_ms()).is_slow for each in machine.manager.sync_rounds)


@pytest.mark.parametrize("event", ["a creation", "a clean start", "a kill", "a roll", "a truncation"])
def test_logs_that_queue_up_to_join_the_journal_make_no_disk_slow(tmp_path, monkeypatch, event):
    machine = Machine(tmp_path, LARGE_SEGMENTS)
    if event != "a creation":
        write(machine, PARTITIONS)
    if event in ("a clean start", "a kill"):
        machine.kill() if event == "a kill" else machine.manager.shutdown()
        machine = Machine(tmp_path, LARGE_SEGMENTS)
    elif event == "a roll":
        for log in machine.manager.all_logs():
            log.roll()
    elif event == "a truncation":
        machine.manager.truncate_to(dict.fromkeys(PARTITIONS, 0))
    slow_down(machine, monkeypatch)
    assert not write(machine, PARTITIONS)


@pytest.mark.parametrize("size", [1, 1_000_000])
def test_a_slow_disk_is_noticed_under_batches_of_any_size(tmp_path, monkeypatch, size):
    machine = Machine(tmp_path, LARGE_SEGMENTS)
    slow_down(machine, monkeypatch)
    assert any(write(machine, PARTITIONS[:1], bytes(size)) for _ in range(25))
