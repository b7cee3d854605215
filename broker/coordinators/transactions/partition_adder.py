"""Adding partitions to a transaction on behalf of the producer that writes to them (KIP-890, part 2).

EndTxn is answered before the markers are written, so the first write of the next transaction often finds the
coordinator busy. The broker asks again for a short while, which is quicker than the client's retry.
"""

from __future__ import annotations

from dataclasses import replace

from odradek.broker.coordinators.batch_verification import Ask, Errors, Question
from odradek.broker.coordinators.transactions.config import TransactionConfig
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.scheduler import Scheduler


class PartitionAdder:
    """Adds partitions to a producer's transaction, and retries after CONCURRENT_TRANSACTIONS.

    Thread-safe. At most one retry is scheduled for each request that waits.
    """

    def __init__(
        self, ask: Ask, scheduler: Scheduler, clock: Clock, config: TransactionConfig, *, is_eager: bool = False
    ) -> None:
        """Create an adder.

        One that `is_eager` waits for a quarter of the time so far, if that is less than the backoff.
        """
        self._is_eager = is_eager
        self._ask = ask
        self._scheduler = scheduler
        self._clock = clock
        self._backoff_ms = config.add_partitions_backoff_ms
        self._timeout_ms = min(config.add_partitions_timeout_ms, config.request_timeout_ms)

    def add(self, question: Question) -> None:
        """Have the partitions added. The verdict is CONCURRENT_TRANSACTIONS only once the time for retries is over."""
        began_ms = self._clock.monotonic_ms()

        def verdict(errors: Errors) -> None:
            waited_ms = self._clock.monotonic_ms() - began_ms
            if ErrorCode.CONCURRENT_TRANSACTIONS in errors.values() and waited_ms < self._timeout_ms:
                delay_ms = min(self._backoff_ms, max(1, waited_ms // 4)) if self._is_eager else self._backoff_ms
                self._scheduler.schedule_once("retry-add-partitions-to-txn", attempt, delay_ms)
            else:
                question.verdict(errors)

        def attempt() -> None:
            self._ask(replace(question, verdict=verdict, adds_partitions=True))

        attempt()
