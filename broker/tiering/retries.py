"""How a recurring job deals with a store that fails."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from odradek.broker.tiering.settings import TieringSettings
from odradek.log.errors import LogError
from odradek.log.remote.intent import Contradiction
from odradek.log.remote.store.interface import StoreError
from odradek.timer.backoff import Backoff

logger = logging.getLogger("broker.tiering.retries")


class Retries:
    """The failures in a row of one job. They are logged once, and do not make the broker unready."""

    def __init__(self, what: str, settings: Callable[[], TieringSettings]) -> None:
        self.problem: str | None = None
        self._what = what
        self._settings = settings
        self._failures = 0
        self._fruitless = 0

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Run one attempt in a `with` block, recording and swallowing its error."""
        try:
            yield
        except Exception as error:
            self._failures += 1
            self._fruitless += 1
            before, self.problem = self.problem, f"{self._what} failed: {error}"
            if self._failures == 1 or (isinstance(error, Contradiction) and self.problem != before):
                logger.warning("%s; retrying", self.problem, exc_info=not isinstance(error, StoreError | LogError))
        else:
            if self._failures:
                logger.info("%s succeeded after %d failures", self._what, self._failures)
            self._failures, self._fruitless, self.problem = 0, 0, None

    def progressed(self) -> None:
        """Note that the attempt has done work that it keeps, so that the backoff starts over if it fails."""
        self._fruitless = 0

    @property
    def delay_ms(self) -> float:
        """The delay until the next attempt: the task interval, or a backoff after failures."""
        settings = self._settings()
        if not self._failures:
            return settings.task_interval_ms
        return Backoff(settings.retry_backoff_ms, settings.retry_backoff_max_ms).after(self._fruitless)
