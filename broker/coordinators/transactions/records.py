"""Records of `__transaction_state` (KIP-98): one key and one value a transactional id."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from struct import Struct
from typing import NamedTuple

from odradek.broker.coordinators.transactions.state import TransactionMetadata, TransactionState, Transition
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.transaction_log_key import TransactionLogKey
from odradek.network.protocol.messages.transaction_log_value import PartitionsSchema, TransactionLogValue

KEY_VERSION = 0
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


class _Usual(NamedTuple):
    """One encoding of a value without partitions. `counts` stand for a null and an empty array."""

    version: int
    layout: Struct
    counts: tuple[int, int]
    tags: bytes
    transaction_version: int = 0


_KEY_HEADS = [size.to_bytes(4) for size in range(0x80)]
_WITHOUT_PARTITIONS = {
    each.layout.size: each
    for each in (
        _Usual(VALUE_VERSION, Struct(">hqhibiqq0s"), (-1, 0), b""),
        _Usual(TAGGED_VALUE_VERSION, Struct(">hqhibbqq1s"), (0, 1), b"\0"),
        _Usual(TAGGED_VALUE_VERSION, Struct(">hqhibbqq5s"), (0, 1), b"\1\2\2\0\2", 2),
    )
}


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
    name = key[4:]
    if len(name) < 0x80 and key[:4] == _KEY_HEADS[len(name)] and name.isascii():
        return name.decode()
    if int.from_bytes(key[:2], "big", signed=True) != KEY_VERSION:
        raise UnknownKeyVersionError(key[:2].hex())
    return TransactionLogKey.decode_versioned(key).transactional_id


def decode_metadata(key: bytes, value: bytes) -> TransactionMetadata:
    """A load decodes up to millions of ids without partitions, so those do not go through the protocol's codec."""
    transactional_id = _decode_key(key)
    if (usual := _WITHOUT_PARTITIONS.get(len(value))) is not None:
        version, producer_id, epoch, timeout_ms, status, count, updated, started, tags = usual.layout.unpack(value)
        if version == usual.version and count in usual.counts and tags == usual.tags and status in _STATES:
            metadata = TransactionMetadata(
                transactional_id, producer_id, timeout_ms, epoch, -1, -1, _STATES[status], set(), started, updated
            )
            metadata.transaction_version = usual.transaction_version
            return metadata
    stored = TransactionLogValue.decode_versioned(value)
    if (state := _STATES.get(stored.transaction_status)) is None:
        raise ProtocolError(f"the transaction of {transactional_id!r} has unknown state {stored.transaction_status}")
    metadata = TransactionMetadata(
        transactional_id, stored.producer_id, stored.transaction_timeout_ms, stored.producer_epoch
    )
    metadata.state = state
    metadata.start_timestamp = stored.transaction_start_timestamp_ms
    metadata.last_update_timestamp = stored.transaction_last_update_timestamp_ms
    metadata.last_producer_id = stored.previous_producer_id
    metadata.next_producer_id = stored.next_producer_id
    metadata.transaction_version = stored.client_transaction_version
    for entry in stored.transaction_partitions or ():
        metadata.partitions.update(TopicPartition(entry.topic, partition) for partition in entry.partition_ids)
    return metadata


def _by_topic(partitions: Iterable[TopicPartition]) -> list[PartitionsSchema]:
    grouped: dict[str, list[int]] = {}
    for topic, partition in sorted(partitions):
        grouped.setdefault(topic, []).append(partition)
    return [PartitionsSchema(topic=topic, partition_ids=ids) for topic, ids in grouped.items()]
