"""The record of a clean stop, which lets the next start tell whether each log is as it was left.

Kafka's marker only says that the files need no recovery. This file names the broker epoch of the run that ended, so a
directory that is restored from an earlier copy, or has since been used by another release, does not pass for current.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import NamedTuple

from odradek.log.files.checkpoint import _read_checked, _write_checked
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.checksum import crc32c
from odradek.log.topic_partition import TopicPartition

CLEAN_STOP_FILE = ".odradek_cleanshutdown"


class StoppedLog(NamedTuple):
    end_offset: int
    fingerprint: int
    doubt: int
    """The broker's own note: what was already in doubt stays so."""

    def describes(self, log: PartitionLog) -> bool:
        return (self.end_offset, self.fingerprint) == (log.log_end_offset, _fingerprint(log))


def write_clean_stop(directory: str, broker_epoch: int, doubts: Mapping[PartitionLog, int]) -> None:
    """For closed logs. Raises `OSError`."""
    lines = [
        " ".join(map(str, (*log.topic_partition, log.log_end_offset, _fingerprint(log), int(doubt))))
        for log, doubt in doubts.items()
    ]
    _write_checked(os.path.join(directory, CLEAN_STOP_FILE), [str(broker_epoch), *lines])


def read_clean_stop(directory: str, broker_epoch: int | None) -> dict[TopicPartition, StoppedLog]:
    """Empty if the file is missing, unreadable or of another broker epoch."""
    try:
        lines = _read_checked(os.path.join(directory, CLEAN_STOP_FILE))
    except OSError:
        return {}
    if lines is None or lines[:1] != [str(broker_epoch)]:
        return {}
    rows = (line.split() for line in lines[1:])
    return {TopicPartition(topic, int(number)): StoppedLog(*map(int, rest)) for topic, number, *rest in rows}


def _fingerprint(log: PartitionLog) -> int:
    """Of what a restart keeps: it drops a last leader epoch without records."""
    end = log.log_end_offset
    epochs = [tuple(entry) for entry in log.leader_epoch_cache.entries if entry.start_offset < end]
    return crc32c(repr((log.topic_id, log.log_start_offset, log.size, epochs)).encode())
