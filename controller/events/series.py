"""A plan for any number of partitions, which drain one portion at a time. Only the event thread calls this module.

A portion begins when the brokers have applied the one before it, so that no drain waits behind the work for other
partitions. Other events run in between. A plan that cannot wait drains all the rest together once a broker has left a
portion unanswered, once its patience is over, or once all their brokers are stopping.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.drains import LIMIT_MS, Plan
from odradek.controller.events.portions import Growth, Portions, are_many
from odradek.controller.events.reply import Reply
from odradek.controller.events.survey import Survey
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

PATIENCE_MS: Final = 20_000
"""It is at most two thirds of the time for which a broker waits for its controlled shutdown."""
_GROWTH: Final = {False: Growth(after_quick=0, after_slow=8), True: Growth(after_quick=0, after_slow=0)}
"""By `can_wait`. A larger portion would outlast its drain."""


class Series(Plan):
    """A plan that works through its partitions in portions.

    The methods of `Plan` concern the current `portion`.
    """

    def __init__(self, core: ControllerCore) -> None:
        self._core = core
        self.portion: list[TopicPartition] = []
        self._replies: list[Reply[Any]] = []

    def wanted(self) -> list[TopicPartition]:
        """The partitions of all portions. This may refuse the request by raising."""
        raise NotImplementedError

    def partitions(self) -> list[TopicPartition]:
        return self.portion

    def awaited(self) -> set[int]:
        """The brokers that can be expected to respond. One that stops may be gone at any moment."""
        return self._core.context.live_ids

    def end_portion(self) -> None:
        """Finish the current portion, whose drains are over."""

    def start(self, reply: Reply[Any]) -> bool:
        """Start the plan, and return whether it goes on in later events.

        Only then is `reply` sent at its end, or abandoned.
        """
        steps: Iterator[bool]
        resume = Reply(lambda: next(steps, False), self._after_step, self._refuse, reply.when_moved)
        self._replies, steps = [reply], self._steps(resume)
        return resume.work()

    def join(self, reply: Reply[Any]) -> None:
        self._replies.append(reply)

    def _steps(self, resume: Reply[bool]) -> Iterator[bool]:
        """Drain one portion after another.

        It yields True whenever it waits for brokers, and goes on in the event that sends `resume`.
        """
        core, context, drains = self._core, self._core.context, self._core.drains
        wanted, activity = self.wanted(), Survey(core)
        if are_many(wanted):
            activity.await_activity(context.brokers, wanted, drains.suspend(self, resume))
            yield True
        left, silent = Portions(core, wanted, activity, _GROWTH[self.can_wait]), set[int]()
        until_ms = self._now_ms() + min(PATIENCE_MS, 2 * core.config.controller_socket_timeout_ms // 3)
        while left:
            is_needless = not any(map(context.online_replicas, left))
            is_hurried = is_needless or silent & self.awaited() or self._now_ms() >= until_ms
            self.portion = left.take_all() if is_hurried and not self.can_wait else left.take()
            if drains.begin(self, resume):
                yield True
            self.end_portion()
            silent = {broker for each in self.portion for broker in context.replicas(each)} & self.awaited()
            if left and silent:
                (applied := Survey(core)).await_brokers(silent, LIMIT_MS, drains.suspend(self, resume))
                yield True
                silent -= applied.responses.copy().keys()

    def _after_step(self, is_waiting: bool) -> None:
        while self._replies and not is_waiting:
            self._replies.pop(0).send()

    def _refuse(self, code: ErrorCode) -> None:
        while self._replies:
            self._replies.pop(0).refuse(code)

    def _now_ms(self) -> int:
        return self._core.context.ballots.timing.now_ms()
