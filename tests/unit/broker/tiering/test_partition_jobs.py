"""The jobs of partitions, on a manual clock."""

import threading
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.state import StoreWait
from odradek.broker.tiering.jobs import JobPool
from odradek.broker.tiering.partition_jobs import BRIEF_WAIT_MS, FirstLooks, PartitionJobs, Shared
from odradek.log.directory.admission import State
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock
from odradek.timer.worker import Workers
from tests.support.memory_store import MemoryStore
from tests.unit.log.remote.replicas import Replica

INTERVAL_MS = 10


class Broker:
    """Broker 0, with one thread in each pool. Its partitions share the log of `replica`."""

    def __init__(self, replica):
        self.replica, self.clock = replica, ManualClock()
        self.copiers, self.expirers, self.lookers = (JobPool(name, 1, self.clock, Workers()) for name in "cel")
        settings = SimpleNamespace(
            task_interval_ms=INTERVAL_MS, delete_delay_ms=0, retry_backoff_ms=1, retry_backoff_max_ms=1
        )
        self.shared = Shared(
            replica.logs,
            lambda: settings,
            self.copiers,
            self.expirers,
            FirstLooks(self.lookers),
            SimpleNamespace(pay=lambda size: ()),
            SimpleNamespace(count=lambda *_: None),
            SeededChance("broker"),
            lambda topic: (1, {}),
            lambda tp, lowest: replica._generation(lowest),
            SimpleNamespace(has_twin=False, is_sole=lambda: True),
        )

    def jobs(self, wait=None):
        """Of a follower, or of a new leader that waits so long for the store."""
        log = self.replica.log
        partition = Partition(log.topic_partition, SimpleNamespace(broker_id=0, clock=self.clock))
        partition.log = log
        partition.replica.take(events.Follows(1, 1) if wait is None else events.Leads(0, 1, log.log_end_offset))
        partition.replica.take(events.StoreCompared(wait))
        jobs = PartitionJobs(partition, self.shared)
        jobs.update()
        return jobs

    def run(self, pool, after_ms=0):
        self.clock.advance(after_ms)
        while pool.workers[0].turn() == 0:
            pass


def serves(jobs):
    jobs.update()
    return jobs.partition.replica.may_serve


@pytest.fixture
def uploader(tmp_path):
    return Replica(tmp_path / "uploader", MemoryStore()).lead(0)


@pytest.fixture
def behind(uploader, tmp_path):
    """A broker whose files are from a backup."""
    uploader.write(2, 2).upload()
    return Broker(Replica(tmp_path / "behind", uploader.store).follow(uploader, 2))


def test_retention_continues_after_a_disabling_that_no_scan_has_seen(uploader):
    broker = Broker(uploader)
    jobs = broker.jobs()
    uploader.configure(remote_storage_enable=False, remote_log_delete_on_disable=True)
    broker.run(broker.expirers, INTERVAL_MS)
    uploader.configure(remote_storage_enable=True)
    jobs.update()
    uploader.write(2).upload()
    broker.run(broker.expirers, INTERVAL_MS)
    assert uploader.log.local_log_start_offset == 2


def test_leaders_that_are_behind_take_no_writes_while_they_queue_for_a_store_that_responds(behind):
    leaders = [behind.jobs(StoreWait.BRIEF) for _ in range(5)]
    for _ in leaders:
        behind.clock.advance(BRIEF_WAIT_MS - 1)
        assert not any(map(serves, leaders))
        behind.lookers.workers[0].turn()
    behind.clock.advance(BRIEF_WAIT_MS)
    assert not any(map(serves, leaders))


@pytest.mark.parametrize("wait", [StoreWait.ONE_ATTEMPT, StoreWait.BRIEF])
@pytest.mark.parametrize("denied", [("folders", "data/"), ("get", "manifests/"), ("get", "intents/")], ids=" ".join)
def test_a_store_that_denies_one_kind_of_request_still_shows_that_a_leader_is_behind(behind, denied, wait):
    behind.replica.store.fail(*denied, times=99)
    jobs = behind.jobs(wait)
    for pool in (behind.copiers, behind.lookers, behind.copiers):
        behind.run(pool, 1)
    behind.clock.advance(BRIEF_WAIT_MS)
    assert (serves(jobs), denied[1] in jobs.problem) == (False, True)


@pytest.mark.parametrize("store", ["responds", "fails", "hangs"])
def test_leaders_with_intact_logs_wait_only_briefly_for_their_turn(uploader, store):
    broker = Broker(uploader.write(2).upload())
    leaders = [broker.jobs(StoreWait.BRIEF) for _ in range(3)]
    uploader.store.is_down = store == "fails"
    if store != "hangs":
        broker.run(broker.lookers, BRIEF_WAIT_MS - 1)
    broker.clock.advance(BRIEF_WAIT_MS if store == "hangs" else 1)
    assert all(map(serves, leaders))


@pytest.mark.parametrize("order", [1, -1])
def test_after_a_clean_stop_one_failed_attempt_and_the_first_look_end_the_wait(uploader, order):
    broker = Broker(uploader.write(2).upload())
    uploader.store.is_down = True
    jobs, served = broker.jobs(StoreWait.ONE_ATTEMPT), []
    for pool in (broker.copiers, broker.lookers)[::order]:
        broker.run(pool)
        served.append(serves(jobs))
    assert served == [False, True]


@contextmanager
def hanging(partition):
    """An append that does not return keeps both locks."""
    log, has_begun, has_ended = partition.log, threading.Event(), threading.Event()

    def append():
        with partition.lock, log.lock:
            has_begun.set()
            has_ended.wait()

    thread = threading.Thread(target=append)
    thread.start()
    has_begun.wait()
    disks = log.env.disks
    disks.watch([log.parent_dir], 10**6)
    disks.is_dragging, disks[log.parent_dir].state = True, State(dragging_ms=1_000, is_blocked=True)
    try:
        yield
    finally:
        disks.is_dragging, disks[log.parent_dir].state = False, State()
        has_ended.set()
        thread.join()
        disks.drain()


@pytest.mark.parametrize("wait", [None, StoreWait.BRIEF], ids=["follower", "new leader"])
@pytest.mark.parametrize("thread", ["scanner", "copiers", "expirers"])
def test_a_disk_that_hangs_keeps_no_thread_from_the_other_directories(uploader, thread, wait):
    broker = Broker(uploader.write(2).upload())
    jobs = broker.jobs(wait)
    broker.clock.advance(BRIEF_WAIT_MS)
    work = threading.Thread(target=jobs.update if thread == "scanner" else lambda: broker.run(getattr(broker, thread)))
    with hanging(jobs.partition):
        work.start()
        work.join(20)
        assert not work.is_alive()
    uploader.write(2)
    for pool in (broker.copiers, broker.expirers):
        broker.run(pool, 1_000)
    assert (serves(jobs), uploader.log.local_log_start_offset) == (True, 2 if wait is None else 4)
