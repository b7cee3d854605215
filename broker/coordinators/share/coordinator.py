"""The share coordinator (KIP-932): serves the partitions of `__share_group_state` that this broker leads.

An operation runs under the lock of its shard, on the caller's thread. It is answered without a lock, once everything
that it wrote or saw is replicated. Loading and maintenance run on the scheduler.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

from odradek.broker.coordinators.append_errors import Caller, told
from odradek.broker.coordinators.ownership import Ownership
from odradek.broker.coordinators.share.cluster import Cluster
from odradek.broker.coordinators.share.config import ShareCoordinatorConfig
from odradek.broker.coordinators.share.keys import state_partition
from odradek.broker.coordinators.share.log import StateLog
from odradek.broker.coordinators.share.persister import Done, ShareKey, StateChange, StateSummary, StoredState
from odradek.broker.coordinators.share.shard import Shard
from odradek.controller.topic_names import SHARE_TOPIC
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.reporting.metrics import NULL_METRICS, Metrics
from odradek.timer.clock import Clock
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.coordinators.share.coordinator")

_GROUP, _TYPE = "kafka.server", "share-coordinator-metrics"

T = TypeVar("T")

RELOAD_DELAY_MS = 10_000
"""The wait after a failed load."""


class ShareCoordinatorMetrics:
    """The share coordinator's metrics. They are registered when a broker first leads a partition of the state topic."""

    def __init__(self, metrics: Metrics, active_partitions: Callable[[], int]) -> None:
        self._metrics = metrics
        self.writes = metrics.meter(_GROUP, _TYPE, "write")
        self.write_latency = metrics.histogram(_GROUP, _TYPE, "write-latency")
        self.load_time = metrics.histogram(_GROUP, _TYPE, "partition-load-time")
        metrics.gauge(_GROUP, _TYPE, "num-partitions", active_partitions, state="active")

    def pruned(self, partition: int, offset: int) -> None:
        self._metrics.gauge(_GROUP, _TYPE, "last-pruned-offset", lambda: offset, **_tags(partition))

    def unloaded(self, partition: int) -> None:
        self._metrics.remove(_GROUP, _TYPE, "last-pruned-offset", **_tags(partition))


def _tags(partition: int) -> dict[str, str]:
    return {"topic": SHARE_TOPIC, "partition": str(partition)}


class ShareCoordinator:
    """A `Persister` for the keys that this broker coordinates, without retries. Thread-safe."""

    def __init__(
        self,
        logs: Callable[[int], StateLog],
        cluster: Cluster,
        config: ShareCoordinatorConfig,
        scheduler: Scheduler,
        clock: Clock,
        metrics: Metrics = NULL_METRICS,
        is_blocked: Callable[[int], bool] = lambda partition: False,
    ) -> None:
        self._logs = logs
        self._cluster = cluster
        self._config = config
        self._scheduler = scheduler
        self._clock = clock
        self._registry = metrics
        self.ownership: Ownership[Shard] = Ownership(reloads=True)
        self._metrics = ShareCoordinatorMetrics(NULL_METRICS, lambda: 0)
        self._was_elected = False
        self._is_blocked = is_blocked
        """Whether the log directory of a partition does not respond. A write that hangs keeps its shard's lock."""

    # --- operations ---

    def initialize(self, key: ShareKey, state_epoch: int, start_offset: int, on_done: Done) -> None:
        fault = _negative("state epoch", state_epoch)
        self._run(key, fault, lambda shard: shard.initialize(key, state_epoch, start_offset), on_done)

    def read(self, key: ShareKey, leader_epoch: int, on_done: Callable[[StoredState | ApiError], None]) -> None:
        self._run(key, _negative("leader epoch", leader_epoch), lambda shard: shard.read(key, leader_epoch), on_done)

    def write(self, key: ShareKey, change: StateChange, on_done: Done) -> None:
        started_ms = self._clock.monotonic_ms()

        def written(error: ApiError | None) -> None:
            self._metrics.writes.mark()
            self._metrics.write_latency.update(self._clock.monotonic_ms() - started_ms)
            on_done(error)

        fault = _negative("leader epoch", change.leader_epoch) or _negative("state epoch", change.state_epoch)
        self._run(key, fault, lambda shard: shard.write(key, change), written)

    def summarize(self, key: ShareKey, on_done: Callable[[StateSummary | ApiError], None]) -> None:
        self._run(key, None, lambda shard: shard.summarize(key), on_done)

    def delete(self, key: ShareKey, on_done: Done) -> None:
        self._run(key, None, lambda shard: shard.delete(key), on_done, needs_topic=False)

    def _run(
        self,
        key: ShareKey,
        fault: ApiError | None,
        operation: Callable[[Shard], tuple[T, int]],
        on_done: Callable[[Any], None],
        *,
        needs_topic: bool = True,
    ) -> None:
        """Run an operation on the key's shard, and call back when its record is replicated.

        `fault` is what is wrong with the arguments; `on_done` gets the operation's result or an ApiError.
        """
        try:
            partition, shard = self._shard_of(key)
            fault = _negative("partition id", key.partition) or fault
            if fault is not None:
                raise fault
            if needs_topic and not self._cluster.has_partition(key):
                raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            if self._is_blocked(partition):
                raise ApiError(ErrorCode.COORDINATOR_NOT_AVAILABLE)
            result, offset = self._apply(partition, shard, operation)
        except ApiError as error:
            on_done(error)
            return

        def replicated(code: ErrorCode) -> None:
            if not shard.is_open:  # the offset may belong to another leader's record by now
                code = ErrorCode.NOT_COORDINATOR
            on_done(ApiError(told(Caller.SHARE_STATE, code)) if code else result)

        shard.log.await_replication(offset, self._config.write_timeout_ms, replicated)

    def _shard_of(self, key: ShareKey) -> tuple[int, Shard]:
        count = self._cluster.state_partitions
        if count is None:
            is_loading = self.ownership.is_loading
            raise ApiError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if is_loading else ErrorCode.NOT_COORDINATOR)
        partition = state_partition(key, count)
        with self.ownership.lock:
            owned = self.ownership.get(partition)
            if owned is None:
                raise ApiError(self.ownership.error(partition))
        return partition, owned.loaded

    def _apply(self, partition: int, shard: Shard, operation: Callable[[Shard], T]) -> T:
        """Run an operation under the shard's lock. Raises only ApiError."""
        with shard.lock:
            try:
                return operation(shard)
            except ApiError as error:
                code = told(Caller.SHARE_STATE, error.code)
                failure = error if code is error.code else ApiError(code)
            except Exception:
                logger.exception("an operation on %s-%d failed", SHARE_TOPIC, partition)
                failure = ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
            has_diverged = shard.is_open and shard.log.end_offset() not in (None, shard.end_offset)
            if has_diverged:
                shard.is_open = False
        if has_diverged:
            owned = self.ownership.get(partition)
            if owned is not None and owned.loaded is shard:
                logger.warning("reloading %s-%d: a failed append has changed the log", SHARE_TOPIC, partition)
                self.on_election(partition, owned.epoch)
        raise failure

    # --- loading and unloading ---

    def on_election(self, partition: int, leader_epoch: int) -> None:
        """Load the partition in the background, unless a later epoch has been seen."""
        with self.ownership.lock:
            previous = self.ownership.get(partition)
            if not self.ownership.begin_load(partition, leader_epoch):
                return
            is_first, self._was_elected = not self._was_elected, True
        if previous is not None:
            self._close(partition, previous.loaded)
        if is_first:
            self._metrics = ShareCoordinatorMetrics(self._registry, lambda: len(self.ownership.all()))
            prune_ms, cold_ms = self._config.prune_interval_ms, self._config.cold_snapshot_interval_ms
            self._scheduler.schedule("share-state-prune", self.prune, prune_ms, prune_ms)
            self._scheduler.schedule("share-state-cold-snapshots", self.snapshot_cold_partitions, cold_ms, cold_ms)
            self._scheduler.schedule("share-state-deleted-topics", self.forget_deleted_topics, prune_ms, prune_ms)
        self._schedule_load(partition, leader_epoch, 0)

    def on_resignation(self, partition: int, leader_epoch: int | None) -> None:
        """Drop the partition, unless a later epoch has been seen."""
        shard = self.ownership.unload(partition, leader_epoch)
        if shard is not None:
            self._close(partition, shard)

    def _close(self, partition: int, shard: Shard) -> None:
        """Close a shard. Once this returns, it appends nothing, so a load sees all of its records."""
        with shard.lock:
            shard.is_open = False
        self._metrics.unloaded(partition)

    def _schedule_load(self, partition: int, epoch: int, delay_ms: int) -> None:
        self._scheduler.schedule_once(f"share-state-load-{partition}", partial(self._load, partition, epoch), delay_ms)

    def _load(self, partition: int, epoch: int) -> None:
        if not self.ownership.is_loading_at(partition, epoch):
            return
        started_ms = self._clock.monotonic_ms()
        shard = Shard(self._logs(partition), self._config, self._clock)
        try:
            self._cluster.ensure_state_topic()
            shard.load()
        except Exception:
            if shard.log.end_offset() is None:
                self.ownership.abandon_load(partition, epoch)
            else:
                logger.exception("loading %s-%d failed; retrying in %d ms", SHARE_TOPIC, partition, RELOAD_DELAY_MS)
                self._schedule_load(partition, epoch, RELOAD_DELAY_MS)
            return
        count, took_ms = len(shard.entries), self._clock.monotonic_ms() - started_ms
        if self.ownership.finish_load(partition, epoch, shard):
            self._metrics.load_time.update(took_ms)
            logger.info(
                "loaded %d share partitions of %s-%d at epoch %d in %d ms",
                count,
                SHARE_TOPIC,
                partition,
                epoch,
                took_ms,
            )

    # --- maintenance ---

    def prune(self) -> None:
        """Delete the records before the oldest snapshot in use, once the records that replace them are replicated."""
        for partition, shard in self._shards():
            with shard.lock:
                needed, last = shard.first_needed_offset(), shard.end_offset - 1
            if needed > 0:
                delete = partial(self._delete_records, partition, shard, needed)
                shard.log.await_replication(last, self._config.write_timeout_ms, delete)

    def _delete_records(self, partition: int, shard: Shard, offset: int, replication: ErrorCode) -> None:
        with shard.lock:
            if replication is not ErrorCode.NONE or not shard.is_open:
                return
            try:
                shard.log.delete_before(offset)
            except ApiError as error:
                logger.warning("could not prune %s-%d up to offset %d: %s", SHARE_TOPIC, partition, offset, error)
            else:
                self._metrics.pruned(partition, offset)

    def snapshot_cold_partitions(self) -> None:
        """Store the state of rarely written share partitions again, so that the log can be pruned."""
        for partition, shard in self._shards():
            with shard.lock:
                keys = shard.cold_keys()
            self._maintain(partition, shard, Shard.snapshot, keys)

    def forget_deleted_topics(self) -> None:
        """Delete the state of topics that no longer exist."""
        stored = []
        for partition, shard in self._shards():
            with shard.lock:
                stored.append((partition, shard, list(shard.entries)))
        deleted = self._cluster.deleted_topics({key.topic_id for _, _, keys in stored for key in keys})
        for partition, shard, keys in stored:
            self._maintain(partition, shard, Shard.delete, [key for key in keys if key.topic_id in deleted])

    def _maintain(self, partition: int, shard: Shard, operation: Callable[..., object], keys: list[ShareKey]) -> None:
        """Run a maintenance operation for each key, and stop at the first error.

        It takes the lock for one key at a time, so that writes are not held up.
        """
        try:
            for key in keys:
                self._apply(partition, shard, partial(operation, key=key))
        except ApiError as error:
            logger.info("postponing the maintenance of %s-%d: %s", SHARE_TOPIC, partition, error.code.name)

    def _shards(self) -> list[tuple[int, Shard]]:
        found = ((index, self.ownership.get(index)) for index in range(self._cluster.state_partitions or 0))
        return [(index, owned.loaded) for index, owned in found if owned is not None]


def _negative(name: str, value: int) -> ApiError | None:
    return ApiError(ErrorCode.INVALID_REQUEST, f"The {name} cannot be a negative number.") if value < 0 else None
