"""Sends encoded rows to a topic, and knows which of them are stored."""

from __future__ import annotations

from collections import deque
from zlib import crc32

import numpy as np
import pyarrow as pa

from odradek.client.admin.topics import partition_count
from odradek.client.cures import describe
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.frames.records.columns import Int64s
from odradek.frames.records.encoder import Columns, Headers, Slices, encode_batches
from odradek.frames.records.spread import Placement, by_partition
from odradek.frames.schemas.columnar.arrays import integers_of, valid_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.reporting.plurals import counted

_BATCH_BYTES = 1_000_000
"""It fits the default `max.message.bytes` of every Kafka. The producer splits a batch that a topic refuses."""
_REQUEST_BYTES = 16 * 1024 * 1024
_CREATION_TIMEOUT_MS = 10_000


class Delivery(Producer):
    """An idempotent producer with acks=all for the rows of one frame, which it numbers from 0."""

    def __init__(self, client: ClusterClient, topic: str, codec: int) -> None:
        settings = ProducerSettings(
            request_bytes=_REQUEST_BYTES, delivery_timeout_ms=client.failover_timeout_ms, fails_fast=True
        )
        super().__init__(client, client.clock, settings, on_stored=self._forget)
        self.partitions = partition_count(client, client.clock, topic, _CREATION_TIMEOUT_MS)
        self.rows = 0
        """How many it has been given."""
        self._topic = topic
        self._codec = codec
        self._placement = Placement(_BATCH_BYTES)
        self._unstored: dict[int, deque[Int64s]] = {}
        """The numbers of each partition's rows that are not acknowledged, in their order."""

    def send_records(self, records: pa.RecordBatch, partitioner: str) -> None:
        """Queue the next rows, which a `RowEncoder` has encoded."""
        rows, keys = np.arange(len(records)), records["key"]
        times = np.where(valid_of(records["timestamp"]), integers_of(records["timestamp"]), self._clock.wall_ms())
        columns = Columns(
            Slices.of(keys), Slices.of(records["value"]), Headers.of(records["headers"], len(rows)), times
        )
        if partitioner == "java":
            hashes = columns.keys.hashes()
        else:  # librdkafka treats an empty key as none
            hashes = np.array([crc32(each) if each else -1 for each in keys.to_pylist()], np.int64)
        targets = self._placement.partitions(columns, rows, hashes, self.partitions)
        batches = {}
        for partition, own in by_partition(rows, targets, self.partitions):
            self._unstored.setdefault(partition, deque()).append(own + self.rows)
            batches[TopicPartition(self._topic, partition)] = encode_batches(columns, own, _BATCH_BYTES, self._codec)
        self.rows += len(rows)
        self.send_together(batches)

    def outcome(self) -> str:
        """Say which rows are stored."""
        first = min((int(each[0][0]) for each in self._unstored.values() if each), default=self.rows)
        if not self.sent_records:
            text = "no row is stored"
        elif self.sent_records == first:
            text = "the first row is stored" if first == 1 else f"the first {first} rows are stored"
        else:
            text = f"{counted(self.sent_records, 'row is', 'rows are')} stored, among them all before row {first}"
        return text + (f", and {self.uncertain} more may be" if self.uncertain else "")

    def _forget(self, partition: TopicPartition, batch: Batch, offset: int) -> None:
        waiting = self._unstored[partition.partition]
        waiting[0] = waiting[0][batch.count :]
        if not len(waiting[0]):
            waiting.popleft()

    def _rejected(self, partition: TopicPartition, error: ApiError) -> Exception:
        row = self._unstored[partition.partition][0][0]
        return ProduceError(
            f"{partition} refused the batch that begins with row {row}: {describe(error.code, error.message)}", error
        )
