"""The released interface for several Produce requests in flight, on the client's producer."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from odradek.client._outgoing import Batch
from odradek.client._producer import Producer, ProducerSettings
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.produce import PartitionProduceResponse, ProduceResponse, TopicProduceResponse


@dataclass(slots=True)
class _Finished(Batch):
    number: int

    def stamp(self, *_: int, transactional: bool = False) -> None:
        """The caller has written the header."""


class Pipeline:
    """At most `depth` requests are unanswered. `acknowledged` gets the number given to `send`, and the response."""

    def __init__(self, client: ClusterClient, topic: str, depth: int, acknowledged: Callable[[int, Any], None]) -> None:
        def stored(partition: TopicPartition, batch: _Finished, offset: int) -> None:
            result = PartitionProduceResponse(index=partition.partition, base_offset=offset)
            response = ProduceResponse(responses=[TopicProduceResponse(name=topic, partition_responses=[result])])
            acknowledged(batch.number, response if self._producer.settings.acks else None)

        self._topic = topic
        settings = ProducerSettings(idempotent=False, max_in_flight=depth, fails_fast=True)
        self._producer = Producer(client, client.clock, settings, on_stored=stored)
        self.flush, self.close = self._producer.flush, self._producer.close

    def send(self, number: int, partition: int, request: Any) -> None:
        """Send the one partition of a ProduceRequest. Raises CommandError for an error of the broker."""
        self.flush(self._producer.settings.max_in_flight - 1)
        self._producer.settings = self._producer.settings._replace(acks=request.acks)
        data = memoryview(request.topic_data[0].partition_data[0].records)
        self._producer.send((self._topic, partition), [_Finished(data, 1, 0, 0, 0, number)])
