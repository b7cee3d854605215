"""``--on-decode-error``: a record that cannot be decoded is skipped, or printed as it is stored."""

from __future__ import annotations

from collections.abc import Callable

from odradek.client.errors import CommandError
from odradek.log.records.record import Record
from odradek.log.topic_partition import TopicPartition

Lenient = Callable[[TopicPartition, Record], bytes | None]
"""A record's format. It returns None for a record that is skipped."""


class Undecodable(CommandError):
    """The record or its schema is at fault, unlike an unreachable registry or a missing package."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"{reason}; use --on-decode-error skip or raw to continue")
        self.reason = reason


def lenient(decoding: Lenient, raw: Lenient | None, warn: Callable[[str], None]) -> Lenient:
    """`decoding`, except for undecodable records, which get the format `raw` or are skipped."""

    def form(partition: TopicPartition, record: Record) -> bytes | None:
        try:
            return decoding(partition, record)
        except Undecodable as error:
            warn(f"{partition}, offset {record.offset} is {'printed raw' if raw else 'skipped'}: {error.reason}")
            return None if raw is None else raw(partition, record)

    return form
