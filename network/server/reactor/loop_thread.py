"""Runs a processor's event loop in a thread, and replaces that thread when a disk stops it.

`baton` says when a thread may be replaced, and `event_loop` how the loop moves to its successor.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from odradek.network.server.event_loop import EventLoop
from odradek.network.server.reactor.baton import Replaced
from odradek.network.server.reactor.parts import Parts
from odradek.network.server.reactor.response_writer import let_thread_borrow_loops
from odradek.network.server.reactor.turn_selector import TurnSelector
from odradek.network.server.reactor.wake_up import WakeUp
from odradek.network.server.requests.request import ServerConnection
from odradek.platform.disk import Block, awaited
from odradek.timer.executor import MAX_SPARES

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.server.reactor.loop_thread")

_JOIN_S = 10
_CHECKS_IF_DRAGGING, _CHECKS = 2, 7
"""For how many checks of the disks the loop may be away with the same work, with and without a dragging disk."""


class LoopThread:
    """The thread that runs an event loop at present, and those that it has replaced and that are still stuck."""

    def __init__(
        self,
        name: str,
        loop: EventLoop,
        parts: Parts,
        wake_up: WakeUp,
        clock: Clock,
        *,
        begin: Callable[[], None],
        end: Callable[[], None],
    ) -> None:
        """The first thread calls `begin` as the loop starts, and the last one calls `end` after it has stopped."""
        self._name = name
        self._loop = loop
        self._table, self._writer, self._reader = parts.table, parts.writer, parts.reader
        self._wake_up = wake_up
        self._clock = clock
        self._end = end
        self._selector = self._new_selector()
        loop.move_to(loop.prepare(self._selector))
        self._thread = self._new_thread(begin)
        self._replaced: list[threading.Thread] = []

    def start(self) -> None:
        self._thread.start()

    def join(self) -> None:
        """Wait for the end of a loop that has been told to stop, but only for a limited time."""
        if self._thread.is_alive():
            self._thread.join(_JOIN_S)

    def idle_ratio(self) -> float:
        """Share of the last second or longer that the loop spent waiting."""
        return self._selector.idle_ratio()

    def relieve(self, hold: Block | None) -> None:
        """Replace a stuck thread. Without a dragging disk too: the call that has stopped it may be unwatched."""
        self._replaced = [thread for thread in self._replaced if thread.is_alive()]
        if hold is not None:
            for thread in self._replaced:
                hold([thread.ident])
        is_stuck = self._writer.baton.checks_away() >= (_CHECKS if hold is None else _CHECKS_IF_DRAGGING)
        if is_stuck and len(self._replaced) < MAX_SPARES:
            self._replace_thread(hold)

    def _replace_thread(self, hold: Block | None) -> None:
        try:
            spare = self._loop.prepare(selector := self._new_selector())
        except OSError as error:  # the next check tries again
            logger.debug("%s is stuck, and cannot be replaced: %s", self._name, error)
            return
        if (seized := self._writer.baton.seize()) is None:
            spare.close()
            return
        if hold is not None:
            hold([seized[0]])
        self._replaced.append(self._thread)
        self._selector = selector
        self._loop.move_to(spare)
        successor = self._new_thread(partial(self._take_over, seized[1]))
        successor.start()
        self._thread = successor
        logger.info("%s is stuck; another thread has taken over", self._name)

    def _take_over(self, taken_along: object) -> None:
        if isinstance(taken_along, ServerConnection):
            self._writer.note_lent(taken_along)
        try:
            self._reader.take_over()
        except Exception:
            logger.exception("%s cannot finish the turn of its predecessor", self._name)
        self._wake_up.wake()  # the predecessor may have been delivering responses

    def _new_thread(self, first: Callable[[], None]) -> threading.Thread:
        return threading.Thread(target=self._run, args=(first,), name=self._name, daemon=True)

    def _new_selector(self) -> TurnSelector:
        selector = TurnSelector(self._clock)
        selector.readers, selector.on_turn = self._table.readers, self._reader.on_turn
        selector.awake = self._writer.baton.awake
        return selector

    @awaited()
    def _run(self, first: Callable[[], None]) -> None:
        self._writer.thread_id = threading.get_ident()
        let_thread_borrow_loops()
        try:
            self._loop.run(first)
        except Replaced:
            return
        except BaseException:
            logger.exception("%s stopped because of an error", self._name)
        self._end()
