"""Repeats the creation of topics whose names are still taken by topics that are being deleted.

A topic leaves the metadata when its deletion starts, but its name is free only when every replica has been deleted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import partial

from odradek.controller.zk.session import ZkError
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicResult
from odradek.timer.clock import Clock
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.topics.topic_admin")

FIRST_BACKOFF_MS = 10
MAX_BACKOFF_MS = 250
WAITING_SHARE = 0.8
"""The part of a request's timeout that may be spent waiting. A client's own timeout is often the same, and it should
still receive the reason if an unresponsive broker blocks the deletion."""

Results = dict[str, CreatableTopicResult]


class CreationRetries:
    """Runs the retries on the scheduler. Each connection has at most one request waiting here."""

    def __init__(self, is_freed_soon: Callable[[str], bool], scheduler: Scheduler, clock: Clock) -> None:
        self._is_freed_soon = is_freed_soon
        self._scheduler = scheduler
        self._clock = clock

    def run(
        self,
        topics: Sequence[CreatableTopic],
        create: Callable[[CreatableTopic], CreatableTopicResult],
        timeout_ms: int,
        on_done: Callable[[Results, int], None],
    ) -> None:
        """Call `on_done` with the last result of each topic and the rest of the timeout."""
        started_ms = self._clock.monotonic_ms()
        results: Results = {}

        def attempt(pending: Sequence[CreatableTopic], backoff_ms: int) -> None:
            results.update((topic.name, create(topic)) for topic in pending)
            waited_ms = int(self._clock.monotonic_ms() - started_ms)
            has_time = waited_ms + backoff_ms <= timeout_ms * WAITING_SHARE
            if has_time and (blocked := [topic for topic in pending if self._is_blocked(results[topic.name])]):
                retry = partial(attempt, blocked, min(2 * backoff_ms, MAX_BACKOFF_MS))
                self._scheduler.schedule_once("topic creation", retry, backoff_ms)
            else:
                on_done(results, timeout_ms - waited_ms)

        attempt(topics, FIRST_BACKOFF_MS)

    def _is_blocked(self, result: CreatableTopicResult) -> bool:
        try:
            return result.error_code == ErrorCode.TOPIC_ALREADY_EXISTS and self._is_freed_soon(result.name)
        except ZkError as error:
            logger.info("cannot check whether topic %s is being deleted: %s", result.name, error)
            return False
