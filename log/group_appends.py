"""Appending a group of batches to one partition as its leader."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.log._leader_appends import MAX_BATCHES_PER_WRITE as MAX_BATCHES_PER_WRITE
from odradek.log._leader_appends import Append as Append
from odradek.log._leader_appends import MarkerAppend as MarkerAppend
from odradek.log._leader_appends import check_appends, flush_appends, is_flush_due, write_appends
from odradek.log.partition_log import PartitionLog
from odradek.log.records.validation import AppendOrigin


def append_group(log: PartitionLog, appends: Sequence[Append], leader_epoch: int, origin: AppendOrigin) -> int:
    """Append the batches in order and set the outcome of each; errors are outcomes and are not raised.

    Returns the bytes of all batches if each was stored as sent, otherwise -1.
    """
    check_appends(log, appends, origin)
    size = write_appends(log, appends, leader_epoch, origin)
    return -1 if is_flush_due(log) and not flush_appends(log, appends) else size
