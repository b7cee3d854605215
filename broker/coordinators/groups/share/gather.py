"""Waiting for many callbacks."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Iterable
from functools import partial
from typing import TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


def gather(
    keys: Iterable[K], start: Callable[[K, Callable[[V], None]], None], on_done: Callable[[dict[K, V]], None]
) -> None:
    """Call `start` for each distinct key, with a callback that it must call once, on any thread.

    `on_done` gets the results in the order of the keys, on the thread of the last result.
    """
    distinct = list(dict.fromkeys(keys))
    if len(distinct) == 1:
        start(distinct[0], lambda result: on_done({distinct[0]: result}))
        return
    results: dict[K, V] = {}
    lock = threading.Lock()

    def collect(key: K, result: V) -> None:
        with lock:
            results[key] = result
            is_last = len(results) == len(distinct)
        if is_last:
            on_done({each: results[each] for each in distinct})

    if not distinct:
        on_done({})
    for key in distinct:
        start(key, partial(collect, key))
