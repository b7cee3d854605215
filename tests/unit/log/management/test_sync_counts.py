"""How many syncs each log costs at its first write and at a clean stop."""

import os
import threading
from collections import Counter
from dataclasses import replace

import pytest

from odradek.log.directory.files import DirectoryFiles
from odradek.log.journal.link import LINK_FILE
from odradek.log.topic_partition import TopicPartition
from tests.simulation.power.machine import CONFIG, Machine
from tests.support.polling import TIMEOUT_S
from tests.unit.log.harness import append, syncs

PARTITIONS = [TopicPartition("t", number) for number in range(8)]
SEGMENT, TIME_INDEX = f"{0:020}.log", f"{0:020}.timeindex"
OWN_DIRECTORY = "its directory"


def start(root):
    return Machine(root, replace(CONFIG, segment_bytes=1 << 20))


def write(machine, value=b"v"):
    logs = []
    for tp in PARTITIONS:
        machine.manager.moves.prefer(tp, machine.manager.log_dirs[0])
        logs.append(machine.manager.get_or_create_log(tp, is_new=True, topic_id=b"i" * 16))
    for log in logs:
        append(log, value)
    machine.sync(logs)


def for_each_log(synced):
    """The files that each log has synced, with repetitions. The log directory's own syncs must not grow with them."""
    counts = Counter(OWN_DIRECTORY if each.startswith("t-") else each for each in synced)
    return sorted(name for name, count in counts.items() for _ in range(count // len(PARTITIONS)))


def test_new_logs_share_the_sync_of_their_log_directory(tmp_path, monkeypatch):
    machine, synced = start(tmp_path), syncs(monkeypatch)
    write(machine)
    assert for_each_log(synced) == [SEGMENT, OWN_DIRECTORY, LINK_FILE, "partition.metadata.tmp"]
    assert synced.count("a") == 1


@pytest.mark.parametrize("idle_runs", [0, 1])
def test_a_first_write_after_a_clean_start_syncs_no_directory(tmp_path, monkeypatch, idle_runs):
    write(machine := start(tmp_path))
    for _ in range(1 + idle_runs):
        machine.manager.shutdown()
        machine = start(tmp_path)
    synced = syncs(monkeypatch)
    write(machine)
    assert synced == [SEGMENT, LINK_FILE] * len(PARTITIONS)


def test_recovered_logs_share_the_sync_of_their_log_directory(tmp_path, monkeypatch):
    write(machine := start(tmp_path))
    machine.kill()
    machine, synced = start(tmp_path), syncs(monkeypatch)
    write(machine)
    assert (for_each_log(synced), synced.count("a")) == ([SEGMENT, OWN_DIRECTORY, LINK_FILE], 1)


@pytest.mark.parametrize(("size", "indexes"), [(1, [TIME_INDEX]), (300, [f"{0:020}.index", TIME_INDEX])])
def test_a_clean_stop_syncs_each_file_once(tmp_path, monkeypatch, size, indexes):
    machine = start(tmp_path)
    for _ in range(2):
        write(machine, bytes(size))
    synced = syncs(monkeypatch)
    machine.manager.shutdown()
    others = [SEGMENT, f"{2:020}.snapshot", OWN_DIRECTORY, "leader-epoch-checkpoint.tmp"]
    assert for_each_log(synced) == sorted(indexes + others)


def test_a_clean_stop_syncs_nothing_of_a_log_that_is_as_the_last_one_left_it(tmp_path, monkeypatch):
    write(machine := start(tmp_path))
    machine.manager.shutdown()
    machine, synced = start(tmp_path), syncs(monkeypatch)
    machine.manager.shutdown()
    assert for_each_log(synced) == []


def test_a_sync_of_the_log_directory_serves_no_name_that_is_made_while_it_runs(tmp_path, monkeypatch):
    files, has_begun, may_end, ended = DirectoryFiles(str(tmp_path)), threading.Event(), threading.Event(), []

    def fsync(_):
        has_begun.set()
        ended.append(may_end.wait(TIMEOUT_S))

    monkeypatch.setattr(os, "fsync", fsync)
    earlier = files.next_sync
    (thread := threading.Thread(target=files.sync_names, args=(earlier,))).start()
    assert has_begun.wait(TIMEOUT_S)
    later = files.next_sync
    may_end.set()
    thread.join()
    for number in (earlier, later, later):
        files.sync_names(number)
    assert ended == [True, True]
