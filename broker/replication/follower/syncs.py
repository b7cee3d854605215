"""A follower syncs what it has fetched if one machine has all replicas.

All of them lose power together, and any two may then elect a leader. So the leader's own sync is not enough.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial

from odradek.broker.replication.availability import admit
from odradek.log.directory.admission import CHECK_MS, GO, Use
from odradek.log.directory.log_dir import Lane
from odradek.log.errors import StorageError
from odradek.log.partition.partition_log import PartitionLog
from odradek.platform.disk import awaited
from odradek.timer.clock import Clock


def sync_together(logs: Iterable[PartitionLog], clock: Clock, is_stopping: Callable[[], bool]) -> None:
    """Sync the logs in parallel. A stalled or failed directory is not waited for: its replicas leave the ISR."""
    ended, left = threading.Condition(), set(filter(_responds, logs))

    def sync(log: PartitionLog) -> None:
        try:
            with awaited(), suppress(StorageError):  # reported: the directory fails
                log.sync()
        finally:
            with ended:
                left.discard(log)
                if not left:
                    ended.notify()

    for log in list(left):
        log.env.disks[log.parent_dir].submit(Lane.SYNC, partial(sync, log))
    with ended:
        while any(map(_responds, left)) and not is_stopping():
            clock.wait(ended, CHECK_MS)


def _responds(log: PartitionLog) -> bool:
    return admit(Use.FOLLOW, log) is GO
