"""A wait that nothing ends early."""

import threading

from odradek.timer.clock import Clock


def pause(clock: Clock, duration_ms: float) -> None:
    with (idle := threading.Condition()):
        clock.wait(idle, duration_ms)
