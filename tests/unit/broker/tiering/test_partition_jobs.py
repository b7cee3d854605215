"""The jobs of one partition, on a manual clock."""

import threading
from types import SimpleNamespace

from odradek.broker._tiering.jobs import JobPool
from odradek.broker._tiering.partition_jobs import PartitionJobs, Shared
from odradek.timer.clock import ManualClock
from odradek.timer.worker import Workers
from tests.support.memory_store import MemoryStore
from tests.unit.log.remote.replicas import Replica


def test_retention_continues_after_a_disabling_that_no_scan_has_seen(tmp_path):
    replica, clock = Replica(tmp_path, MemoryStore()).lead(0), ManualClock()
    log = replica.log
    follower = SimpleNamespace(
        log=log, topic_partition=log.topic_partition, lock=threading.Lock(), leader_log=lambda: None, leader_epoch=0
    )
    copiers, expirers = (JobPool(name, 1, clock, Workers()) for name in ("copier", "expirer"))
    settings = SimpleNamespace(task_interval_ms=10)
    jobs = PartitionJobs(follower, Shared(replica.logs, lambda: settings, copiers, expirers, *[None] * 5))

    def run_what_is_due():
        clock.advance(10)
        while expirers.workers[0].turn() == 0:
            pass

    jobs.update()
    replica.configure(remote_storage_enable=False, remote_log_delete_on_disable=True)
    run_what_is_due()
    replica.configure(remote_storage_enable=True)
    jobs.update()
    replica.write(2).upload()
    run_what_is_due()
    assert log.local_log_start_offset == 2
