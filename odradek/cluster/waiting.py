"""The awaitable forms of blocking calls, and what a blocking call says when it has held up an event loop."""

from __future__ import annotations

import contextlib
import functools
import sys
import threading
from collections.abc import Callable, Coroutine, Iterator
from contextvars import ContextVar, copy_context
from typing import Any, ParamSpec, TypeVar

from odradek.errors import ClusterTimeoutError

P = ParamSpec("P")
T = TypeVar("T")

_ABANDONED: ContextVar[threading.Event] = ContextVar("abandoned")


def awaitable(call: Callable[P, T]) -> Callable[P, Coroutine[Any, Any, T]]:
    """Wrap a blocking call as a coroutine function.

    Each call gets its own thread. In the loop's small pool, waits would hold up the clients' name lookups.
    """

    @functools.wraps(call)
    async def awaited(*arguments: P.args, **keywords: P.kwargs) -> T:
        import asyncio
        from concurrent.futures import ThreadPoolExecutor

        context, abandoned, pool = copy_context(), threading.Event(), ThreadPoolExecutor(1, "odradek-aio")
        context.run(_ABANDONED.set, abandoned)
        try:
            return await asyncio.wrap_future(pool.submit(lambda: context.run(call, *arguments, **keywords)))
        finally:
            abandoned.set()
            pool.shutdown(wait=False)

    return awaited


def is_abandoned() -> bool:
    """Whether the task that awaited this call has been cancelled. A wait then ends as at its deadline."""
    return (abandoned := _ABANDONED.get(None)) is not None and abandoned.is_set()


def blocks_a_loop() -> bool:
    try:
        return "asyncio" in sys.modules and sys.modules["asyncio"].get_running_loop() is not None
    except RuntimeError:
        return False


@contextlib.contextmanager
def suggesting(form: str) -> Iterator[None]:
    """Make a timeout of the block name the awaitable `form` of its call, if the call has blocked an event loop."""
    try:
        yield
    except ClusterTimeoutError as error:
        if blocks_a_loop():
            error.args = (f"{error}. This call blocked the event loop and its clients; use `await {form}(...)`",)
        raise
