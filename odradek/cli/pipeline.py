"""The released interface for several Produce requests in flight, on the client's producer."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from odradek.client._outgoing import Batch
from odradek.client._producer import Producer, ProducerSettings
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.produce import PartitionProduceResponse, ProduceResponse, TopicProduceResponse

Acknowledged = Callable[[int, Any], None]


@dataclass(slots=True)
class _Finished(Batch):
    number: int
    request: Any

    def stamp(self, *_: int, transactional: bool = False) -> None:
        """The caller has written the header."""


class _Reporting(Producer):
    """Passes a broker's error to `on_stored`, in a response in place of the offset, instead of raising it."""

    def _recover(self, partition: TopicPartition, waiting: Any, error: ApiError) -> None:
        if error.code.retriable:
            response = self._client.call_leader(*partition, waiting.batch.request)
        else:
            response = _response(partition, error_code=error.code, error_message=error.message, base_offset=-1)
        self._stored(partition, waiting, response)


class Pipeline:
    """At most `depth` requests are unanswered. `acknowledged` gets the number given to `send`, and the response."""

    def __init__(self, client: ClusterClient, topic: str, depth: int, acknowledged: Acknowledged) -> None:
        def stored(partition: TopicPartition, batch: _Finished, outcome: Any) -> None:
            response = _response(partition, base_offset=outcome) if isinstance(outcome, int) else outcome
            acknowledged(batch.number, response if batch.request.acks else None)

        self._topic = topic
        settings = ProducerSettings(idempotent=False, max_in_flight=depth, fails_fast=True)
        self._producer = _Reporting(client, client.clock, settings, on_stored=stored)
        self.flush, self.close = self._producer.flush, self._producer.close

    def send(self, number: int, partition: int, request: Any) -> None:
        """Send the one partition of a ProduceRequest. An error of the broker is in the response."""
        producer = self._producer
        self.flush(producer.settings.max_in_flight - 1)
        producer.settings = producer.settings._replace(acks=request.acks, request_timeout_ms=request.timeout_ms)
        data = memoryview(request.topic_data[0].partition_data[0].records)
        producer.send((self._topic, partition), [_Finished(data, 1, 0, 0, 0, number, request)])


def _response(partition: TopicPartition, **fields: Any) -> ProduceResponse:
    result = PartitionProduceResponse(index=partition.partition, **fields)
    return ProduceResponse(responses=[TopicProduceResponse(name=partition.topic, partition_responses=[result])])
