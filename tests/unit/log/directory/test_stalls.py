"""The watch over log directories, checked by hand."""

import ast
import contextlib
import queue
import re
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.broker.replication.partitions import Partitions
from odradek.broker.requests.gates import stalled_disks
from odradek.log.directory.admission import CHECK_MS, GO, MAX_LATE_KEYS, READERS, REFUSE, RULES, WAIT, State, Use
from odradek.log.directory.log_dir import Lane
from odradek.log.directory.watch import DiskWatch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages import leader_and_isr, stop_replica
from odradek.platform.disk import CALLS, awaited, watched, watched_read
from odradek.platform.traced_lock import WAITS, TracedLock
from odradek.timer.clock import SystemClock
from odradek.timer.executor import MAX_SPARES, ThreadExecutor
from odradek.timer.worker import Workers
from tests.support.cluster import ROOT
from tests.support.polling import TIMEOUT_S, eventually

TIMEOUT_MS = 1_000


@pytest.fixture
def watch(tmp_path):
    watch = DiskWatch(SystemClock())
    watch.watch([str(tmp_path / "data"), str(tmp_path / "data-2")], TIMEOUT_MS)
    watch.a, watch.b = watch.directories
    yield watch
    watch.shutdown()


@contextlib.contextmanager
def hanging(directory, is_awaited=False, name="fsync", watched=watched, under=None):
    """Yields the id of a thread that is in a call on the directory, perhaps `under` a lock."""
    began, over = threading.Event(), threading.Event()

    def call(_):
        began.set()
        over.wait()

    def run():
        with under or contextlib.nullcontext():
            watched(call, f"{directory.path}/f")

    call.__name__ = name
    thread = threading.Thread(target=awaited()(run) if is_awaited else run)
    thread.start()
    began.wait()
    try:
        yield thread.ident
    finally:
        over.set()
        thread.join()


def waiting_for(*locks):
    """Returns the id of a request's thread that has taken all these locks but the last, and waits for that."""

    @awaited()
    def run():
        with contextlib.ExitStack() as stack:
            for lock in locks:
                stack.enter_context(lock)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    eventually(lambda: WAITS.get(thread.ident) == locks[-1].holder)
    return thread.ident


def responds(directory):
    return directory.admit(Use.BACKGROUND) is not REFUSE


def check(watch, ms):
    for _ in range(ms // CHECK_MS):
        watch.check()


def stuck_threads(watch):
    """The returned list is what a crew reports at each check."""
    threads = []
    watch.crews.append(lambda block: block and threads and block(threads))
    return threads


def test_a_directory_is_dragging_then_stalled_and_recovers(watch):
    with hanging(watch.b, is_awaited=True) as thread:
        check(watch, 200)
        assert watch.b.state == State()
        check(watch, 100)
        assert watch.b.state == State(200, f"fsync of {watch.b.path}/f has lasted 200 ms", 200)
        check(watch, TIMEOUT_MS - 200)
        assert watch.b.state.is_stalled
        assert (responds(watch.a), responds(watch.b), watch.is_blocking) == (True, False, False)
    check(watch, 100)
    assert watch.b.state == State()
    assert thread not in [call[2] for call in CALLS.copy().values()]


def test_background_work_stalls_a_directory_only_by_the_time_that_a_request_waits_behind_it(watch):
    stuck, lock = stuck_threads(watch), TracedLock()
    with hanging(watch.a, under=lock):
        check(watch, 45 * TIMEOUT_MS)
        assert (responds(watch.a), watch.a.lost_ms(60_000), watch.has_hung_call) == (True, 0, True)
        stuck.append(thread := waiting_for(lock))
        check(watch, 300)
        assert (watch.a.state.is_blocked, watch.a.state.is_stalled) == (True, False)
        stuck.clear()
        check(watch, 100)
        assert responds(watch.a)
        stuck.append(thread)
        check(watch, TIMEOUT_MS - 500)
        assert not watch.a.state.is_stalled
        check(watch, 100)
        assert watch.a.state.is_stalled


def test_only_the_directory_of_a_stuck_thread_is_blocked_and_only_during_its_call(watch):
    stuck, lock = stuck_threads(watch), TracedLock()
    with hanging(watch.a), hanging(watch.b):  # flushes, say
        with hanging(watch.a, is_awaited=True, under=lock) as thread:
            stuck.append(thread)
            check(watch, 300)
            stuck.append(waiting_for(lock))
            check(watch, 500)
            assert (watch.a.state.is_blocked, watch.b.state.is_blocked) == (True, False)
        stuck.clear()
        check(watch, 100)
        assert not watch.is_blocking
    check(watch, 100)
    assert (watch.a.lost_ms(60_000), watch.b.lost_ms(60_000)) == (800, 0)


def test_a_stuck_thread_blocks_no_directory_before_its_own_call_is_dragging(watch):
    stuck = stuck_threads(watch)
    with hanging(watch.b):
        check(watch, 300)
        with hanging(watch.a, is_awaited=True) as thread:
            stuck.append(thread)
            check(watch, 100)
            assert (watch.a.state.is_blocked, watch.b.state.is_blocked) == (False, False)
            check(watch, 200)
            assert (watch.a.state.is_blocked, watch.b.state.is_blocked) == (True, False)


def test_a_thread_that_is_merely_busy_blocks_and_stalls_nothing(watch):
    stuck, lock = stuck_threads(watch), TracedLock()
    with hanging(watch.a), lock:
        stuck += [threading.get_ident(), waiting_for(lock)]
        check(watch, 5 * TIMEOUT_MS)
        assert (watch.is_blocking, watch.holds_up(lock), watch.a.state.waited_ms) == (False, False, 0)


@pytest.mark.parametrize("hops", [1, 3])
def test_a_wait_behind_locks_counts_for_the_call_at_their_end_and_for_no_other(watch, hops):
    stuck, locks = stuck_threads(watch), [TracedLock()]
    with hanging(watch.a), hanging(watch.b, under=locks[0]):
        check(watch, 300)
        for _ in range(hops - 1):
            locks.append(TracedLock())
            waiting_for(locks[-1], locks[-2])
        thread = waiting_for(locks[-1])
        check(watch, TIMEOUT_MS)  # the pool has other threads, so it does not count as stuck
        assert [each.state.is_stalled for each in (watch.a, watch.b)] == [False, True]
        assert (watch.is_blocking, watch.holds_up(locks[-1])) == (False, True)
        stuck.append(thread)
        check(watch, 100)
        assert [each.state.is_blocked for each in (watch.a, watch.b)] == [False, True]


@pytest.mark.parametrize(
    ("name", "kind", "is_reader", "reads"),
    [("fetch", watched_read, False, 1), ("readlink", watched, False, 0), ("open", watched, True, 1)],
)
def test_a_call_is_a_read_by_its_kind_or_its_thread_and_not_by_its_name(watch, name, kind, is_reader, reads):
    with hanging(watch.a, is_awaited=True, name=name, watched=kind) as thread:
        watch.a.readers.update([thread] * is_reader)
        check(watch, 1_100)
        assert watch.a.state.hung_reads == reads


@pytest.mark.parametrize(
    ("state", "is_late", "expected"),
    [
        # Append, read, cold read, follow, background, change, grow, coordinate.
        (State(), False, "GO GO GO GO GO GO GO GO"),
        (State(is_full=True), False, "GO GO GO GO GO GO REFUSE GO"),
        (State(is_full=True, is_exhausted=True), False, "GO GO GO GO GO GO REFUSE REFUSE"),
        (State(dragging_ms=60_000), False, "GO GO GO GO WAIT GO GO GO"),
        (State(dragging_ms=1_000, hung_reads=1), False, "GO GO WAIT GO WAIT GO GO GO"),
        (State(dragging_ms=1_000, hung_reads=READERS), False, "GO GO REFUSE GO WAIT GO GO GO"),
        (State(is_blocked=True), False, "WAIT WAIT GO GO REFUSE WAIT GO GO"),
        (State(is_stalled=True), False, "GO GO GO WAIT REFUSE WAIT GO GO"),
        (State(is_blocked=True, is_stalled=True), False, "REFUSE WAIT GO WAIT REFUSE WAIT GO GO"),
        (State(late_work=1, late_partitions=1), False, "GO GO GO GO REFUSE WAIT GO GO"),
        (State(late_work=1, late_partitions=1), True, "WAIT REFUSE GO GO REFUSE WAIT GO GO"),
        (State(late_work=1, late_partitions=MAX_LATE_KEYS), False, "GO GO GO GO REFUSE REFUSE GO GO"),
        (State(has_failed=True), False, "GO GO GO REFUSE REFUSE GO GO GO"),
        (State(has_failed=True, late_work=1), False, "REFUSE REFUSE GO REFUSE REFUSE WAIT GO GO"),
    ],
)
def test_what_each_state_admits(state, is_late, expected):
    assert [RULES[use](state, is_late).name for use in Use] == expected.split()


def test_listeners_are_told_of_each_change_and_of_nothing_on_a_healthy_broker(watch):
    stuck, told = stuck_threads(watch), []
    watch.on_blocking, watch.on_change = told.append, lambda: told.append("change")
    check(watch, 1_000)
    with hanging(watch.a) as thread:
        check(watch, 1_000)
        assert told == []
        stuck.append(thread)
        check(watch, 1_000)
    check(watch, 1_000)
    assert told == [True, "change", False, "change"]
    assert (watch.a.fail(), watch.a.fail(), watch.a.state) == (True, False, State(has_failed=True))


def test_a_hung_read_of_old_records_blocks_nothing_and_keeps_only_followers_away(watch):
    stuck_threads(watch).append(0)
    with hanging(watch.a, is_awaited=True, name="pread", watched=watched_read):
        check(watch, 1_100)
        assert not watch.is_blocking
        assert [each.admit(Use.COLD_READ) for each in (watch.a, watch.b)] == [WAIT, GO]


def test_attempts_that_are_given_up_run_later_and_in_order(watch, monkeypatch):
    over, done = threading.Event(), []
    watch.start()
    assert not watch.a.submit(
        Lane.CHANGE, lambda: watched(lambda _: over.wait(), watch.a.path), ["x"], lambda: done.append(1)
    )
    assert not watch.a.submit(Lane.CHANGE, lambda: done.append(2), ["x", "y"])
    # From here on no attempt runs out of patience, however loaded the machine is.
    monkeypatch.setattr(watch, "clock", SimpleNamespace(monotonic_ms=lambda: 0, wait=watch.clock.wait))
    assert watch.b.submit(Lane.CHANGE, lambda: done.append(0), ["z"])
    assert [watch.late_in(key) for key in "xyz"] == [watch.a, watch.a, None]
    over.set()
    eventually(lambda: not watch.is_blocking)
    assert done == [0, 1, 2]
    with pytest.raises(ZeroDivisionError):
        watch.a.submit(Lane.CHANGE, lambda: 1 // 0)


def test_work_for_a_taken_lock_keeps_its_order_and_waits_for_no_other_lock(watch):
    hung, busy, done = threading.Lock(), threading.Lock(), []
    with hanging(watch.a), hung:
        check(watch, 300)
        watch.when_free(watch.a.path, lambda: done.append("hung"), hung)
        with busy:
            watch.when_free(watch.a.path, lambda: done.append(1), busy)
        watch.when_free(watch.b.path, lambda: done.append(2), busy)  # its partition has moved
        eventually(lambda: len(done) == 2)
    eventually(lambda: not watch.deferred)
    assert done == [1, 2, "hung"]


def test_control_requests_for_a_directory_with_a_full_queue_are_left_to_be_repeated(watch):
    partitions, over = Partitions(lambda *_: True), threading.Event()
    partitions.availability.disks = watch
    broker = SimpleNamespace(replica_manager=SimpleNamespace(partitions=partitions))

    def refused(topic):
        state = leader_and_isr.LeaderAndIsrPartitionState(topic_name=topic)
        stopped = stop_replica.StopReplicaPartitionV0(topic_name=topic)
        closed = []
        for key, request in (
            (ApiKey.LEADER_AND_ISR, leader_and_isr.LeaderAndIsrRequest(ungrouped_partition_states=[state])),
            (ApiKey.STOP_REPLICA, stop_replica.StopReplicaRequest(ungrouped_partitions=[stopped])),
        ):
            call = SimpleNamespace(header=SimpleNamespace(api_key=key), request=request, version=0, raw=None)
            call.broker, call.close_connection = broker, lambda key=key: closed.append(key)
            assert stalled_disks.takes(call) == (key in closed)
        return len(closed)

    keys = [TopicPartition("late", number) for number in range(MAX_LATE_KEYS // 10)]
    watch.start()
    try:
        for _ in range(10):
            assert refused("late") == 0
            assert not watch.a.submit(Lane.CHANGE, lambda: watched(lambda _: over.wait(), watch.a.path), keys)
        assert (refused("late"), refused("other")) == (2, 0)
    finally:
        over.set()
    eventually(lambda: not watch.is_blocking)
    assert watch.a.admit(Use.CHANGE) is GO


def test_an_executor_gets_a_bounded_number_of_spare_threads_and_gives_them_back(watch):
    workers, over, done = Workers(), threading.Event(), threading.Event()
    executor = ThreadExecutor("test", 1, workers)
    executor.allow_spares()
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
            assert responds(watch.a)  # it is background work
    finally:
        over.set()
    eventually(lambda: watch.check() and len(list(workers)) == 1)
    assert executor.shutdown(TIMEOUT_S * 1000)


def test_an_executor_that_is_merely_busy_gets_no_spare_threads(watch):
    workers, arrived, orders = Workers(), queue.SimpleQueue(), [queue.SimpleQueue() for _ in range(2)]
    executor = ThreadExecutor("test", 2, workers)
    executor.allow_spares()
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
                assert len(list(workers)) == 2
                for order in orders:
                    order.put(True)
    finally:
        for order in orders:
            order.put(False)
    assert executor.shutdown(TIMEOUT_S * 1000)


ON_FILES = """
    os.pread os.preadv os.pwrite os.read os.write os.open os.close os.stat os.fstat os.statvfs os.rename os.replace
    os.mkdir os.makedirs os.unlink os.remove os.rmdir os.listdir os.scandir os.fsync os.ftruncate os.truncate os.utime
    os.fdatasync
    os.path.exists os.path.lexists os.path.isdir os.path.isfile os.path.getsize shutil.rmtree
"""
UNWATCHED = {
    # Not in a running broker, or not in a log directory.
    "log/tools", "log/remote", "log/remote/leader", "log/remote/store", "log/records",
    "log/cleaner/process.py", "log/partition/conversion_process.py", "log/files/spare_descriptors.py",
    "log/directory/identity.py", "log/directory/files.py", "log/recovery/log_dir_loading.py",
    "log/recovery/strays.py",
}  # fmt: skip


def test_every_call_on_the_files_of_a_log_is_watched():
    """A hang in any other would not be noticed: write `watched(fs.pread, fd, ...)` and `watched_close(fd)`."""
    found = [
        f"{name}: {ast.unparse(node.func)}"
        for folder in ("log", "broker/requests", "broker/replication", "broker/share_partitions")
        for path in sorted(Path(ROOT, folder).rglob("*.py"))
        if (name := str(path.relative_to(ROOT))) not in UNWATCHED and str(Path(name).parent) not in UNWATCHED
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and re.sub(r"^fs\.", "os.", ast.unparse(node.func)) in ON_FILES.split()
    ]
    # The first is within a watched function, the second closes a copy of /dev/null.
    assert sorted(found, reverse=True) == ["log/files/handles.py: os.scandir", "log/files/handles.py: os.close"]


def test_no_call_that_reads_content_is_watched_as_another_kind():
    found = [
        f"{path.name}: {match[0]}"
        for folder in ("log", "broker", "network")
        for path in Path(ROOT, folder).rglob("*.py")
        for match in re.finditer(r"\bwatched(\(|, )\S*\.(p?readv?|read_bytes|sendfile)\b", path.read_text())
    ]
    assert found == []


def test_an_attempt_that_nobody_waits_for_stalls_its_directory_only_once_another_is_behind_it(watch):
    over = threading.Event()
    Path(watch.a.path).mkdir()
    watch.start()
    assert not watch.a.submit(Lane.DELETE, lambda: watched(lambda _: over.wait(), watch.a.path), ["x"])
    eventually(lambda: watch.a.state.dragging_ms > TIMEOUT_MS)
    assert (watch.a.state.is_stalled, watch.a.admit(Use.READ, "x"), watch.a.admit(Use.READ, "y")) == (False, REFUSE, GO)
    assert eventually(watch.a.space).f_blocks
    assert not watch.a.submit(Lane.CHANGE, lambda: None, ["y"])
    eventually(lambda: watch.a.state.is_stalled)
    assert watch.a.space() is None
    over.set()
    eventually(lambda: responds(watch.a))
