"""A stopping broker records its stop and leaves the cluster once, and early only if the stop is slow."""

import threading

from odradek.broker.server.departure import LEAVE_MS, Departure
from odradek.timer.clock import ManualClock
from odradek.timer.worker import Worker
from tests.support.polling import TIMEOUT_S


def departure_with_timer(monkeypatch):
    """Returns it, its calls, its clock and its timer, which has no thread."""
    calls, clock, timers = [], ManualClock(), []
    monkeypatch.setattr(Worker, "start", lambda timer: timers.append(timer))
    departure = Departure(lambda: calls.append("record"), lambda: calls.append("leave"), clock)
    departure.start_timer()
    return departure, calls, clock, timers[0]


def test_the_timer_does_nothing_in_a_quick_stop(monkeypatch):
    departure, calls, clock, timer = departure_with_timer(monkeypatch)
    clock.advance(LEAVE_MS - 1)
    assert (timer.turn(), calls) == (1, [])
    departure.record()
    assert calls == ["record"]
    departure.leave()
    assert (calls, timer.is_stopping) == (["record", "leave"], True)


def test_a_slow_stop_is_recorded_before_the_broker_leaves_and_not_again(monkeypatch):
    departure, calls, clock, timer = departure_with_timer(monkeypatch)
    clock.advance(LEAVE_MS)
    timer.turn()
    assert (calls, timer.is_stopping) == (["record", "leave"], True)
    departure.record()
    departure.leave()
    assert calls == ["record", "leave"]


def test_the_stop_goes_on_to_close_the_logs_while_leaving_waits_for_zookeeper():
    calls, is_leaving, over = [], threading.Event(), threading.Event()

    def leave():
        is_leaving.set()
        over.wait(TIMEOUT_S)
        calls.append("left")

    departure = Departure(lambda: calls.append("record"), leave, ManualClock())
    timer = threading.Thread(target=departure.leave)
    timer.start()
    assert is_leaving.wait(TIMEOUT_S)
    departure.record()
    assert calls == ["record"]
    over.set()
    departure.leave()
    assert calls == ["record", "left"]
    timer.join()
