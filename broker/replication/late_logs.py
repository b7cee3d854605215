"""Keeps the replicas offline whose logs wait for room (`log/management/waiting_logs.py`), and brings them back.

The controller hears of them as of replicas in a failed directory. Once a log is open, the notification of a failure
makes any controller repeat its LeaderAndIsr, which then succeeds.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.controller.zk.session import ZkError
from odradek.log.partition.partition_log import PartitionLog

logger = logging.getLogger("broker.replication.late_logs")

RETRY_MS: Final = 2_000


def await_room(manager: ReplicaManager, notify_controller: Callable[[], None]) -> None:
    """Call it once the doubts are loaded, and before the first LeaderAndIsr. `notify_controller` raises `ZkError`."""
    logs = manager.log_manager

    def bring_back(log: PartitionLog) -> None:
        with manager.partitions.state_change_lock:
            manager.doubts.judge(log, manager.high_watermarks, manager.metadata_cache.snapshot)
            manager.returning.add(log.topic_partition)
            manager.partitions.remove(log.topic_partition)

    def retry(path: str, is_news: bool = False) -> None:
        for log in logs.loading.load_waiting(path):
            bring_back(log)
            is_news = True
        try:
            if is_news:
                notify_controller()
                is_news = False
        except ZkError as error:
            logger.warning("cannot tell the controller of recovered logs, will retry: %s", error)
        if is_news or (logs.loading.waiting(path) and path in logs.live_log_dirs):
            logs.env.schedule_in(path, "waiting-logs", partial(retry, path, is_news), RETRY_MS)

    for path in filter(logs.loading.waiting, logs.log_dirs):
        with manager.partitions.state_change_lock:
            for tp in logs.loading.waiting(path):
                manager.mark_offline(tp)
        logs.env.schedule_in(path, "waiting-logs", partial(retry, path), RETRY_MS)
