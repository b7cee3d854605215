"""The share partitions and share sessions of one broker. A partition is loaded by its first fetch."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from operator import attrgetter

from odradek.broker.coordinators.share.persister import Done, ShareKey
from odradek.broker.share_partitions.acknowledgements import Acknowledgement
from odradek.broker.share_partitions.delayed_fetch import DelayedShareFetch, Results, ShareFetch
from odradek.broker.share_partitions.log_source import Source
from odradek.broker.share_partitions.partition import Services, SharePartition
from odradek.broker.share_partitions.sessions import ShareSession, ShareSessions
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.platform.traced_lock import TracedLock
from odradek.reporting.metrics import Metrics
from odradek.timer.purgatory import DelayedOperation, Purgatory

SWEEP_MS = 10_000

Locate = Callable[[ShareKey], tuple[TopicPartition, Source]]
"""The log of a share partition. Raises ApiError if this broker has no replica of it."""


class SharePartitions:
    """The share partitions and share sessions of one broker.

    Thread-safe. Fetches wait in `purgatory` by topic partition.
    """

    def __init__(
        self,
        locate: Locate,
        services: Services,
        sessions: ShareSessions,
        purgatory: Purgatory[DelayedOperation],
        metrics: Metrics,
    ) -> None:
        self.sessions = sessions
        self.shared_writes = services.shared_writes
        self._locate = locate
        self._services = services
        self._purgatory = purgatory
        self.disks = SharePartition.disks
        """Replaced by that of the logs."""
        self._lock = TracedLock()
        self._loaded: dict[ShareKey, SharePartition] = {}
        self._gauged: dict[tuple[str, str, str], SharePartition] = {}
        """The owners of the gauges. Their tags have the topic's name, which a recreated topic takes over."""
        metrics.gauge("kafka.server", "ShareSessionCache", "ShareSessionsCount", lambda: len(sessions.all()))
        self._gauges = metrics.family(
            "kafka.server",
            "SharePartitionMetrics",
            ("group", "topic", "partition"),
            ("InFlightMessageCount", "InFlightBatchCount"),
            attrgetter("in_flight"),
        )
        services.scheduler.schedule("share-partition-sweep", self.sweep, SWEEP_MS, SWEEP_MS)

    def loaded(self) -> list[SharePartition]:
        with self._lock:
            return list(self._loaded.values())

    def fetch(self, fetch: ShareFetch, keys: Iterable[ShareKey], callback: Callable[[Results], None]) -> None:
        """Acquire records of the partitions, in their order, or wait for some. An error ends the wait."""
        partitions: list[SharePartition] = []
        failed: Results = {}
        for key in keys:
            try:
                partitions.append(self._get_or_create(key))
            except ApiError as error:
                failed[key] = error
        if not partitions:
            callback(failed)
            return
        if failed:
            fetch = fetch._replace(max_wait_ms=0)
        on_done = (lambda results: callback(failed | results)) if failed else callback
        operation = DelayedShareFetch(fetch, partitions, on_done)
        if not operation.try_at_once():
            watched = [each.topic_partition for each in partitions]
            self._purgatory.try_complete_else_watch(operation, watched, has_looked=True)

    def acknowledge(
        self, session: ShareSession, key: ShareKey, acknowledgements: Sequence[Acknowledgement], on_done: Done
    ) -> None:
        """Apply a session's acknowledgements to a partition. Calls back once they are stored, or with the error."""
        partition = self._loaded.get(key)
        if partition is not None:
            partition.acknowledge(session, acknowledgements, on_done)
            return
        try:
            self._locate(key)[1].bounds(committed=False)
        except ApiError as error:
            on_done(error)
        else:
            on_done(ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "No records of the partition have been acquired."))

    def on_added(self, keys: Iterable[ShareKey]) -> None:
        """Read the stored state of the partitions that a session has added again.

        The group may have been empty, and its offsets reset, since they were read.
        """
        for key in keys:
            partition = self._loaded.get(key)
            if partition is not None:
                self._close_on_error(partition, partition.reload)

    def release(self, session: ShareSession) -> None:
        """Release the records of a session that has ended."""
        for partition in self.loaded():
            if partition.key.group_id == session.group_id:
                partition.release(session)

    def on_disconnect(self, connection_id: str) -> None:
        """End the sessions of a connection. Does not block."""
        for session in self.sessions.disconnect(connection_id):
            self._services.scheduler.schedule_once("share-session-release", partial(self.release, session))

    def sweep(self) -> None:
        """Unload the partitions that this broker no longer leads, and those that no session uses."""
        if self.disks.is_blocking:
            return  # a log that does not respond is no reason to forget who holds its records
        used = {key for session in self.sessions.all() for key in session.partitions}
        for partition in self.loaded():
            self._close_on_error(partition, partition.has_records)
            with self._lock:
                if partition.key not in used:
                    partition.close_if_idle()
                if partition.error is not None and self._loaded.get(partition.key) is partition:
                    del self._loaded[partition.key]
                    if self._gauged.get(tags := _tags(partition)) is partition:
                        del self._gauged[tags]
                        self._gauges.remove(tags)

    def _get_or_create(self, key: ShareKey) -> SharePartition:
        partition = self._loaded.get(key)
        if partition is not None and partition.error is None:
            return partition
        topic_partition, source = self._locate(key)
        with self._lock:
            partition = self._loaded.get(key)
            if partition is None or partition.error is not None:
                partition = SharePartition(key, topic_partition, source, self._services)
                partition.disks = self.disks
                self._loaded[key] = partition
                self._gauged[_tags(partition)] = partition
                self._gauges.add(partition, _tags(partition))
            return partition

    @staticmethod
    def _close_on_error(partition: SharePartition, action: Callable[[], object]) -> None:
        try:
            action()
        except ApiError as error:
            partition.close(error)


def _tags(partition: SharePartition) -> tuple[str, str, str]:
    return partition.key.group_id, partition.topic_partition.topic, str(partition.key.partition)
