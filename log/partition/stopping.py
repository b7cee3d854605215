"""Flushes a partition log for a clean stop of the broker."""

from __future__ import annotations

from functools import partial

from odradek.log.files.checkpoint import fsync_directory
from odradek.log.partition.partition_log import PartitionLog


def flush_for_stop(log: PartitionLog) -> None:
    """Flush a log that takes no more appends, and write its producer snapshot.

    One sync of the directory covers the names of the epochs, the segments and the snapshot. No loss of power can
    need an earlier one: until the recovery point rises, a start rebuilds the epochs and snapshots from the batches.
    """
    local = log.local
    if log.access.offline or not local.unflushed_messages:
        log.flush(force_active=True)
        _take_producer_snapshot(log)
        return
    with log.lock, log.access.io(f"flushing {log.topic_partition}"):
        log.active_segment.become_inactive()  # its closing entry would need another sync of the time index
        log.epoch_file.flush_content()
        log.journal.write_through(partial(local.flush, sync_name=False), log.log_end_offset + 1)
        if not _take_producer_snapshot(log):
            fsync_directory(log.directory)
        log.mark_flushed(log.log_end_offset)


def _take_producer_snapshot(log: PartitionLog) -> bool:
    """Write a producer snapshot at the log end offset, durably. Returns whether that has synced the directory.

    Its name, too, and if there is one already, that one: after a clean shutdown a log without any snapshot is one
    that no producer has written to.
    """
    producers = log.producers
    with log.lock, log.access.io("writing a producer snapshot"):
        producers.map_end_offset = log.log_end_offset
        producers.take_snapshot(sync=False)
        newest = producers.latest_snapshot_offset
        if newest is None or producers.is_durable:
            return False
        producers.sync_snapshot(newest)
        fsync_directory(log.directory)
        producers.is_durable = True
        return True
