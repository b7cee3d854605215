"""A share fetch that waits until one of its partitions has records to acquire."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import NamedTuple

from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.share_partitions.partition import Acquired, Limits, SharePartition
from odradek.broker.share_partitions.sessions import ShareSession
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of
from odradek.timer.purgatory import DelayedOperation

logger = logging.getLogger("broker.share_partitions.delayed_fetch")

Results = dict[ShareKey, Acquired | ApiError]
"""Of the partitions that have records or an error."""


class ShareFetch(NamedTuple):
    """What a member asks for. `is_gone` says whether its connection has closed."""

    session: ShareSession
    limits: Limits
    min_bytes: int
    max_wait_ms: int
    is_gone: Callable[[], bool]


class DelayedShareFetch(DelayedOperation):
    """A share fetch that waits for records to acquire.

    It completes only within a check, also at its timeout: records that a check has locked always reach the response.
    """

    __slots__ = ("_callback", "_fetch", "_is_due", "_partitions", "_results")

    def __init__(
        self, fetch: ShareFetch, partitions: Sequence[SharePartition], callback: Callable[[Results], None]
    ) -> None:
        super().__init__(fetch.max_wait_ms)
        self._fetch = fetch
        self._partitions = partitions
        self._callback = callback
        self._results: Results = {}
        self._is_due = fetch.max_wait_ms <= 0

    def run(self) -> None:
        self._is_due = True
        self.safe_try_complete()

    def try_at_once(self) -> bool:
        """The first check, before the operation is watched. If it succeeds, the callback has run.

        A fetch that takes any amount need not ask its first partition for records before it acquires them.
        """
        if self._fetch.min_bytes > 1:
            return self.try_complete()
        ready = self._partitions
        if len(ready) > 1:
            ready = [ready[0], *(each for each in ready[1:] if self._guarded(each, each.has_records))]
        self._acquire(ready)
        if not (self._results or self._is_due):
            return False
        self.is_completed = True
        self.on_complete()
        return True

    def try_complete(self) -> bool:
        if self.is_completed:
            return False
        ready = [partition for partition in self._partitions if self._guarded(partition, partition.has_records)]
        if ready and self._fetch.is_gone():
            return self.force_complete()
        if ready and (self._is_due or self._results or self._has_min_bytes(ready)):
            self._acquire(ready)
        return bool(self._results or self._is_due) and self.force_complete()

    def on_complete(self) -> None:
        self._callback(self._results)

    def _has_min_bytes(self, ready: Sequence[SharePartition]) -> bool:
        min_bytes, limits = self._fetch.min_bytes, self._fetch.limits
        if min_bytes <= 1:
            return True
        return sum(self._guarded(each, each.readable_bytes, limits) for each in ready) >= min_bytes

    def _acquire(self, ready: Sequence[SharePartition]) -> None:
        limits = self._fetch.limits
        for partition in ready:
            try:
                acquired = partition.acquire(self._fetch.session, limits)
            except Exception as error:
                self._fail(partition, error)
                continue
            if acquired is not None:
                self._results[partition.key] = acquired
                records, size = limits.max_records - acquired.record_count, limits.max_bytes - acquired.records.size
                if records <= 0 or size <= 0:
                    return
                limits = Limits(records, size, limits.is_strict, is_first=False)

    def _guarded(self, partition: SharePartition, ask: Callable[..., int], *arguments: object) -> int:
        try:
            return ask(*arguments)
        except Exception as error:
            self._fail(partition, error)
            return 0

    def _fail(self, partition: SharePartition, error: Exception) -> None:
        code, message = error_of(error)
        if code is ErrorCode.UNKNOWN_SERVER_ERROR and not isinstance(error, ApiError):
            logger.error("reading share partition %s failed", partition, exc_info=error)
        if code is ErrorCode.NOT_LEADER_OR_FOLLOWER:
            partition.close(ApiError(code))
        self._results[partition.key] = ApiError(code, message)
