"""Producing one record as the console's user, where `odradek.console.write` is true.

A page first takes a ticket: a producer id, and a partition for a record without a key. Each attempt to send the record
carries that ticket, so the partition's leader recognizes a repetition, also after this broker has restarted.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from odradek.broker.console.access import Problem
from odradek.broker.console.api.topics import refuse_internal, visible_topic
from odradek.broker.console.question import Question, cluster_refused, outcome_unknown, refused
from odradek.broker.console.words import told
from odradek.broker.monitoring.http.server import MAX_BODY_BYTES
from odradek.client.java_hash import partition_of_key
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.log.records.compression.codecs import Codec
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

if TYPE_CHECKING:
    from collections.abc import Sequence

    from odradek.broker.console.api.schemas import Schemas
    from odradek.log.records.record import Header
    from odradek.network.client.cluster_client import ClusterClient
    from odradek.network.client.cluster_metadata import TopicMetadata
    from odradek.platform.chance import Chance
    from odradek.timer.clock import Clock

MAX_RECORD_BYTES = 100 * 1024
"""Key, value and headers together. As hex, that still fits the HTTP server's limit for a body."""
MAX_HEADERS = 100
TIMEOUT_MS = 5_000
_PRODUCER_ID_MS = 1_000
_SETTINGS = ProducerSettings(
    request_timeout_ms=TIMEOUT_MS, delivery_timeout_ms=TIMEOUT_MS, max_block_ms=_PRODUCER_ID_MS, fails_fast=True
)
_NOT_REPEATED = (
    "The cluster gave out no producer id, so the record is not sent again: check the topic, and then start anew."
)


class _TicketProducer(Producer):
    """Sends the first and only batch of a producer id."""

    def new_id(self) -> int | None:
        return None if self.try_idempotence() else self._stamps.first[0]

    def use_id(self, producer_id: int) -> None:
        self._stamps.first = producer_id, 0, 0


class RecordProducer:
    """Handles `POST produce-ticket` and `POST produce-record`."""

    def __init__(self, clock: Clock, chance: Chance, schemas: Schemas | None = None) -> None:
        self._clock = clock
        self._chance = chance
        self._schemas = schemas

    def ticket(self, client: ClusterClient, question: Question) -> Any:
        """Return a new producer id, and a spare partition of the topic.

        The producer id is null if the cluster gives out none.
        """
        _, topic = visible_topic(client, question.text("topic"))
        return {"producer_id": _TicketProducer(client, self._clock, _SETTINGS).new_id(), "spare": self._spare(topic)}

    def produce(self, client: ClusterClient, question: Question) -> Any:
        """Send a record with acks=all and return its partition and offset. A missing key or value is null."""
        key, value = self._part(client, question, "key"), self._part(client, question, "value")
        headers = [(each.text("name"), _data(each, "value")) for each in question.objects("headers", MAX_HEADERS)]
        size = len(key or b"") + len(value or b"")
        size += sum(len(_utf8(name, "a header name")) + len(data or b"") for name, data in headers)
        if size > MAX_RECORD_BYTES:
            text = f"The record has {size:,} bytes; the console produces at most {MAX_RECORD_BYTES:,}."
            raise Problem(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "size", text)
        wanted = question.number("partition", -1, low=-1, high=2**31 - 1)
        return self.send(client, question, question.text("topic"), wanted, key, value, headers)

    def send(
        self,
        client: ClusterClient,
        question: Question,
        name: str,
        wanted: int,
        key: bytes | None,
        value: bytes | None,
        headers: Sequence[Header],
        codec: int = Codec.NONE,
    ) -> dict[str, int]:
        """Send a record with the question's ticket, to the wanted partition, or for -1 to the Java client's choice."""
        refuse_internal(name, "produce to")
        _, topic = visible_topic(client, name)
        partition = wanted
        if wanted < 0 and key is not None:
            partition = partition_of_key(key, len(topic.partitions))
        elif wanted < 0:
            partition = question.number("spare", self._spare(topic))
        if partition not in topic.partitions:
            raise Problem(HTTPStatus.NOT_FOUND, "partition", f"{topic.name} has no partition {partition}.")
        batch = Batch.of([(self._clock.wall_ms(), key, value, headers)], codec)
        return {"partition": partition, "offset": _send(client, self._clock, question, (topic.name, partition), batch)}

    def _part(self, client: ClusterClient, question: Question, name: str) -> bytes | None:
        if question.is_null(name) or question.text(f"{name}_format", "text") != "schema":
            return _data(question, name)
        if self._schemas is None:
            raise refused("This broker's console has no schema registry.")
        return self._schemas.encode(client, question, name, question.text(name, maximum=MAX_BODY_BYTES))

    def _spare(self, topic: TopicMetadata) -> int:
        """Any partition that has a leader."""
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


def _send(client: ClusterClient, clock: Clock, question: Question, partition: tuple[str, int], batch: Batch) -> int:
    """The record's offset. Only an idempotent producer retries, so the record cannot be stored twice."""
    offsets: list[int] = []
    producer = _TicketProducer(client, clock, _SETTINGS, on_stored=lambda _, __, offset: offsets.append(offset))
    if not question.is_null("producer_id"):
        producer.use_id(question.number("producer_id"))
    elif question.number("repeated", 0, high=1):
        raise cluster_refused(_NOT_REPEATED)
    elif producer.new_id() is None:
        producer.settings = producer.settings._replace(delivery_timeout_ms=0)
        # This request is retried, which replaces pooled connections that the leader has closed.
        client.call_leader(*partition, MetadataRequest(topics=[]), TIMEOUT_MS)
    try:
        producer.send(partition, [batch])
        producer.flush()
    except ProduceError as error:
        reason = told(error.cause.code, error.cause.message) if isinstance(error.cause, ApiError) else str(error)
        raise (outcome_unknown if producer.uncertain else cluster_refused)(reason) from None
    except AuthenticationFailed:
        raise
    except ConnectionFailed as error:
        reason = f"The partition's leader does not respond: {error}."
        raise outcome_unknown(reason) if producer.uncertain else cluster_refused(f"Not sent. {reason}") from None
    finally:
        producer.close()
    return offsets[0]
