"""Events and watches that count only while this broker is the controller."""

from __future__ import annotations

from collections.abc import Callable

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerState
from odradek.controller.zk.session import DataHandler


def enqueue_in_term(core: ControllerCore, name: str, state: ControllerState, process: Callable[[], object]) -> None:
    """Enqueue an event that runs only if this broker is the controller when its turn comes. Any thread may call it."""

    def run() -> None:
        if core.context.epoch > 0:
            process()

    core.enqueue(name, state, run)


class ChangeWatches:
    """Znodes whose changed data is an event of the kind `state`. The next read of a znode arms its watch."""

    def __init__(self, core: ControllerCore, state: ControllerState) -> None:
        self._core = core
        self._state = state
        self._paths: set[str] = set()

    def add(self, path: str, name: str, process: Callable[[], object]) -> None:
        self._paths.add(path)
        handler = DataHandler(path, on_changed=lambda: enqueue_in_term(self._core, name, self._state, process))
        self._core.zk.session.register_data_handler(handler)

    def remove(self, path: str) -> None:
        if path in self._paths:
            self._paths.remove(path)
            self._core.zk.session.unregister_data_handler(path)

    def clear(self) -> None:
        for path in list(self._paths):
            self.remove(path)
