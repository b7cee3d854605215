"""The client's producer, with the options of a write and errors that name them."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from weakref import WeakKeyDictionary

from odradek.client.admin.topics import partition_count
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, ProducerSettings, Stamps
from odradek.client.producer import Producer as ClientProducer
from odradek.client.routing import Failure
from odradek.client.transaction import Transaction
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs.options.read import Partition
from odradek.spark_jobs.options.write import WriteOptions
from odradek.timer.clock import Clock

logger = logging.getLogger("spark_jobs.connector.writing.producer")

_CURES = {
    ErrorCode.MESSAGE_TOO_LARGE: "a single record is larger than the topic's max.message.bytes; increase that limit",
    ErrorCode.RECORD_LIST_TOO_LARGE: "a single record is larger than the topic's segment.bytes; increase that limit",
    ErrorCode.INVALID_RECORD: "records for a compacted topic must have a key",
}
_kept_stamps: WeakKeyDictionary[ClusterClient, dict[str | None, Stamps]] = WeakKeyDictionary()
"""By client and cluster id. A new cluster at the same address gives the old producer ids to other producers."""


class Producer(ClientProducer):
    def __init__(
        self, options: WriteOptions, client: ClusterClient, clock: Clock, transaction: Transaction | None = None
    ) -> None:
        settings = ProducerSettings(
            acks=options.acks,
            idempotent=options.idempotent,
            request_bytes=options.request_bytes,
            buffer_bytes=options.buffer_bytes,
            request_timeout_ms=options.request_timeout_ms,
            delivery_timeout_ms=options.delivery_timeout_ms,
            max_block_ms=options.max_block_ms,
        )
        super().__init__(client, clock, settings, transaction, log=logger.log)
        self.topics: list[str] = []
        """The topics that something was sent to, sorted."""

    def partition_count(self, topic: str) -> int:
        """Partitions of a topic, which the broker may create now. Raises ProduceError after max.block.ms."""
        try:
            return partition_count(self._client, self._clock, topic, self.settings.max_block_ms)
        except ApiError as error:
            texts = {
                ErrorCode.INVALID_TOPIC_EXCEPTION: f"{topic!r} is not a valid topic name",
                ErrorCode.TOPIC_AUTHORIZATION_FAILED: f"not authorized to write to topic {topic}",
            }
            missing = f"topic {topic} is not available ({error.code.name}); create it first"
            raise ProduceError(texts.get(error.code, missing), error) from None

    def send(self, partition: Partition, batches: Iterable[Batch]) -> None:
        if partition[0] not in self.topics:
            self.topics = sorted([*self.topics, partition[0]])
        super().send(partition, batches)

    def _without_id(self, error: ApiError) -> Exception:
        cure = "set kafka.enable.idempotence to false to write without one"
        return ProduceError(f"cannot get a producer id: {error.code.name}; {cure}", error)

    def _rejected(self, partition: TopicPartition, error: ApiError) -> Exception:
        cure = f"; {_CURES[error.code]}" if error.code in _CURES else ""
        return ProduceError(f"{partition} rejected records: {error.code.name}, {error}{cure}", error)

    def _expired(self, partition: TopicPartition, failure: Failure) -> Exception:
        limit = f"kafka.delivery.timeout.ms ({self.settings.delivery_timeout_ms} ms)"
        reason = self._client.waits.explain(failure)
        return ProduceError(f"records for {partition} were not acknowledged within {limit}: {reason}", failure)


class ContinuingProducer(Producer):
    """Continues the producer id and sequences of its client's previous task, since brokers remember each id for a day.

    The client must be borrowed from `KeptClients`, which discards it when a task fails. A broker may have stored that
    task's last batch, and would drop another with the same sequence as a duplicate.
    """

    def send(self, partition: Partition, batches: Iterable[Batch]) -> None:
        if self.settings.idempotent and not self.topics:
            cluster_id = self._client.metadata([]).cluster_id
            self._stamps = _kept_stamps.setdefault(self._client, {}).setdefault(cluster_id, self._stamps)
        super().send(partition, batches)
