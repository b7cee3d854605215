"""Keeps a producer's second batch from overtaking its first in a partition that has never held a record (KAFKA-15591).

There, a first sequence above 0 means that an earlier batch has failed and will be sent again, or that the topic was
deleted and created again under a running producer. The errors about sequences and producer ids would end some such
producers, so the batch gets a retriable one. A client sends its earliest batch again first. So one that keeps repeating
its lowest sequence has no earlier batch, and is accepted.
"""

from __future__ import annotations

from typing import NamedTuple

from odradek.log.errors import LogError

REPEAT_MS = 500
"""Three retries with the clients' default backoff last longer."""
_FORGET_MS = 30_000
MAX_PRODUCERS = 1000


class EarlierBatchExpectedError(LogError):
    """Nothing was written."""

    error_name = "NOT_ENOUGH_REPLICAS"  # the only one that makes every client try again


class _Refused(NamedTuple):
    epoch: int
    sequence: int
    since_ms: int


class FirstBatches:
    """The lowest batch that was refused of each producer. Used under the log's lock."""

    def __init__(self) -> None:
        self._refused: dict[int, _Refused] = {}

    def check(self, producer_id: int, epoch: int, sequence: int, now_ms: int, *, is_log_new: bool) -> None:
        """For a producer that the log does not know. Raises `EarlierBatchExpectedError`.

        One that has been refused keeps its order, even if others have written since.
        """
        lowest = self._refused.pop(producer_id, None)
        if lowest is not None and lowest[:2] == (epoch, sequence):
            if now_ms - lowest.since_ms >= REPEAT_MS:
                return
        elif sequence == 0 or (lowest is None and not (is_log_new and self._has_room(now_ms))):
            return
        elif lowest is None or lowest.epoch != epoch or sequence < lowest.sequence or _is_old(lowest, now_ms):
            lowest = _Refused(epoch, sequence, now_ms)
        self._refused[producer_id] = lowest
        raise EarlierBatchExpectedError(f"producer {producer_id} begins with sequence {sequence}, not 0")

    def _has_room(self, now_ms: int) -> bool:
        if len(self._refused) >= MAX_PRODUCERS:
            self._refused = {key: each for key, each in self._refused.items() if not _is_old(each, now_ms)}
        return len(self._refused) < MAX_PRODUCERS


def _is_old(refused: _Refused, now_ms: int) -> bool:
    """Then its producer has given the batch up."""
    return now_ms - refused.since_ms >= _FORGET_MS
