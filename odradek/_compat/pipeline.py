"""A released way to send Produce requests. The commands use `odradek.client`, which also pipelines them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import choose_version
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import ProduceRequest

Acknowledged = Callable[[int, Any], None]
"""Gets the number that `send` was given, and the response, which is None with acks=0."""


class Pipeline:
    """Sends requests to the leaders of one topic's partitions, one at a time whatever `depth` allows."""

    def __init__(self, client: ClusterClient, topic: str, depth: int, acknowledged: Acknowledged) -> None:
        self._client = client
        self._topic = topic
        self._acknowledged = acknowledged

    def send(self, number: int, partition: int, request: ProduceRequest) -> None:
        """Send a request, and once more after a retriable error. Raises `ConnectionFailed` and `ApiError`."""
        if request.acks == 0:
            with self._client.leader_connection(self._topic, partition) as (connection, versions):
                connection.send_request(request, choose_version(request.API_KEY, versions), answered=False)
            self._acknowledged(number, None)
            return
        response = self._client.call_leader(self._topic, partition, request)
        if ErrorCode.of(response.responses[0].partition_responses[0].error_code).retriable:
            response = self._client.call_leader(self._topic, partition, request)
        self._acknowledged(number, response)

    def flush(self) -> None:
        """Nothing is in flight after `send`."""

    def close(self) -> None:
        """The connections belong to the client."""
