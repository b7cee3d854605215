"""The clusters that run for this process, however they were started, so that the pytest plugin reaches them all."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol
from weakref import WeakKeyDictionary, WeakMethod

from odradek.cluster.fault import Rule

Ask = Callable[..., Any]
"""Stands for a cluster: it sends a request to its supervisor."""
Change = Rule | Callable[[], object]
"""A fault, or what undoes an outage."""


class Observer(Protocol):
    def on_start(self, ask: Ask) -> None: ...

    def before_stop(self, ask: Ask) -> None: ...


_RUNNING: list[WeakMethod[Ask]] = []
"""Weak, because a cluster that nobody refers to ends."""
OBSERVERS: list[Observer] = []
FOLLOWERS: WeakKeyDictionary[Any, Callable[[Any, Change], None]] = WeakKeyDictionary()
"""By cluster: who is told of its changes, in order to undo them."""


def running() -> list[Ask]:
    return [ask for each in list(_RUNNING) if (ask := each()) is not None]


def add(ask: Ask) -> None:
    if ask not in running():
        _RUNNING.append(WeakMethod(ask))
        for each in OBSERVERS:
            each.on_start(ask)


def remove(ask: Ask) -> None:
    if ask in running():
        _RUNNING.remove(WeakMethod(ask))
        for each in OBSERVERS:
            each.before_stop(ask)
