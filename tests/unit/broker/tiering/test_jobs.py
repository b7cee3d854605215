"""The pool of recurring jobs, the copy quota and retries, on a manual clock."""

from types import SimpleNamespace

from odradek.broker.tiering.copy_quota import CopyQuota
from odradek.broker.tiering.jobs import JobPool
from odradek.broker.tiering.retries import Retries
from odradek.broker.tiering.settings import Quota
from odradek.log.remote.store.interface import StoreError
from odradek.reporting.metrics import NULL_METRICS
from odradek.timer.clock import ManualClock, SystemClock
from odradek.timer.worker import Workers
from tests.support.polling import eventually


def test_a_job_runs_once_at_its_earliest_time():
    clock, runs = ManualClock(), []
    pool = JobPool("test", 1, clock, Workers())
    [worker] = pool.workers

    def job():
        runs.append(clock.monotonic_ms())
        yield from ()

    for delay_ms in (30, 10, 20):
        pool.schedule(job, delay_ms)
    assert worker.turn() == 10
    clock.advance(10)
    assert (worker.turn(), worker.turn(), runs) == (0, None, [10])


def test_a_job_that_is_scheduled_while_it_runs_waits_for_that_run_and_its_pauses():
    clock, steps = ManualClock(), []
    pool = JobPool("test", 2, clock, Workers())
    one, other = pool.workers

    def job():
        steps.append("begin")
        yield 50
        steps.append("end")

    pool.schedule(job)
    assert one.turn() == 50
    pool.schedule(job)
    clock.advance(20)
    assert (other.turn(), one.turn(), steps, pool.idle_share) == (None, 30, ["begin"], 0.5)
    clock.advance(30)
    assert (one.turn(), other.turn(), steps) == (0, 50, ["begin", "end", "begin"])


def test_jobs_that_hold_their_workers_leave_the_last_one_to_the_rest():
    pool, done = JobPool("test", 3, SystemClock(), Workers()), []

    def holding():
        yield 600_000

    def quick(number):
        done.append(number)
        yield 0

    for worker in pool.workers:
        worker.start()
    try:
        for number in range(200):
            if number in (50, 100):
                pool.schedule(lambda: holding(), 1)
            pool.schedule(lambda number=number: quick(number), number % 7)
        eventually(lambda: sorted(done) == list(range(200)))
    finally:
        assert all([worker.stop() for worker in pool.workers])  # noqa: C419


def test_uploads_keep_to_the_quota_and_follow_a_new_one():
    clock = ManualClock()
    settings = SimpleNamespace(copy_quota=Quota(100, 2, 1))
    quota = CopyQuota(lambda: settings, clock, NULL_METRICS)
    for _ in range(10):
        for pause_ms in quota.pay(1_000):
            clock.advance(pause_ms)
    assert clock.monotonic_ms() == 98_000
    assert list(quota.pay(0)) == [0]
    paying = quota.pay(1_000_000)
    clock.advance(next(paying))
    settings.copy_quota = Quota(2**63 - 1, 2, 1)
    assert list(paying) == []


def test_failures_back_off_and_are_logged_once(caplog):
    settings = SimpleNamespace(task_interval_ms=30_000, retry_backoff_ms=500, retry_backoff_max_ms=1_500)
    retries, delays = Retries("t-0: the upload task", lambda: settings), []
    for _ in range(4):
        with retries.attempt():
            raise StoreError("down")
        delays.append(retries.delay_ms)
    assert (delays, retries.problem) == ([500, 1_000, 1_500, 1_500], "t-0: the upload task failed: down")
    assert [each.message for each in caplog.records] == ["t-0: the upload task failed: down; retrying"]
    with retries.attempt():
        pass
    assert (retries.delay_ms, retries.problem) == (30_000, None)
