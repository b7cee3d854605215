"""Waiting for a state in tests, with one generous deadline."""

import contextlib
import selectors
import time

TIMEOUT_S = 150


def eventually(condition, what="the condition", timeout_s=TIMEOUT_S, *, ignoring=()):
    """The first true value of `condition()`; exceptions of the types in `ignoring` count as false.

    `what` describes the failure, and may be a function that is called only then.
    """
    deadline = time.monotonic() + timeout_s
    interval_s = 0.002
    while True:
        with contextlib.suppress(*ignoring):
            if value := condition():
                return value
        assert time.monotonic() < deadline, f"not within {timeout_s} s: {what() if callable(what) else what}"
        time.sleep(interval_s)
        interval_s = min(2 * interval_s, 0.1)


def is_readable(source, timeout_s=0):
    """Unlike `select.select`, this works with descriptors above 1023, which a long test run reaches."""
    with getattr(selectors, "PollSelector", selectors.DefaultSelector)() as selector:
        selector.register(source, selectors.EVENT_READ)
        return bool(selector.select(timeout_s))
