"""The `RemoteTier` of a broker, and the wait for lookups that have to read the store."""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator, Sequence
from functools import partial
from typing import Final, Generic, TypeVar

from odradek.broker.tiering.reads.offsets import OffsetReads
from odradek.broker.tiering.reads.reader_pool import ReaderPool
from odradek.broker.tiering.reads.records import RecordReads
from odradek.broker.tiering.reads.view import Views
from odradek.broker.tiering.shared import Tiering
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.log.remote.batches import batches_in
from odradek.log.remote.store.interface import StoreError
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.purgatory import DelayedOperation, Purgatory

T = TypeVar("T")

LANES: Final = 4
"""Lookups of one request that are queued or running at a time."""


class RemoteReads:
    """A broker's `RemoteTier`, which reads from the store. Lookups wait for their timeout in `purgatory`."""

    def __init__(self, tiering: Tiering, pool: ReaderPool, purgatory: Purgatory[DelayedOperation]) -> None:
        self._tiering, logs = tiering, tiering.remote_logs
        self._pool = pool
        self._purgatory = purgatory
        views = self._views = Views(logs)
        offsets = OffsetReads(views, logs.reader, pool)
        self.read = RecordReads(views, logs.reader, pool).read
        self.find_offset = offsets.find_offset
        self.legacy_offsets = offsets.legacy_offsets

    @property
    def max_wait_ms(self) -> int:
        return self._tiering.settings.fetch_max_wait_ms

    def batches(self, log: PartitionLog, offsets: range) -> Generator[RecordBatch | LegacyBatch, None, None]:
        try:
            self._tiering.remote_logs.of(log).refresh()
            if (view := self._views.known(log)) is None:
                return
            position, end = offsets.start, min(offsets.stop, view.end)
            while position < end and (segment := view.manifest.segment_at(position)) is not None:
                for part in self._tiering.remote_logs.reader.parts(view.remote.place, segment, position, end):
                    yield from (batch for _, batch in batches_in(part) if position <= batch.last_offset < view.end)
                position = segment.end_offset
        except StoreError as error:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error

    def has_records(self, log: PartitionLog) -> bool:
        """Whether the store has data objects of a partition.

        Only the absence of objects shows that there are none: a manifest may have gone back.
        """
        remote = self._tiering.remote_logs.of(log)
        try:
            remote.refresh()
            if remote.manifest is None:  # it may be another store than the one that has them
                raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, "the partition's manifest is missing")
            return any(remote.store.keys(remote.place.data_prefix))
        except StoreError as error:
            raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, str(error)) from error

    def look_up(
        self, lookups: Sequence[Callable[[], T]], timeout_ms: int, on_done: Callable[[list[T | Exception]], None]
    ) -> None:
        if timeout_ms <= 0:
            timeout_ms = self._tiering.settings.list_offsets_timeout_ms
        operation = _DelayedLookups(lookups, timeout_ms, on_done, self._pool, self._purgatory)
        self._purgatory.try_complete_else_watch(operation, [operation])
        for _ in range(min(LANES, len(lookups))):
            operation.queue_next()


class _DelayedLookups(DelayedOperation, Generic[T]):
    """A delayed operation that waits for lookups in the store.

    It is its own key in the purgatory. A lookup that has not begun at the timeout never does.
    """

    def __init__(
        self,
        lookups: Sequence[Callable[[], T]],
        timeout_ms: int,
        on_done: Callable[[list[T | Exception]], None],
        pool: ReaderPool,
        purgatory: Purgatory[DelayedOperation],
    ) -> None:
        super().__init__(timeout_ms)
        self._lookups = lookups
        self._on_done = on_done
        self._pool = pool
        self._purgatory = purgatory
        self._guard = threading.Lock()
        self._numbers = iter(range(len(lookups)))
        self._results: dict[int, T | Exception] = {}

    def queue_next(self) -> None:
        while not self.is_completed:
            with self._guard:
                number = next(self._numbers, None)
            if number is None:
                return
            try:
                self._pool.submit(partial(self._run, number))
            except ApiError as error:
                self._finish(number, error)
            else:
                return

    def try_complete(self) -> bool:
        with self._guard:
            is_done = len(self._results) == len(self._lookups)
        return is_done and self.force_complete()

    def on_complete(self) -> None:
        late = ApiError(ErrorCode.REQUEST_TIMED_OUT, "The remote store did not respond in time.")
        with self._guard:
            results = [self._results.get(number, late) for number in range(len(self._lookups))]
        self._on_done(results)

    def _run(self, number: int) -> None:
        if self.is_completed:
            return
        result: T | Exception
        try:
            result = self._lookups[number]()
        except Exception as error:
            result = error
        self._finish(number, result)
        self.queue_next()

    def _finish(self, number: int, result: T | Exception) -> None:
        with self._guard:
            self._results[number] = result
        self._purgatory.check_and_complete(self)
