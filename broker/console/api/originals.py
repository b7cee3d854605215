"""Records with their original bytes, read again as the console's user: for an export, or to send one again."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Iterator
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from odradek.broker.console.access import Problem
from odradek.broker.console.api.topics import visible_topic
from odradek.broker.console.question import Question, cluster_refused
from odradek.broker.console.records.batch_records import Entry, Unreadable, entries_from
from odradek.broker.console.records.budget import MIB, Budget
from odradek.broker.console.records.responses import responses
from odradek.log.errors import LogError
from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition

if TYPE_CHECKING:
    from odradek.broker.console.api.produce import RecordProducer
    from odradek.network.client.cluster_client import ClusterClient
    from odradek.network.client.cluster_metadata import TopicMetadata
    from odradek.timer.clock import Clock

MAX_OFFSETS = 2_000
EXPORT_BYTES = 2 * MIB
EXPORT_MS = 2_000
"""A response ends with the record that exceeds either limit, and the page requests the rest."""
_TEXT_BYTES = MIB
"""Longer data is exported in base64, because escapes can multiply the size of text."""
_CONTROLS = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f]")


class Originals:
    """Handles `POST export-records` and `POST resend-record`."""

    def __init__(self, clock: Clock, budget: Budget, producer: RecordProducer) -> None:
        self._clock = clock
        self._budget = budget
        self._producer = producer

    def export(self, client: ClusterClient, question: Question) -> Any:
        """Partition, offset and JSON line for at least one of the listed records."""
        topic = _source(client, question)
        wanted: dict[int, set[int]] = {}
        for each in question.objects("records", MAX_OFFSETS):
            wanted.setdefault(each.number("partition", high=2**31 - 1), set()).add(each.number("offset"))
        lines: list[tuple[int, int, str]] = []
        with self._budget.page():
            size, deadline_ms = 0, self._clock.monotonic_ms() + EXPORT_MS
            for partition, offsets in wanted.items():
                for record, _ in _read(client, TopicPartition(topic.name, partition), offsets):
                    lines.append((partition, record.offset, _line(topic, partition, record)))
                    size += len(lines[-1][2])
                    if size > EXPORT_BYTES or self._clock.monotonic_ms() > deadline_ms:
                        return {"lines": lines}
        return {"lines": lines}

    def resend(self, client: ClusterClient, question: Question) -> Any:
        """Produce a record's key, value and headers again. Its codec is kept, so that it still fits the size limit."""
        source = TopicPartition(_source(client, question).name, question.number("partition", high=2**31 - 1))
        name, wanted = question.text("to_topic"), question.number("to_partition", -1, low=-1, high=2**31 - 1)
        target = name, self._producer.finding(client, question, name) if wanted < 0 else wanted
        with self._budget.page():
            ((record, codec),) = _read(client, source, {question.number("offset")})
            return self._producer.send(client, question, *target, record.key, record.value, record.headers, codec)


def _source(client: ClusterClient, question: Question) -> TopicMetadata:
    """The topic, if it still is the one whose records the user saw."""
    _, topic = visible_topic(client, question.text("topic"))
    if question.text("topic_id") != topic.topic_id.hex():
        raise cluster_refused(f"{topic.name} was deleted and created again; these records no longer exist.")
    return topic


def _read(client: ClusterClient, partition: TopicPartition, offsets: set[int]) -> Iterator[tuple[Record, int]]:
    """The records at exactly these offsets, oldest first, each with its batch's codec. Raises `Problem`."""
    left = sorted(offsets, reverse=True)
    while left:
        first = left[-1]
        response = responses(client, {partition: first}, 0)[partition]
        try:
            for batch in response.batches:
                if batch.last_offset < left[-1]:
                    continue
                for entry in entries_from(batch, left[-1]):
                    if entry.offset >= left[-1]:
                        yield _exact(partition, left.pop(), entry), batch.codec
                    if not left:
                        return
        except LogError as error:
            raise _refusal(partition, left[-1], str(error)) from None
        if left[-1] == first:
            raise _refusal(partition, first, response.problem or "it no longer exists")


def _exact(partition: TopicPartition, offset: int, entry: Entry) -> Record:
    if entry.offset != offset:
        raise _refusal(partition, offset, "it no longer exists")
    if isinstance(entry, Unreadable):
        raise _refusal(partition, offset, entry.reason)
    if any("\ufffd" in name for name, _ in entry.headers):
        raise _refusal(partition, offset, "a header name is not valid UTF-8 or has the replacement character")
    return entry


def _refusal(partition: TopicPartition, offset: int, reason: str) -> Problem:
    return Problem(
        HTTPStatus.CONFLICT, "record", f"The record at offset {offset} of {partition} cannot be read: {reason}"
    )


def _line(topic: TopicMetadata, partition: int, record: Record) -> str:
    """The record as `odradek produce --input json` reads it."""
    fields = {
        "topic": topic.name,
        "partition": partition,
        "partition_count": len(topic.partitions),
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": _field(record.key),
        "value": _field(record.value),
        "headers": [{"key": name, "value": _field(data)} for name, data in record.headers],
    }
    return json.dumps(fields, separators=(",", ":"))


def _field(data: bytes | None) -> str | dict[str, str] | None:
    if data is None:
        return None
    if len(data) <= _TEXT_BYTES and not _CONTROLS.search(data):
        try:
            return data.decode()
        except UnicodeDecodeError:
            pass
    return {"base64": base64.b64encode(data).decode()}
