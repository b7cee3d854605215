"""An operation that keeps its entry in the timer from one wait to the next."""

from odradek.timer.clock import ManualClock
from odradek.timer.executor import InlineExecutor
from odradek.timer.reusable import ReusableOperation, ReusablePurgatory
from odradek.timer.timer import SystemTimer


class Operation(ReusableOperation):
    def is_ready(self):
        return False

    def complete(self):
        pass

    def on_expiration(self):
        pass


def test_a_short_wait_that_begins_while_the_entry_moves_on_ends_in_time():
    clock, operation = ManualClock(), Operation()
    purgatory = ReusablePurgatory("kept", SystemTimer("kept", clock, InlineExecutor()))

    def pass_time(ms):
        clock.advance(ms)
        while purgatory.step():
            pass

    operation.wait(purgatory, 100)
    operation.force_complete()
    operation.wait(purgatory, 10_000)

    def begin_a_short_wait():
        """Another thread does this after the timer's has chosen the deadline of the long one."""
        operation.force_complete()
        operation.wait(purgatory, 10)

    steps = [lambda: None, begin_a_short_wait]

    def now_ms():
        if steps:
            steps.pop(0)()
        return clock.monotonic_ms()

    purgatory.now_ms = now_ms
    pass_time(100)
    assert (operation.waits, operation.is_completed) == (3, False)
    pass_time(10)
    assert operation.is_completed
