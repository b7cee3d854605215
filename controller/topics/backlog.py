"""Creates and deletes many topics one portion at a time, so that an election never waits behind all of them.

Requests reach a broker in order, and it needs time for each log. So the controller holds topics back until the brokers
have applied the last portion. To all other parts of the controller, a topic that is held back is one whose watch has
not fired yet. A topic that comes alone is never held back.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

from odradek.controller.events.core import ControllerCore
from odradek.controller.events.manager import ControllerState
from odradek.controller.events.portions import SIZE
from odradek.controller.events.survey import Survey
from odradek.controller.events.term import enqueue_in_term
from odradek.controller.topic_names import INTERNAL_TOPICS

LIMIT_MS: Final = 5_000
"""The longest wait for a portion. It is enough for a slow disk, and a broker that hangs causes it only once."""

Sizes = Callable[[Sequence[str]], Mapping[str, int]]
"""Returns the number of partitions of each topic."""


class Backlog:
    """The topics that wait for one kind of event. `again` enqueues that event."""

    def __init__(self, again: Callable[[], None]) -> None:
        self.again = again
        self.waiting: dict[str, int] = {}
        """How many topics came together with each. Those of a small request go before the rest of a large one."""

    def update(self, topics: set[str]) -> list[str]:
        """Let exactly these topics wait, except for new ones that come alone or are internal, which are returned."""
        new = sorted(topics - self.waiting.keys())
        self.waiting = {topic: count for topic, count in self.waiting.items() if topic in topics}
        urgent = [topic for topic in new if len(new) == 1 or topic in INTERNAL_TOPICS]
        self.waiting |= {topic: len(new) for topic in new if topic not in urgent}
        return urgent


class Portioning:
    """Counts the partitions that the brokers may still be working on. Only the event thread uses it."""

    def __init__(self, core: ControllerCore, backlogs: Sequence[Backlog]) -> None:
        self._core = core
        self._backlogs = backlogs
        self._room = SIZE
        self._survey: Survey | None = None
        self._asked: dict[tuple[int, int], Survey] = {}
        """The last survey that has awaited each live broker, by its id and epoch."""

    def reset(self) -> None:
        """Forget everything, because the term is over."""
        self._room, self._survey, self._asked = SIZE, None, {}
        for backlog in self._backlogs:
            backlog.waiting.clear()

    @contextmanager
    def portion(self, backlog: Backlog, topics: set[str], sizes_of: Sizes) -> Iterator[list[str]]:
        """Yield those of all the `topics` to be handled that the block may handle now. A topic is never divided."""
        taken = backlog.update(topics)
        if first := sorted(backlog.waiting, key=backlog.waiting.__getitem__)[: max(0, self._room)]:
            sizes = sizes_of(first)
            for topic in first:
                if self._room > 0:
                    self._room -= max(1, sizes[topic])
                    taken.append(topic)
                    del backlog.waiting[topic]
        try:
            yield sorted(taken)
        finally:
            if self._room <= 0 and self._survey is None:
                self._await_brokers()

    def _await_brokers(self) -> None:
        """Make room again when the brokers have responded, except for those that still owe an earlier response."""
        core = self._core
        survey = self._survey = Survey(core)
        go_on = partial(self._go_on, survey)
        then = partial(enqueue_in_term, core, "PortionApplied", ControllerState.UPDATE_METADATA_RESPONSE, go_on)
        owing = {key: earlier for key, earlier in self._asked.items() if key[0] not in earlier.responses}
        live = [(broker, core.context.brokers[broker].epoch) for broker in core.context.live_ids]
        self._asked = {key: owing.get(key, survey) for key in live}
        survey.await_brokers([key[0] for key in live if key not in owing], LIMIT_MS, then)

    def _go_on(self, survey: Survey) -> None:
        if survey is self._survey:
            self._room, self._survey = SIZE, None
            self._backlogs = [*self._backlogs[1:], self._backlogs[0]]  # they take turns at being first
            for backlog in self._backlogs:
                if backlog.waiting:
                    backlog.again()
