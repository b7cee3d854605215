"""The watch over log directories, checked by hand."""

import ast
import contextlib
import queue
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.broker.replication.partitions import Partitions
from odradek.broker.requests._stall_gate import StallGate
from odradek.log._disk import CALLS, watched
from odradek.log._stalls import CHECK_MS, MAX_LATE_KEYS, DiskWatch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages import leader_and_isr, stop_replica
from odradek.timer._relief import MAX_SPARES
from odradek.timer.clock import SystemClock
from odradek.timer.executor import ThreadExecutor
from odradek.timer.worker import Workers
from tests.support.cluster import ROOT
from tests.support.polling import TIMEOUT_S, eventually

TIMEOUT_MS = 1_000


@pytest.fixture
def watch(tmp_path):
    watch = DiskWatch(SystemClock())
    watch.a, watch.b = str(tmp_path / "data"), str(tmp_path / "data-2")
    watch.watch([watch.a, watch.b], TIMEOUT_MS)
    yield watch
    watch.shutdown()


@contextlib.contextmanager
def hanging(directory):
    """Yields the id of a thread that is in a call on the directory."""
    began, over = threading.Event(), threading.Event()
    thread = threading.Thread(target=watched, args=(lambda _: began.set() or over.wait(), f"{directory}/file"))
    thread.start()
    began.wait()
    try:
        yield thread.ident
    finally:
        over.set()
        thread.join()


def check(watch, ms):
    for _ in range(ms // CHECK_MS):
        watch.check()


def test_a_directory_is_slow_then_stalled_and_recovers(watch):
    with hanging(watch.b) as thread:
        check(watch, 200)
        assert watch.slow == {}
        check(watch, 100)
        assert (watch.slow, watch.stalled, watch.is_holding) == ({watch.b: 200}, set(), False)
        check(watch, TIMEOUT_MS - 200)
        assert watch.stalled == {watch.b}
        assert (watch.responds(watch.a), watch.responds(watch.b)) == (True, False)
    check(watch, 100)
    assert (watch.slow, watch.stalled) == ({}, set())
    assert (f"{watch.b}/file", thread) not in [call[1:] for call in CALLS.copy().values()]


def test_only_the_directory_of_a_stuck_thread_is_held_and_only_during_its_call(watch):
    with hanging(watch.a), hanging(watch.b):  # flushes, say
        with hanging(watch.a) as stuck:
            check(watch, 300)
            watch.hold([stuck])
            assert watch.held == {watch.a}
            check(watch, 500)
        check(watch, 100)
        assert not watch.is_holding
    check(watch, 100)
    assert (watch.lost_ms(watch.a, 60_000), watch.lost_ms(watch.b, 60_000)) == (800, 0)


def test_attempts_that_are_given_up_run_later_and_in_order(watch, monkeypatch):
    over, done = threading.Event(), []
    watch.start()
    assert not watch.attempt(watch.a, lambda: watched(lambda _: over.wait(), watch.a), ["x"], lambda: done.append(1))
    assert not watch.attempt(watch.a, lambda: done.append(2), ["x", "y"])
    # From here on no attempt runs out of patience, however loaded the machine is.
    monkeypatch.setattr(watch, "_clock", SimpleNamespace(monotonic_ms=lambda: 0, wait=watch._clock.wait))
    assert watch.attempt(watch.b, lambda: done.append(0), ["z"])
    assert [watch.late_in(key) for key in "xyz"] == [watch.a, watch.a, None]
    over.set()
    eventually(lambda: not watch.is_holding)
    assert done == [0, 1, 2]
    with pytest.raises(ZeroDivisionError):
        watch.attempt(watch.a, lambda: 1 // 0, [])


def test_control_requests_for_a_directory_with_a_full_queue_are_left_to_be_repeated(watch):
    partitions, over = Partitions(lambda *_: True), threading.Event()
    partitions._disks = watch
    gate = StallGate(SimpleNamespace(replica_manager=SimpleNamespace(partitions=partitions)))

    def refused(topic):
        state = leader_and_isr.LeaderAndIsrPartitionState(topic_name=topic)
        stopped = stop_replica.StopReplicaPartitionV0(topic_name=topic)
        closed = []
        for key, request in (
            (ApiKey.LEADER_AND_ISR, leader_and_isr.LeaderAndIsrRequest(ungrouped_partition_states=[state])),
            (ApiKey.STOP_REPLICA, stop_replica.StopReplicaRequest(ungrouped_partitions=[stopped])),
        ):
            call = SimpleNamespace(header=SimpleNamespace(api_key=key), request=request, version=0, raw=None)
            call.close_connection = lambda key=key: closed.append(key)
            assert gate.takes(call) == (key in closed)
        return len(closed)

    keys = [TopicPartition("late", number) for number in range(MAX_LATE_KEYS // 10)]
    watch.start()
    try:
        for _ in range(10):
            assert refused("late") == 0
            assert not watch.attempt(watch.a, lambda: watched(lambda _: over.wait(), watch.a), keys)
        assert (refused("late"), refused("other")) == (2, 0)
    finally:
        over.set()
    eventually(lambda: not watch.is_holding)
    assert watch.has_room(watch.a)


def test_an_executor_gets_a_bounded_number_of_spare_threads_and_gives_them_back(watch):
    workers, over, done = Workers(), threading.Event(), threading.Event()
    executor = ThreadExecutor("test", 1, workers)
    executor._allow_spares()
    watch.crews.append(workers.relieve)
    try:
        with hanging(watch.a):
            executor.submit(over.wait)
            executor.submit(done.set)
            eventually(lambda: watch.check() and done.is_set())
            for _ in range(3 * MAX_SPARES):
                executor.submit(over.wait)
            eventually(lambda: watch.check() and len(list(workers)) > MAX_SPARES)
            check(watch, 1_000)
            assert len(list(workers)) == 1 + MAX_SPARES
            assert watch.held == {watch.a}
    finally:
        over.set()
    eventually(lambda: watch.check() and len(list(workers)) == 1)
    assert executor.shutdown(TIMEOUT_S * 1000)


def test_an_executor_that_is_merely_busy_gets_no_spare_threads_and_holds_nothing(watch):
    workers, arrived, orders = Workers(), queue.SimpleQueue(), [queue.SimpleQueue() for _ in range(2)]
    executor = ThreadExecutor("test", 2, workers)
    executor._allow_spares()
    watch.crews.append(workers.relieve)

    def work(order):
        """Is at another line after each order."""
        while arrived.put(None) or order.get():
            if not (arrived.put(None) or order.get()):
                return

    for order in orders:
        executor.submit(lambda order=order: work(order))
    executor.submit(lambda: None)
    try:
        with hanging(watch.a):
            for _ in range(10):
                for _ in orders:
                    arrived.get()
                watch.check()
                assert (len(list(workers)), watch.held) == (2, set())
                for order in orders:
                    order.put(True)
    finally:
        for order in orders:
            order.put(False)
    assert executor.shutdown(TIMEOUT_S * 1000)


ON_FILES = """
    os.pread os.preadv os.pwrite os.read os.write os.open os.close os.stat os.fstat os.statvfs os.rename os.replace
    os.mkdir os.makedirs os.unlink os.remove os.rmdir os.listdir os.scandir os.fsync os.ftruncate os.truncate os.utime
    os.path.exists os.path.lexists os.path.isdir os.path.isfile os.path.getsize shutil.rmtree
"""
UNWATCHED = {
    # Not in a running broker, or not in a log directory.
    "log/_disk.py", "log/tools", "log/_remote", "log/records", "log/_limited_process.py", "log/helper_process.py",
    "log/cleaner/process.py", "log/partition/conversion_process.py", "log/files/spare_descriptors.py",
    "log/management/dir_identity.py", "log/management/log_dir.py", "log/management/log_dir_loading.py",
    "log/management/strays.py",
}  # fmt: skip


def test_every_call_on_the_files_of_a_log_is_watched():
    """A hang in any other would not be noticed: write `watched(os.pread, fd, ...)` and `watched_close(fd)`."""
    found = [
        f"{name}: {ast.unparse(node.func)}"
        for folder in ("log", "broker/fetching", "broker/replication", "broker/share")
        for path in sorted(Path(ROOT, folder).rglob("*.py"))
        if (name := str(path.relative_to(ROOT))) not in UNWATCHED and str(Path(name).parent) not in UNWATCHED
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and ast.unparse(node.func) in ON_FILES.split()
    ]
    # The first is within a watched function, the second closes a copy of /dev/null.
    assert sorted(found, reverse=True) == ["log/files/handles.py: os.scandir", "log/files/handles.py: os.close"]
