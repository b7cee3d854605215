"""Reaches every cluster of this process for the length of a test, wherever the suite keeps it."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from types import MethodType
from typing import cast

from odradek.cluster import Cluster, started

Visit = Callable[[Cluster, started.Ask], contextlib.AbstractContextManager[object]]


def running() -> list[Cluster]:
    return [_cluster_of(each) for each in started.running()]


@contextlib.contextmanager
def visiting(visit: Visit) -> Iterator[None]:
    """Enter `visit` for each cluster that runs or starts, and leave it when that cluster or the block ends."""
    with contextlib.ExitStack() as stack:
        started.OBSERVERS.append(visitor := _Visitor(visit, stack))
        try:
            for ask in started.running():
                visitor.on_start(ask)
            yield
        finally:
            started.OBSERVERS.remove(visitor)


class _Visitor:
    def __init__(self, visit: Visit, stack: contextlib.ExitStack) -> None:
        self._visit, self._stack = visit, stack
        self._visits: dict[started.Ask, contextlib.ExitStack] = {}

    def on_start(self, ask: started.Ask) -> None:
        self._visits[ask] = self._stack.enter_context(contextlib.ExitStack())
        self._visits[ask].enter_context(self._visit(_cluster_of(ask), ask))

    def before_stop(self, ask: started.Ask) -> None:
        if ask in self._visits:
            self._visits.pop(ask).close()


def _cluster_of(ask: started.Ask) -> Cluster:
    return cast(Cluster, cast(MethodType, ask).__self__)
