"""Producing one record as the console's user, where `odradek.console.write` is true.

A page first takes a ticket: a producer id, a partition for a record without a key, and the hash that the topic's keys
follow. Each attempt to send the record carries that ticket, so it reaches the same partition, whose leader recognizes a
repetition, even after this broker has restarted.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from odradek.broker.console.access import Problem
from odradek.broker.console.api.topics import refuse_internal, visible_topic
from odradek.broker.console.question import Question, cluster_refused, outcome_unknown, refused
from odradek.broker.console.records.batch_records import Unreadable, entries_from
from odradek.broker.console.words import told
from odradek.broker.monitoring.http.server import MAX_BODY_BYTES
from odradek.client.key_placement import PARTITIONERS, Finding, KeySample
from odradek.client.outgoing import Batch
from odradek.client.producer import ProduceError, Producer, ProducerSettings
from odradek.log.records.compression.codecs import Codec
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from odradek.broker.console.api.schemas import Schemas
    from odradek.broker.console.records.budget import Budget
    from odradek.client import batches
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
_DOUBTS = {
    Finding.PERHAPS_LIBRDKAFKA: "suggest librdkafka's hash, but do not prove it",
    Finding.UNREAD: "could not be read to find their hash",
}
_NOT_REPEATED = (
    "The cluster gave out no producer id, so the record is not sent again: check the topic, and then try again."
)


class _TicketProducer(Producer):
    """Sends the first and only batch of a producer id."""

    def new_id(self) -> int | None:
        return None if self.try_idempotence() else self._stamps.first[0]

    def use_id(self, producer_id: int) -> None:
        self._stamps.first = producer_id, 0, 0


class RecordProducer:
    """Handles `POST produce-ticket` and `POST produce-record`."""

    def __init__(self, clock: Clock, chance: Chance, budget: Budget, schemas: Schemas | None = None) -> None:
        self._clock = clock
        self._chance = chance
        self._budget = budget
        self._schemas = schemas

    def ticket(self, client: ClusterClient, question: Question) -> Any:
        """Return a new producer id, a spare partition of the topic, and with `by_key` the `Finding` about its hash.

        The producer id is null if the cluster gives out none.
        """
        _, topic = visible_topic(client, question.text("topic"))
        ticket = {"producer_id": _TicketProducer(client, self._clock, _SETTINGS).new_id(), "spare": self._spare(topic)}
        is_hashed = question.number("by_key", 0, high=1)
        return ticket | ({"hash": self.finding(client, question, topic.name).value} if is_hashed else {})

    def finding(self, client: ClusterClient, question: Question, name: str) -> Finding:
        """The hash of a topic: as the question's ticket has it, or else as its recent keys show."""
        if not question.is_null("hash"):
            return Finding(question.one_of("hash", tuple(Finding)))
        _, topic = visible_topic(client, name)
        with self._budget.page():
            return KeySample.of(client, name, len(topic.partitions), _keys).finding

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
        name = question.text("topic")
        finding = self.finding(client, question, name) if wanted < 0 and key is not None else Finding.JAVA
        return self.send(client, question, name, finding if wanted < 0 else wanted, key, value, headers)

    def send(
        self,
        client: ClusterClient,
        question: Question,
        name: str,
        wanted: int | Finding,
        key: bytes | None,
        value: bytes | None,
        headers: Sequence[Header],
        codec: int = Codec.NONE,
    ) -> dict[str, int | str]:
        """Send a record with the question's ticket, to the wanted partition, or to its key's by the topic's hash."""
        refuse_internal(name, "produce to")
        _, topic = visible_topic(client, name)
        notes: dict[str, str] = {}
        if not isinstance(wanted, Finding):
            partition = wanted
        elif key is None:
            partition = question.number("spare", self._spare(topic))
        else:
            partition = _partition_of(key, wanted, len(topic.partitions))
            if wanted in (Finding.LIBRDKAFKA, Finding.OTHER):
                notes["note"] = f"Note: {wanted.remark(name)}."
        if partition not in topic.partitions:
            raise Problem(HTTPStatus.NOT_FOUND, "partition", f"{topic.name} has no partition {partition}.")
        batch = Batch.of([(self._clock.wall_ms(), key, value, headers)], codec)
        offset = _send(client, self._clock, question, (topic.name, partition), batch)
        return {"partition": partition, "offset": offset, **notes}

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


def _keys(batch: batches.Batch) -> Iterator[bytes | None]:
    """The keys of a batch, read within the console's limits of memory."""
    return (None if isinstance(each, Unreadable) else each.key for each in entries_from(batch, 0))


def _partition_of(key: bytes, finding: Finding, count: int) -> int:
    """A key's partition. If the topic's hash is in doubt and matters for this key, the user has to choose."""
    choices = {name: place(key, count) for name, place in PARTITIONERS.items()}
    if finding in _DOUBTS and choices["java"] != choices["librdkafka"]:
        raise cluster_refused(
            f"Not sent. The topic's recent keys {_DOUBTS[finding]}. Enter partition {choices['librdkafka']} if its "
            f"producers use confluent-kafka or kcat, or {choices['java']} if they hash as the Java client does."
        )
    return choices[finding.partitioner]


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
