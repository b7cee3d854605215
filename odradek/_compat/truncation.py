"""The cuts of `_cuts.py` under their released names."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.log.files.segment import LogSegment
from odradek.log.partition._cuts import cut_tail, discard_snapshots_of, start_over
from odradek.log.partition.partition_log import PartitionLog


def truncate_to(log: PartitionLog, offset: int) -> bool:
    """`cut_tail`; False if the log ends at `offset` or before."""
    return bool(cut_tail(log, offset))


def truncate_fully_and_start_at(log: PartitionLog, offset: int, log_start_offset: int | None = None) -> None:
    start_over(log, offset, log_start_offset)


def delete_producer_snapshots(log: PartitionLog, segments: Iterable[LogSegment]) -> None:
    discard_snapshots_of(log, segments)
