"""Producing one record as the console's user, where `odradek.console.write` is true."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from odradek.broker.console.access import Problem
from odradek.broker.console.api.question import Question, cluster_refused, refused
from odradek.broker.console.api.topics import visible_topic
from odradek.broker.http.server import MAX_BODY_BYTES
from odradek.client.java_hash import partition_of_key
from odradek.log.records.record import BatchBuilder
from odradek.network.client.connection import ConnectionFailed
from odradek.network.client.connection_pool import choose_version
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData

if TYPE_CHECKING:
    from odradek.network.client.cluster_client import ClusterClient
    from odradek.network.client.cluster_metadata import TopicMetadata
    from odradek.timer.chance import Chance
    from odradek.timer.clock import Clock

MAX_RECORD_BYTES = 100 * 1024
"""Key, value and headers together. As hex, that still fits the HTTP server's limit for a body."""
MAX_HEADERS = 100
TIMEOUT_MS = 5_000
_OUTCOME_UNKNOWN = (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND)
_LOOK_FIRST = "The record may have been stored: check the topic before you send it again."


class RecordProducer:
    """Handles `POST produce-record`."""

    def __init__(self, clock: Clock, chance: Chance) -> None:
        self._clock = clock
        self._chance = chance

    def produce(self, client: ClusterClient, question: Question) -> Any:
        """Send a record with acks=all and return its partition and offset. A missing key or value is null."""
        key, value = _data(question, "key"), _data(question, "value")
        headers = [(each.text("name"), _data(each, "value")) for each in question.objects("headers", MAX_HEADERS)]
        size = len(key or b"") + len(value or b"")
        size += sum(len(_utf8(name, "a header name")) + len(data or b"") for name, data in headers)
        if size > MAX_RECORD_BYTES:
            text = f"The record has {size:,} bytes; the console produces at most {MAX_RECORD_BYTES:,}."
            raise Problem(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "size", text)
        wanted = question.number("partition", -1, low=-1, high=2**31 - 1)
        _, topic = visible_topic(client, question.text("topic"))
        partition = self._partition(topic, key) if wanted < 0 else wanted
        if partition not in topic.partitions:
            raise Problem(HTTPStatus.NOT_FOUND, "partition", f"{topic.name} has no partition {partition}.")
        builder = BatchBuilder()
        builder.append(self._clock.wall_ms(), key, value, headers)
        return {"partition": partition, "offset": _send(client, topic.name, partition, builder.build())}

    def _partition(self, topic: TopicMetadata, key: bytes | None) -> int:
        """The Java client's choice: by the key's hash, and without a key any partition that has a leader."""
        if key is not None:
            return partition_of_key(key, len(topic.partitions))
        led = [number for number, each in topic.partitions.items() if each.leader >= 0] or list(topic.partitions)
        return led[self._chance.randrange(len(led))]


def _data(question: Question, name: str) -> bytes | None:
    if question.is_null(name):
        return None
    text = question.text(name, maximum=MAX_BODY_BYTES)
    if question.one_of(f"{name}_format", ("text", "hex"), "text") == "text":
        return _utf8(text, f"the {name}")
    try:
        return bytes.fromhex(text)
    except ValueError:
        raise refused(f"The {name} is not hex: write two of 0-9 and a-f for each byte.") from None


def _utf8(text: str, what: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise refused(f"There is invalid Unicode in {what}.") from None


def _send(client: ClusterClient, topic: str, partition: int, batch: bytearray) -> int:
    """The record's offset. It is sent once and never retried, so it cannot be stored twice."""
    data = TopicProduceData(name=topic, partition_data=[PartitionProduceData(index=partition, records=batch)])
    request = ProduceRequest(acks=-1, timeout_ms=TIMEOUT_MS, topic_data=[data])
    # This request is retried, which replaces pooled connections that the leader has closed.
    client.call_leader(topic, partition, MetadataRequest(topics=[]), TIMEOUT_MS)
    with client.leader_connection(topic, partition) as (connection, versions):
        try:
            response = connection.call(request, choose_version(request.API_KEY, versions, None), TIMEOUT_MS + 2_000)
        except ConnectionFailed as error:
            raise Problem(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", f"{_LOOK_FIRST} ({error})") from None
    result = response.responses[0].partition_responses[0]
    code = ErrorCode.of(result.error_code)
    if code is not ErrorCode.NONE:
        details = [each.batch_index_error_message for each in result.record_errors if each.batch_index_error_message]
        reason = f"{' '.join(details) or result.error_message or code.message} ({code.name})"
        raise cluster_refused(f"{reason} {_LOOK_FIRST}" if code in _OUTCOME_UNKNOWN else reason)
    return int(result.base_offset)
