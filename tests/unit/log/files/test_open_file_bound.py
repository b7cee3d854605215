"""Logs within a bound on open files: any file may be closed between two uses, and nothing is lost by that."""

from __future__ import annotations

import errno
import gc
import os
import threading
from pathlib import Path
from typing import Any

import pytest

from odradek.log.errors import NoDescriptorError
from odradek.log.files.open_file_bound import MAX_OPEN_FILES, OpenFileBound, open_files_for
from odradek.log.partition import partition_log
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.recovery.loader import open_log
from odradek.log.segments.txn_index import AbortedTxn, TransactionIndex
from tests.support.left_open import open_files
from tests.unit.log.harness import SMALL, Harness, append, batch, contents, index_entries, syncs

VALUE = bytes(150)
"""Every append but a segment's first makes index entries."""


@pytest.fixture(scope="module", autouse=True)
def few_descriptors():
    """These tests list the process's descriptors at every step, so the logs of earlier tests are closed first."""
    gc.collect()


def logs_within(harness: Harness, limit: int, count: int) -> list[PartitionLog]:
    harness.env.bound = OpenFileBound(limit)
    return [open_log(str(harness.directory / f"t-{number}"), SMALL, harness.env) for number in range(count)]


def held(folder: Path) -> list[str]:
    return [target for _, target in open_files(folder) if target.startswith(str(folder))]


def allow_descriptors(patch: pytest.MonkeyPatch, folder: Path, count: int, suffix: str = "") -> None:
    """Files with this suffix can't be opened while `count` are open below `folder`."""
    real = os.open

    def limited(path: Any, *rest: Any, **named: Any) -> int:
        if str(path).startswith(str(folder)) and str(path).endswith(suffix) and len(held(folder)) >= count:
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        return real(path, *rest, **named)

    patch.setattr(os, "open", limited)


@pytest.mark.parametrize(("descriptors", "files"), [(1024, 341), (1 << 20, MAX_OPEN_FILES), (-1, MAX_OPEN_FILES)])
def test_the_bound_follows_the_limit_on_descriptors(descriptors: int, files: int) -> None:
    assert open_files_for(descriptors) == files


@pytest.mark.parametrize("limit", [1, 7])
def test_more_logs_are_written_and_read_than_files_may_be_open(tmp_path: Path, limit: int) -> None:
    logs = logs_within(Harness(tmp_path), limit, 12)
    assert held(tmp_path) == []
    for count in range(1, 8):
        for log in logs:
            append(log, VALUE)
            assert contents(log, max_length=1) == [(offset, VALUE) for offset in range(count)]
            assert len(set(held(tmp_path))) <= limit


def test_a_flush_syncs_files_that_were_closed_unsynced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    first, second = logs_within(Harness(tmp_path), 1, 2)
    for log in (first, first, second):
        append(log, VALUE)
    first.active_segment.txn_index.append(AbortedTxn(7, 0, 1, 2))
    synced = syncs(monkeypatch)
    first.flush()
    assert {Path(name).suffix for name in synced} >= {".log", ".index", ".timeindex", ".txnindex"}


def test_other_files_give_their_descriptors_when_none_is_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    logs = logs_within(Harness(tmp_path), 100, 5)
    allow_descriptors(monkeypatch, tmp_path, 3)
    for log in logs * 3:
        append(log, VALUE)
    logs[0].active_segment.txn_index.append(AbortedTxn(7, 0, 1, 2))
    assert [len(contents(log)) for log in logs] == [3] * 5


@pytest.mark.parametrize("suffix", [".log", ".index", ".timeindex"])
def test_an_append_without_a_descriptor_changes_nothing(tmp_path: Path, suffix: str) -> None:
    harness = Harness(tmp_path)
    refused, other = logs_within(harness, 1, 2)
    for log in (refused, other):
        append(log, VALUE, timestamp=1)
    with pytest.MonkeyPatch.context() as patch:
        allow_descriptors(patch, tmp_path, 0, suffix)
        with pytest.raises(NoDescriptorError):
            append(refused, VALUE, VALUE, timestamp=9)
    assert harness.failures == []
    for log in (refused, other):
        append(log, VALUE, timestamp=2)
    assert Path(refused.active_segment.path).read_bytes() == Path(other.active_segment.path).read_bytes()
    assert index_entries(refused.active_segment) == index_entries(other.active_segment)


def test_a_follower_without_a_descriptor_keeps_no_epoch_of_what_it_could_not_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = Harness(tmp_path).open()
    allow_descriptors(monkeypatch, tmp_path, 0)
    with pytest.raises(NoDescriptorError):
        log.append_as_follower(batch(VALUE, partition_leader_epoch=5))
    assert log.latest_epoch is None


def test_a_flush_beside_a_rename_is_no_failure_of_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    harness = Harness(tmp_path)
    log = harness.open()
    append(log, VALUE)
    log.flush()
    append(log, VALUE)
    log.roll()
    flusher = threading.Thread(target=log.flush)

    def flush_in_between(path: str) -> None:
        if flusher.ident is None:
            flusher.start()
            flusher.join(0.2)

    monkeypatch.setattr(partition_log, "fsync_directory", flush_in_between)
    log.rename_dir(f"topic-0.{'0' * 32}-delete")
    flusher.join()
    assert harness.failures == []
    assert log.recovery_point == 2


def test_aborted_transactions_hold_no_descriptor_and_do_not_vanish_with_a_rename(tmp_path: Path) -> None:
    index = TransactionIndex(tmp_path / "0.txnindex", 0)
    index.append(AbortedTxn(7, 0, 1, 2))
    assert index.entries() == [(7, 0, 1, 2)]
    assert held(tmp_path) == []
    os.rename(index.path, tmp_path / "elsewhere")
    with pytest.raises(FileNotFoundError):
        index.entries()
