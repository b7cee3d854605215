"""Has the logs of leaders synced, and wakes what waits for that."""

from __future__ import annotations

import threading
from functools import partial

from odradek.broker.replication.availability import when_free
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.log.management.manager import LogManager
from odradek.log.management.sync_rounds import SyncRounds
from odradek.log.partition.leader_appends import Run
from odradek.log.partition.partition_log import PartitionLog


class SyncRequests:
    """Passes leaders' requests for a sync to the rounds of their log directories. Thread-safe."""

    def __init__(self, logs: LogManager, delayed: DelayedOperations, action_queue: ActionQueue) -> None:
        self._rounds = logs.sync_rounds
        self._delayed = delayed
        self._action_queue = action_queue

    def request(self, partition: Partition, log: PartitionLog, run: Run | None) -> None:
        """Have the log synced, and then call the partition's `end_sync`. The caller has the partition's lock.

        After the append of a `run`, the round waits for the rest of the caller's turn, whose appends share it. The
        caller may then run it itself, if it has no follower to serve and a client waits for nothing else.
        """
        rounds = self._rounds[log.local.log_dir]
        rounds.add(log, partial(self._on_synced, partition))
        if run is None:
            rounds.start()
        elif partition.remote_replicas or not any(map(run.needs_all_replicas, run.batches)):
            self._action_queue.add(rounds.start)
        else:
            self._action_queue.add(partial(_run_if_on, threading.get_ident(), rounds))

    def _on_synced(self, partition: Partition) -> None:
        if not partition.lock.acquire(False):  # a move may keep it while it waits for another directory
            when_free(partition, partial(self._end_sync, partition))
            return
        try:
            is_news = partition.end_sync()
        finally:
            partition.lock.release()
        if is_news:
            self._delayed.check_all(partition.topic_partition)

    def _end_sync(self, partition: Partition) -> None:
        with partition.lock:
            partition.end_sync()
        self._delayed.check_all(partition.topic_partition)


def _run_if_on(thread: int, rounds: SyncRounds) -> None:
    """Run the round here if this is `thread`, and otherwise start it on another one.

    Any thread may take an action, but only the one that has appended is known to be allowed to wait for the disk.
    """
    if threading.get_ident() == thread:
        rounds.run_here()
    else:
        rounds.start()
