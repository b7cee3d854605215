"""Runs a call that cannot be interrupted, such as a name lookup, on a thread that its caller can leave behind."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final

from odradek.timer.executor import ThreadExecutor, Work

_PATIENCE_S: Final = 1.0


def run_in_background(name: str, work: Work) -> threading.Event:
    """Starts `work`, and returns an event that is set when it has ended. The caller bounds the number of such calls."""
    ended, thread = threading.Event(), ThreadExecutor(name)
    thread.submit(work)
    thread.submit(ended.set)
    thread.shutdown(0)
    return ended


def renew_in_background(name: str, lock: threading.Lock, renew: Callable[[], object]) -> None:
    """Renews a credential that is still valid, under `lock`, and waits a second at most for its issuer.

    If the lock is taken, another renewal is under way, and nothing is done.
    """

    def work() -> None:
        if lock.acquire(blocking=False):
            try:
                renew()
            finally:
                lock.release()

    if not lock.locked():
        run_in_background(name, work).wait(_PATIENCE_S)
