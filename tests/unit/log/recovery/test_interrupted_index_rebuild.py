"""A power loss while the indexes of a flushed segment are rebuilt hides no aborted transaction."""

import os
import sys
from itertools import product
from pathlib import Path

import pytest

from odradek.log.records.record import ControlType
from tests.support.platforms import path_of
from tests.unit.log.harness import Harness, append, end_transaction

INDEXES = (".index", ".timeindex", ".txnindex")
MARKER = ".rebuild.deleted"


def read(path):
    return path.read_bytes() if path.exists() else None


def write(path, data):
    if data is None:
        path.unlink(missing_ok=True)
    else:
        path.write_bytes(data)


def states_during_start(harness, paths, monkeypatch):
    """What a power loss can leave of `paths`: each file is as last synced, or in any state that it has had since."""
    possible = {path: {read(path)} for path in paths}
    states, replaced = set(), set()

    def sync(fd):
        synced = path_of(fd)
        for path in paths:
            if synced == path:
                possible[path] &= {None, read(path)}
            elif synced == path.with_name(f"{path.name}.tmp"):
                replaced.add(path)
            elif synced == path.parent and path in replaced:
                replaced.remove(path)
                possible[path] = {read(path)}
            elif synced == path.parent:
                possible[path] = possible[path] - {None} if path.exists() else {None}

    def record(frame, event, function):
        if event == "c_return" and function.__module__ in ("posix", "io", "_io"):
            for path in paths:
                possible[path].add(read(path))
            states.update(product(*possible.values()))

    previous = sys.getprofile()
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", sync)
        sys.setprofile(record)
        try:
            harness.open().close()
        finally:
            sys.setprofile(previous)
    return states


@pytest.mark.parametrize(
    "damage",
    [
        {".index": None},
        {".index": b"odd"},
        {".timeindex": None},
        {".timeindex": b""},
        {".txnindex": bytes(34)},
        {".index": None, ".txnindex": None},
        dict.fromkeys(INDEXES),
        {".txnindex": b"", MARKER: b""},
    ],
    ids=lambda damage: " ".join(f"{'no' if data is None else 'bad'} {suffix}" for suffix, data in damage.items()),
)
def test_a_power_loss_at_each_step_of_a_rebuild(tmp_path, monkeypatch, damage):
    harness = Harness(tmp_path)
    log = harness.open()
    log.producers.config.transaction_verification_enable = False
    append(log, b"first")
    log.roll()
    for sequence in range(2):
        append(log, b"aborted", transactional=True, producer_id=7, producer_epoch=0, base_sequence=sequence)
        end_transaction(log, 7, ControlType.ABORT)
    segment = Path(log.active_segment.path)
    log.roll()
    harness.stop(log)
    for suffix, data in damage.items():
        write(segment.with_suffix(suffix), data)
    paths = [segment.with_suffix(suffix) for suffix in (*INDEXES, MARKER)]

    states = states_during_start(harness, paths, monkeypatch)

    assert len(states) > 1  # an index is replaced in one step
    assert not segment.with_suffix(MARKER).exists()
    for state in states:
        for path, data in zip(paths, state, strict=True):
            write(path, data)
        log = harness.open(clean=False, recovery_point=5)
        aborted = [(txn.first_offset, txn.last_offset) for each in log.segments for txn in each.txn_index]
        log.close()
        assert aborted == [(1, 2), (3, 4)], f"file sizes: {[data and len(data) for data in state]}"
