"""What a run of the broker leaves in a log directory, so that the next can tell whether each log is complete.

Kafka's marker only says that the files need no recovery. The record of a clean stop names the last write of that run to
ZooKeeper, so a directory that is restored from an earlier copy, or has since been used by another release, does not
pass for current. The list of losses exists only while some log has yet to catch up. The record of the run lets
the next one tell a log that is missing from one that was never created.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from typing import NamedTuple

from odradek.log.files.checkpoint import fsync_directory, read_checked, write_checked
from odradek.log.files.handles import unlink_if_exists
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.checksum import crc32c
from odradek.log.topic_partition import TopicPartition

CLEAN_STOP_FILE = ".odradek_cleanshutdown"
LOSSES_FILE = ".odradek_losses"
LOST_ENDS_FILE = ".odradek_lost_ends"
RUN_FILE = ".odradek_run"


class StoppedLog(NamedTuple):
    end_offset: int
    size: int
    fingerprint: int
    doubt: int
    """The broker's own note: what was already in doubt stays so."""

    def describes(self, log: PartitionLog) -> bool:
        return self[:3] == _as_loaded(log)

    def is_larger_than(self, log: PartitionLog) -> bool:
        return self.size > _as_loaded(log)[1]


class LostEnd(NamedTuple):
    """How far the log of an only replica has once reached."""

    topic_id: bytes
    """Empty if it is unknown."""
    synced: int
    """It is whole again once it reaches this offset."""
    known: int
    """If its records are given up, it continues here."""


def note_loaded(log: PartitionLog) -> None:
    """Remember the log's end offset, size and fingerprint as loaded.

    Call it before retention and the cleaner start, which may change the log before the broker has registered.
    """
    log.notes.as_loaded = _as_loaded(log)


def _as_loaded(log: PartitionLog) -> tuple[int, int, int]:
    return log.notes.as_loaded or (log.log_end_offset, log.size, _fingerprint(log))


def write_clean_stop(directory: str, broker_epoch: int, doubts: Mapping[PartitionLog, int]) -> None:
    """Record the end offset, size, fingerprint and doubt of each closed log. Raises `OSError`."""
    lines = [
        " ".join(map(str, (*log.topic_partition, log.log_end_offset, log.size, _fingerprint(log), int(doubt))))
        for log, doubt in doubts.items()
    ]
    write_checked(os.path.join(directory, CLEAN_STOP_FILE), [str(broker_epoch), *lines])


def read_clean_stop(directory: str, broker_epoch: int | None) -> dict[TopicPartition, StoppedLog]:
    """Read the logs of the last clean stop. Empty if the file is missing, unreadable or of another broker epoch."""
    lines = _lines(directory, CLEAN_STOP_FILE)
    if lines[:1] != [str(broker_epoch)]:
        return {}
    rows = (line.split() for line in lines[1:])
    return {TopicPartition(topic, int(number)): StoppedLog(*map(int, rest)) for topic, number, *rest in rows}


def stop_zxid(directory: str) -> int | None:
    """What the record of the last clean stop has as its broker epoch."""
    return next(map(int, _lines(directory, CLEAN_STOP_FILE)), None)


def forget_clean_stop(directory: str) -> None:
    """Delete the record of the last clean stop durably. Raises `OSError`."""
    if unlink_if_exists(os.path.join(directory, CLEAN_STOP_FILE)):
        fsync_directory(directory)


def write_losses(directory: str, lost: Collection[TopicPartition]) -> None:
    """Store the partitions that have lost records, or delete the file if there are none. Raises `OSError`."""
    _write_rows(directory, LOSSES_FILE, [f"{topic} {number}" for topic, number in sorted(lost)])


def read_losses(directory: str) -> set[TopicPartition]:
    return {TopicPartition(topic, int(number)) for topic, number in map(str.split, _lines(directory, LOSSES_FILE))}


def write_lost_ends(directory: str, ends: Mapping[TopicPartition, LostEnd]) -> None:
    """Store the ends, or delete the file if there are none. Raises `OSError`."""
    rows = (f"{tp.topic} {tp.partition} {end.synced} {end.known} {end.topic_id.hex()}" for tp, end in ends.items())
    _write_rows(directory, LOST_ENDS_FILE, sorted(rows))


def read_lost_ends(directory: str) -> dict[TopicPartition, LostEnd]:
    return {
        TopicPartition(topic, int(number)): LostEnd(bytes.fromhex("".join(rest)), int(synced), int(known))
        for topic, number, synced, known, *rest in map(str.split, _lines(directory, LOST_ENDS_FILE))
    }


def write_run(directory: str, broker_epoch: int, directories: int, had: Mapping[TopicPartition, bytes]) -> None:
    """Record a run, its number of log directories, and the logs that it has `had` in this one. Raises `OSError`.

    Each log has its topic id, which is empty if it is unknown.
    """
    logs = (f"{topic} {number} {topic_id.hex()}" for (topic, number), topic_id in sorted(had.items()))
    write_checked(os.path.join(directory, RUN_FILE), [str(broker_epoch), str(directories), *logs])


def logs_of_run(directory: str) -> dict[TopicPartition, bytes]:
    """Read what `write_run` was given as `had`."""
    rows = map(str.split, _lines(directory, RUN_FILE)[2:])
    return {TopicPartition(topic, int(number)): bytes.fromhex("".join(rest)) for topic, number, *rest in rows}


def are_all_of_run(directories: Collection[str], broker_epoch: int | None) -> bool:
    """Whether these include every log directory that the run with this broker epoch had."""
    records = [lines[:2] for each in directories if (lines := _lines(each, RUN_FILE))[:1] == [str(broker_epoch)]]
    return [str(broker_epoch), str(len(records))] in records


def _write_rows(directory: str, name: str, rows: list[str]) -> None:
    if rows:
        write_checked(os.path.join(directory, name), rows)
    elif unlink_if_exists(os.path.join(directory, name)):
        fsync_directory(directory)


def _lines(directory: str, name: str) -> list[str]:
    try:
        return read_checked(os.path.join(directory, name)) or []
    except OSError:
        return []


def _fingerprint(log: PartitionLog) -> int:
    """A checksum of the topic id, log start offset and leader epochs.

    It leaves out a last epoch without records, which a restart drops.
    """
    end = log.log_end_offset
    epochs = [tuple(entry) for entry in log.leader_epoch_cache.entries if entry.start_offset < end]
    return crc32c(repr((log.topic_id, log.log_start_offset, epochs)).encode())
