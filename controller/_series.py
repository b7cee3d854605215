"""A plan for any number of partitions, which drain one portion at a time. Only the event thread calls this module.

A portion begins when the brokers have applied the one before it, so that no drain waits behind the work for other
partitions. Other events run in between. A plan that cannot wait drains all the rest together once a broker has left a
portion unanswered, once its patience is over, or once all their brokers are stopping.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from odradek.controller._drains import Plan
from odradek.controller._portions import Portions
from odradek.controller._reply import Reply
from odradek.controller.core import ControllerCore
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

PATIENCE_MS: Final = 20_000
"""It is at most two thirds of the time for which a broker waits for its controlled shutdown."""


class Series(Plan):
    """The methods of `Plan` concern the current `portion`."""

    _left: Portions

    def __init__(self, core: ControllerCore) -> None:
        self._core = core
        self.portion: list[TopicPartition] = []
        self._replies: list[Reply[Any]] = []
        self._until_ms = 0

    def wanted(self) -> list[TopicPartition]:
        """The partitions of all portions. This may refuse the request by raising."""
        raise NotImplementedError

    def partitions(self) -> list[TopicPartition]:
        return self.portion

    def awaited(self) -> set[int]:
        """The brokers that can be expected to respond. One that stops may be gone at any moment."""
        return self._core.context.live_ids

    def end_portion(self) -> None:
        """Its drains are over."""

    def start(self, reply: Reply[Any]) -> bool:
        """Returns whether the plan goes on in later events. Only then is `reply` sent at its end, or abandoned."""
        self._left, self._replies = Portions(self._core, self.wanted()), [reply]
        self._until_ms = self._now_ms() + min(PATIENCE_MS, 2 * self._core.config.controller_socket_timeout_ms // 3)
        return self._begin_portion(set())

    def join(self, reply: Reply[Any]) -> None:
        self._replies.append(reply)

    # Each of the two steps returns whether the plan waits for a broker.

    def _begin_portion(self, silent: set[int]) -> bool:
        """The `silent` brokers have not applied the last one."""
        if not self._left:
            return False
        is_needless = not any(map(self._core.context.online_replicas, self._left))
        is_hurried = is_needless or silent & self.awaited() or self._now_ms() >= self._until_ms
        self.portion = self._left.take_all() if is_hurried and not self.can_wait else self._left.take()
        return bool(self._core.drains.begin(self, self._then(self._end_portion))) or self._end_portion()

    def _end_portion(self) -> bool:
        self.end_portion()
        if not self._left:
            return False
        silent = {broker for each in self.portion for broker in self._core.context.replicas(each)} & self.awaited()
        if not silent:
            return self._begin_portion(silent)
        self._core.drains.await_brokers(self, silent, self._then(partial(self._begin_portion, silent)))
        return True

    def _then(self, step: Callable[[], bool]) -> Reply[bool]:
        return Reply(step, self._after_step, self._refuse, self._replies[0].when_moved)

    def _after_step(self, is_waiting: bool) -> None:
        while self._replies and not is_waiting:
            self._replies.pop(0).send()

    def _refuse(self, code: ErrorCode) -> None:
        while self._replies:
            self._replies.pop(0).refuse(code)

    def _now_ms(self) -> int:
        return self._core.context.ballots.timing.now_ms()
