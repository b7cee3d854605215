"""Which threads count as stuck."""

import contextlib
import threading

from odradek.broker.server.watchdog import WATCH_MS, Watchdog, zookeeper_progress
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.ops import Exists
from odradek.timer.polling import wait_until
from odradek.timer.worker import Worker, Workers
from tests.support.cluster import CLOCK
from tests.support.proxy import Proxy


def test_a_thread_is_stuck_from_the_timeout_until_it_progresses(caplog):
    watchdog, found = Watchdog(2 * WATCH_MS), []
    for progress in [{"a": 1}, {"a": 1}, {}, {"a": 1}, {"a": 1}, {"a": 1, "b": 1}, {"a": 1, "b": 2}, {"a": 2}]:
        watchdog.progress = progress.copy
        watchdog.check()
        found.append(watchdog.stuck)
    assert found == [[], [], [], [], [], ["a"], ["a"], []]
    assert caplog.text.count("no progress for 2000 ms in a") == 1
    assert "Thread MainThread" in caplog.text


def test_a_long_step_progresses_with_responses_and_may_wait_for_zookeeper(zookeeper):
    workers, done = Workers(), threading.Event()
    with contextlib.closing(Proxy(zookeeper)) as proxy, contextlib.closing(KazooSession(proxy.address)) as session:
        session.start()

        def step():
            while not done.wait(0.01):
                session.submit([Exists("/")])

        def progress():
            return zookeeper_progress(session, workers).get("reader")

        worker = Worker("reader", step, CLOCK, workers=workers, monitored=True)
        worker.start()
        try:
            assert wait_until(lambda: progress() is not None, CLOCK, 60_000)
            first = progress()
            assert wait_until(lambda: progress() not in (first, None), CLOCK, 60_000)
            proxy.cut()
            assert wait_until(lambda: progress() is None, CLOCK, 60_000)
            assert session.progress_of(threading.get_ident()) is None  # it might wait for a lock of the reader
        finally:
            proxy.resume()
            done.set()
            worker.stop()
