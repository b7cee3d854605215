"""One log in a temporary directory, under a manual clock and scheduler."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest

from odradek.log.config import LogConfig
from odradek.log.partition.leader_appends import LogAppendInfo
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.local.local_log import LogEnvironment
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.partition.stopping import flush_for_stop
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.record import ControlType, EndTxnMarker, Record, build_end_txn_marker, iter_records
from odradek.log.recovery.loader import LoadOptions, open_log
from odradek.log.segments.segment import LogSegment
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler
from tests.support.appends import append_as_leader
from tests.support.batches import build_batch, checked_batches
from tests.support.platforms import path_of

TP = TopicPartition("topic", 0)
SMALL = LogConfig(segment_bytes=1000, index_interval_bytes=200, segment_index_bytes=1200)


class Harness:
    """`directory` is the log directory; the partition's is in it."""

    def __init__(self, directory: Path, config: LogConfig = SMALL) -> None:
        self.directory = directory
        self.config = config
        self.clock = ManualClock()
        self.scheduler = ManualScheduler(self.clock)
        self.failures: list[str] = []
        self.env = LogEnvironment(
            self.clock,
            self.scheduler,
            on_io_error=lambda directory, message, error: self.failures.append(f"{directory}: {message}: {error}"),
            chance=SeededChance(1),
        )

    @property
    def partition_dir(self) -> Path:
        return self.directory / f"{TP.topic}-{TP.partition}"

    def open(self, *, clean: bool = True, log_start_offset: int = 0, recovery_point: int = 0) -> PartitionLog:
        options = LoadOptions(log_start_offset=log_start_offset, recovery_point=recovery_point, clean=clean)
        return open_log(str(self.partition_dir), self.config, self.env, options)

    def stop(self, log: PartitionLog) -> None:
        """What the manager does with a log at a clean stop."""
        flush_for_stop(log)
        log.close()

    def tick(self, ms: int = 0) -> None:
        self.clock.advance(ms)
        self.scheduler.tick()


def batch(*values: bytes, timestamp: int = 1_700_000_000_000, key: bytes | None = b"k", **options: Any) -> bytearray:
    return build_batch([Record(i, timestamp, key, value) for i, value in enumerate(values)], **options)


def append(log: PartitionLog, *values: bytes, epoch: int = 0, **options: Any) -> LogAppendInfo:
    return append_as_leader(log, batch(*values, **options), epoch, AppendOrigin.CLIENT)


def contents(
    log: PartitionLog,
    start: int | None = None,
    max_length: int = 1 << 20,
    isolation: FetchIsolation = FetchIsolation.LOG_END,
) -> list[tuple[int, bytes | None]]:
    """(offset, value) of every record from `start` on, read as a consumer does."""
    found: list[tuple[int, bytes | None]] = []
    offset = log.log_start_offset if start is None else start
    wanted = offset
    while offset < log.log_end_offset:
        info = log.read(offset, max_length, isolation, min_one_message=True)
        data = info.records.read()
        info.records.release()
        batches = checked_batches(data)
        if not batches:
            break
        for one in batches:
            found.extend((r.offset, r.value) for r in iter_records(one) if r.offset >= wanted)
        offset = batches[-1].last_offset + 1
    return found


def end_transaction(log: PartitionLog, producer: int, how: ControlType) -> None:
    append_as_leader(log, build_end_txn_marker(producer, 0, EndTxnMarker(how, 0), 0), 0, AppendOrigin.COORDINATOR)


def files_of(harness: Harness) -> dict[str, bytes]:
    return {p.name: p.read_bytes() for p in harness.partition_dir.iterdir()}


def segment_bases(log: PartitionLog) -> list[int]:
    return [segment.base_offset for segment in log.segments]


def index_entries(segment: LogSegment) -> tuple[list[tuple[int, int]], list[tuple[int, int]]]:
    return (
        [tuple(segment.offset_index.entry(i)) for i in range(segment.offset_index.entries)],  # type: ignore[misc]
        [tuple(segment.time_index.entry(i)) for i in range(segment.time_index.entries)],  # type: ignore[misc]
    )


def syncs(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The files that are synced from now on."""
    synced: list[str] = []
    really = os.fsync

    def noted(fd: int) -> None:
        synced.append(path_of(fd).name)
        really(fd)

    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, noted, raising=False)
    return synced
