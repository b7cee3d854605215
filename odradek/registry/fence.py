"""Writes to `_schemas` in transactions under one transactional id, which all instances share.

Starting an epoch of that id settles the previous epoch's open transaction, and from then on the brokers refuse that
epoch. So after an instance has read up to its first write, no other can have committed a record that it has not seen.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from odradek.client.errors import CommandError
from odradek.client.outgoing import Batch
from odradek.client.producer import Producer, ProducerSettings
from odradek.client.transaction import Transaction, TransactionError
from odradek.network.protocol.errors import ApiError, ProtocolError
from odradek.registry.records import Record
from odradek.registry.topic import SchemasTopic

FAILURES = (CommandError, TransactionError, ApiError, ProtocolError, OSError)
"""What a call to the cluster may raise."""

_STEP_TIMEOUT_MS = 15_000
_TRANSACTION_TIMEOUT_MS = 30_000
_SETTINGS = ProducerSettings(request_timeout_ms=_STEP_TIMEOUT_MS, delivery_timeout_ms=_STEP_TIMEOUT_MS)


class UncertainCommitError(CommandError):
    """The transaction may have been committed. The next epoch settles it."""


def transactional_id(topic: str) -> str:
    return f"odradek-registry-{topic}"


class Epoch:
    """One epoch of the transactional id. Every call blocks. After an error, only a new epoch may write."""

    def __init__(self, topic: SchemasTopic) -> None:
        client = topic.client
        self._topic = topic
        self._transaction = Transaction(client, client.clock, transactional_id(topic.partition.topic), _STEP_TIMEOUT_MS)
        self._transaction.begin(_TRANSACTION_TIMEOUT_MS)
        self._producer = Producer(client, client.clock, _SETTINGS, self._transaction, on_stored=self._on_stored)
        self._end: int | None = None

    def commit(self, records: Sequence[Record]) -> int:
        """Write all records or none. Returns an offset that a reader of committed records reaches only after them."""
        topic, now = self._topic, self._topic.client.clock.wall_ms()
        try:
            with contextlib.closing(self._producer):
                self._producer.send(topic.partition, [Batch.of([(now, key, value, ()) for key, value in records])])
                self._producer.flush()
            topic.check_identity()
            end = self._end or topic.high_watermark(_STEP_TIMEOUT_MS)
        except CommandError:
            with contextlib.suppress(*FAILURES):
                self._transaction.end(committed=False)
            raise
        try:
            self._transaction.end(committed=True)
        except FAILURES as error:
            raise UncertainCommitError(f"the commit was not acknowledged: {error}") from error
        return end

    def _on_stored(self, _: object, batch: Batch, offset: int) -> None:
        """A broker that recognizes a retried batch may not report its offset."""
        self._end = offset + batch.count if offset >= 0 else None
