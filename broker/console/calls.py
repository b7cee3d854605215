"""Blocking calls of the cluster's clients, run aside from the HTTP server's event loop by a few threads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from http import HTTPStatus
from typing import TYPE_CHECKING, TypeVar

from odradek.broker.console.access import Problem
from odradek.timer.executor import ThreadExecutor

if TYPE_CHECKING:
    from odradek.timer.worker import Workers

T = TypeVar("T")

THREADS = 4
MAX_WAITING = 64
_SHUTDOWN_MS = 2_000


class Calls:
    """At most `MAX_WAITING` calls at a time; more are refused. The threads begin with the first call."""

    def __init__(self, workers: Workers) -> None:
        self._executor = ThreadExecutor("console", THREADS, workers)
        self._waiting = 0

    async def run(self, call: Callable[[], T]) -> T:
        """What `call` returns or raises. Raises `Problem` when there are too many."""
        if self._waiting >= MAX_WAITING:
            raise Problem(
                HTTPStatus.SERVICE_UNAVAILABLE, "busy", "Too many concurrent console requests; try again in a moment."
            )
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()  # the call is made even if its request is cancelled

        def work() -> None:
            try:
                future.set_result(call())
            except Exception as error:
                future.set_exception(error)

        self._waiting += 1
        try:
            self._executor.submit(work)
            return await asyncio.wrap_future(future)
        finally:
            self._waiting -= 1

    def submit(self, call: Callable[[], None]) -> None:
        """Run a call whose outcome nobody waits for."""
        self._executor.submit(call)

    def close(self) -> None:
        """Take no more, and wait a little for what runs."""
        self._executor.shutdown(_SHUTDOWN_MS)
