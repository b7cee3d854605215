"""A timer task for work that needs no class of its own."""

from collections.abc import Callable

from odradek.timer.timer import TimerTask


class CallTask(TimerTask):
    __slots__ = ("_call",)

    def __init__(self, delay_ms: int, call: Callable[[], None]) -> None:
        super().__init__(delay_ms)
        self._call = call

    def run(self) -> None:
        self._call()
