"""Records of `__transaction_state` (KIP-98): one key and one value a transactional id."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from odradek.broker.coordinators.transactions.state import TransactionMetadata, TransactionState, Transition
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.transaction_log_key import TransactionLogKey
from odradek.network.protocol.messages.transaction_log_value import PartitionsSchema, TransactionLogValue

KEY_VERSION = 0
_KEY_PREFIX = KEY_VERSION.to_bytes(2)
VALUE_VERSION = 0
TAGGED_VALUE_VERSION = 1
"""Has the tagged fields that transaction version 2 needs after a failover."""
_STATES = {int(state): state for state in TransactionState}


class UnknownKeyVersionError(Exception):
    """A key of a version that this coordinator does not know; loading skips such records."""


@dataclass(frozen=True, slots=True)
class StoredTransaction:
    """One loaded record: an id and its values, or None for a tombstone."""

    transactional_id: str
    metadata: TransactionMetadata | None


def encode_key(transactional_id: str) -> bytes:
    """Key bytes, with the leading int16 version."""
    return TransactionLogKey(transactional_id=transactional_id).encode_versioned(KEY_VERSION)


def encode_value(values: Transition, version: int = VALUE_VERSION) -> bytes:
    """Value bytes. The partition array is null in Empty and an empty array in Complete*, as Kafka writes it."""
    partitions = None if values.state is TransactionState.EMPTY else _by_topic(values.partitions)
    return TransactionLogValue(
        producer_id=values.producer_id,
        producer_epoch=values.producer_epoch,
        transaction_timeout_ms=values.timeout_ms,
        transaction_status=int(values.state),
        transaction_partitions=partitions,
        transaction_last_update_timestamp_ms=values.last_update_timestamp,
        transaction_start_timestamp_ms=values.start_timestamp,
        previous_producer_id=values.last_producer_id,
        next_producer_id=values.next_producer_id,
        client_transaction_version=values.transaction_version,
    ).encode_versioned(version)


def decode(key: bytes, value: bytes | None) -> StoredTransaction:
    """Read one record.

    Raises UnknownKeyVersionError for a key of a later version, ProtocolError for bytes that do not parse.
    """
    if value is None:
        return StoredTransaction(_decode_key(key), None)
    metadata = decode_metadata(key, value)
    return StoredTransaction(metadata.transactional_id, metadata)


def _decode_key(key: bytes) -> str:
    if not _KEY_PREFIX.startswith(key[:2]):
        raise UnknownKeyVersionError(key[:2].hex())
    transactional_id: str = TransactionLogKey.row_of_versioned(key)[0]
    return transactional_id


def decode_metadata(key: bytes, value: bytes) -> TransactionMetadata:
    """Decode a record into the metadata of its transactional id.

    A load decodes up to millions of ids, so it reads rows.
    """
    transactional_id = _decode_key(key)
    producer_id, epoch, timeout_ms, status, topics, updated, started, previous, next_id, transaction_version = (
        TransactionLogValue.row_of_versioned(value)
    )
    if (state := _STATES.get(status)) is None:
        raise ProtocolError(f"the transaction of {transactional_id!r} has unknown state {status}")
    metadata = TransactionMetadata(transactional_id, producer_id, timeout_ms, epoch, previous, state=state)
    metadata.start_timestamp, metadata.last_update_timestamp = started, updated
    metadata.next_producer_id, metadata.transaction_version = next_id, transaction_version
    for topic, indexes in topics or ():
        metadata.partitions.update(TopicPartition(topic, index) for index in indexes)
    return metadata


def _by_topic(partitions: Iterable[TopicPartition]) -> list[PartitionsSchema]:
    grouped: dict[str, list[int]] = {}
    for topic, partition in sorted(partitions):
        grouped.setdefault(topic, []).append(partition)
    return [PartitionsSchema(topic=topic, partition_ids=ids) for topic, ids in grouped.items()]
