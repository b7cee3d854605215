"""Removes the producer snapshots of deleted segments."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.log.partition_log import PartitionLog


def discard_snapshots(log: PartitionLog, offsets: Iterable[int]) -> None:
    """Set aside snapshots that the producer state has forgotten, and delete them after `file.delete.delay.ms`."""
    marked = [path for path in map(log.producers.set_snapshot_aside, offsets) if path is not None]
    if not marked:
        return

    def delete() -> None:
        with log.io("deleting producer snapshots"):
            for path in marked:
                log.producers.delete_marked_snapshot(path)

    log.env.scheduler.schedule_once("delete-producer-snapshot", delete, log.config.file_delete_delay_ms)
