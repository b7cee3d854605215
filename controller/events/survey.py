"""The controller asks brokers by an UpdateMetadata request without partitions, and does not wait for them.

A response shows that its broker has applied all earlier requests. It can also tell the broker's `Activity`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final

from odradek.controller.events.core import ControllerCore
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.update_metadata import UpdateMetadataResponse
from odradek.network.protocol.replica_tags import MARK, Activity, LogsWanted, carried, tags_of

_ACTIVITY_MS: Final = 200
"""The activity only orders the work, so the work begins without it after this long."""


class Survey:
    """One question to the brokers, with the responses that have arrived so far.

    It asks only once, and has no responses until then. The `then` of a wait is called once, on any thread.
    """

    def __init__(self, core: ControllerCore) -> None:
        self._core = core
        self.responses: dict[int, Activity] = {}
        """Lock-free: each channel's thread adds its own."""
        self._groups: Collection[set[int]] = ()
        self._then: Iterator[Callable[[], None]] = iter(())
        """Lock-free: only one thread gets its item."""

    def ask_all(self) -> None:
        self._core.batch.outbox.ask(self._core.context.registered_ids, self._note, MARK)

    def await_activity(
        self, brokers: Collection[int], partitions: Iterable[TopicPartition], then: Callable[[], None]
    ) -> None:
        """Ask `brokers` for their activity, and call `then` once a replica of each partition has responded.

        The wait ends after `_ACTIVITY_MS` at the latest.
        """
        context = self._core.context
        telling = context.ballots.reporting.intersection(brokers)
        witnesses = map(telling.intersection, set(map(context.replicas, partitions)))
        self._await(list(filter(None, witnesses)), _ACTIVITY_MS, then)
        self._core.batch.outbox.ask(sorted(brokers), self._note, MARK)

    def await_brokers(
        self, brokers: Collection[int], limit_ms: int, then: Callable[[], None], *, topics: Collection[str] = ()
    ) -> None:
        """Waits for all `brokers`. Each response lists the broker's logs of these `topics`."""
        self._await([{each} for each in brokers], limit_ms, then)
        self._core.batch.outbox.ask(
            sorted(brokers), self._note, tags_of(LogsWanted(topics=list(topics))) if topics else None
        )

    def _await(self, groups: Collection[set[int]], limit_ms: int, then: Callable[[], None]) -> None:
        self._groups, self._then = groups, iter((then,))
        self._core.context.ballots.timing.call_in(limit_ms, self._end)
        if not groups:
            self._end()

    def _note(self, broker: int, response: UpdateMetadataResponse) -> None:
        self.responses[broker] = carried(response, Activity) or Activity()
        if not any(each.isdisjoint(self.responses.copy()) for each in self._groups):
            self._end()

    def _end(self) -> None:
        for then in self._then:
            then()
