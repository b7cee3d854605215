"""Writing to `__consumer_offsets`: what a group, its offsets or its tombstones become is one batch each."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from odradek.broker.config.kafka4 import never
from odradek.broker.coordinators.append_errors import Caller, told
from odradek.broker.coordinators.coordinator_log import CoordinatorLog, VerifiedAppend, VerifyingLog, Write, in_batches
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata, TransactionalProducer
from odradek.broker.coordinators.groups.records import keys, values
from odradek.broker.coordinators.groups.records.commit_series import SeriesOffsets
from odradek.broker.coordinators.groups.records.offset_batches import offsets_batch
from odradek.broker.coordinators.groups.records.topic_id_headers import headers_of
from odradek.broker.internal_topic_names import partition_for
from odradek.log.records.record import BatchBuilder
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.coordinators.groups.records.writer")

Entry = tuple[bytes, bytes | None]
OffsetsWrite = tuple[str, Mapping[TopicPartition, OffsetAndMetadata], Callable[[ErrorCode, int], None]]
"""Group id, offsets, and what gets the append error and the offset of the batch."""

_BATCH_OVERHEAD = 128
_RECORD_OVERHEAD = 16
"""Upper bounds of the bytes that a batch and a tombstone take beside the keys."""


class GroupWriter:
    """Appends the records of groups and offsets to `__consumer_offsets`.

    Thread-safe. Callbacks may run at once or on another thread.
    """

    def __init__(
        self,
        log: CoordinatorLog,
        partitions: int,
        clock: Clock,
        config: GroupConfig,
        has_kafka4: Callable[[], bool] = never,
    ) -> None:
        """Create a writer, which stores offsets with their topic ids while `has_kafka4` is true."""
        self._log = log
        self._verifying_log = log if isinstance(log, VerifyingLog) else None
        self._has_kafka4 = has_kafka4
        self.partitions = partitions
        self._clock = clock
        self._config = config

    def store_group(self, group_id: str, value: bytes, on_done: Callable[[ErrorCode], None]) -> None:
        """Write a classic group's record; `on_done` gets NONE or what the members are told."""

        def done(error: ErrorCode, _: int) -> None:
            if error is not ErrorCode.NONE:
                logger.log(level_of(error), "the record of group %s was not stored: %s", group_id, error.name)
            on_done(told(Caller.CLASSIC_GROUP, error))

        self._append(group_id, [(keys.classic_group(group_id), value)], done)

    def write_records(self, group_id: str, entries: Iterable[Entry], on_done: Callable[[ErrorCode], None]) -> None:
        """Write records of a consumer group; `on_done` gets NONE or what the member is told."""
        self._append(group_id, entries, lambda error, _: on_done(told(Caller.CONSUMER_GROUP, error)))

    def write_tombstones(self, group_id: str, gone: list[bytes]) -> None:
        """Delete records by their keys, in as many batches as `max.message.bytes` requires; nobody waits for it."""

        def done(error: ErrorCode, _: int) -> None:
            if error is not ErrorCode.NONE:
                logger.log(level_of(error), "tombstones of group %s were not stored: %s", group_id, error.name)

        limit = self._log.max_batch_bytes(partition_for(group_id, self.partitions)) - _BATCH_OVERHEAD
        for batch in in_batches(gone, lambda key: len(key) + _RECORD_OVERHEAD, limit):
            self._append(group_id, [(key, None) for key in batch], done, required_acks=0)

    def is_replicated(self, group_id: str) -> bool:
        """Whether all of the group's partition is below its high watermark."""
        return self._log.is_committed(partition_for(group_id, self.partitions))

    def verify(
        self,
        group_id: str,
        producer: TransactionalProducer,
        proceed: Callable[[ErrorCode, VerifiedAppend | None], None],
    ) -> None:
        """Check that the producer's transaction includes the group's partition of the offsets topic.

        `proceed` gets the append error, and the `append` for `write_offsets`.
        """
        if self._verifying_log is None:
            proceed(ErrorCode.NONE, None)
            return
        partition = partition_for(group_id, self.partitions)
        self._verifying_log.verify(partition, producer.transactional_id, producer.producer_id, producer.epoch, proceed)

    def write_offsets(
        self,
        group_id: str,
        offsets: Mapping[TopicPartition, OffsetAndMetadata],
        producer: TransactionalProducer,
        on_done: Callable[[ErrorCode, int], None],
        append: VerifiedAppend | None = None,
    ) -> None:
        """Write a transaction's offsets; `on_done` gets the append error and the offset of the batch."""
        # The values of Kafka's own coordinator, which sets a sequence in batches of offsets only.
        builder = BatchBuilder(codec=self._config.compression_codec, base_sequence=0)
        builder.producer_id, builder.producer_epoch, builder.transactional = producer.producer_id, producer.epoch, True
        version, now = self._offset_version(), self._clock.wall_ms()
        for partition, value in offsets.items():
            encoded = values.offset_value(value, version)
            builder.append(now, keys.offset(group_id, partition), encoded, headers_of(encoded, value.topic_id))
        self._append(group_id, (), on_done, builder, producer.transactional_id, append=append)

    def write_offsets_together(self, writes: Sequence[OffsetsWrite], partition: int) -> None:
        """`write_offsets` outside a transaction, for groups that one partition of the offsets topic keeps."""
        config = self._config
        if not self._log.is_local(partition):
            for _, _, on_done in writes:
                on_done(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)
            return
        now, version = self._clock.wall_ms(), self._offset_version()
        batches: list[Write] = []
        for group_id, offsets, on_done in writes:
            try:
                encode: Any = offsets.series.batch if type(offsets) is SeriesOffsets else offsets_batch
                batches.append((encode(group_id, offsets, version, now, config.compression_codec), on_done))
            except Exception:
                logger.exception("the offsets of group %s could not be encoded", group_id)
                on_done(ErrorCode.UNKNOWN_SERVER_ERROR, -1)
        if batches:
            self._log.append_group(partition, batches, config.commit_required_acks, config.commit_timeout_ms)

    def _offset_version(self) -> int:
        return values.TOPIC_ID_VERSION if self._has_kafka4() else values.PLAIN_VERSION

    def _append(
        self,
        group_id: str,
        entries: Iterable[Entry],
        on_done: Callable[[ErrorCode, int], None],
        builder: BatchBuilder | None = None,
        transactional_id: str | None = None,
        required_acks: int | None = None,
        append: VerifiedAppend | None = None,
    ) -> None:
        now, partition = self._clock.wall_ms(), partition_for(group_id, self.partitions)
        if builder is None:
            builder = BatchBuilder(codec=self._config.compression_codec)
        for key, value in entries:
            builder.append(now, key, value)
        batch = builder.build()
        if not self._log.is_local(partition):
            on_done(ErrorCode.NOT_LEADER_OR_FOLLOWER, -1)
            return
        acks = self._config.commit_required_acks if required_acks is None else required_acks
        if append is None:
            self._log.append(partition, batch, acks, self._config.commit_timeout_ms, on_done, transactional_id)
        else:
            append(batch, acks, self._config.commit_timeout_ms, on_done)


def level_of(error: ErrorCode) -> int:
    """The log level for a failed write: INFO after a change of coordinator, otherwise WARNING.

    A write that meets a change of coordinator is repeated by the next one, or by its client.
    """
    return logging.INFO if error in (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NOT_COORDINATOR) else logging.WARNING
