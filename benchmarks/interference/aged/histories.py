"""Generated logs, kept between runs. A scale of 1 is the full size."""

from __future__ import annotations

import os
import random
import shutil
import struct
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count, islice
from pathlib import Path

from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.records import keys, values
from odradek.broker.coordinators.transactions.records import encode_key
from odradek.broker.internal_topic_names import partition_for
from odradek.log.records.batch import CONTROL_MASK, HEADER, TRANSACTIONAL_MASK
from odradek.log.records.checksum import crc32c
from odradek.log.records.compression.codecs import Codec, compress
from odradek.log.records.record import encode_record
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.transaction_log_value import PartitionsSchema, TransactionLogValue

PARTITIONS = 4
"""Of the offsets topic."""
_WEEK = int(time.time()) // 604_800
_WRITTEN_MS = _WEEK * 604_800_000
_SEGMENT_BYTES = 128 << 20

Batches = Iterator[tuple[bytes, int, int, int, int]]
"""The records of each batch, their number, the producer id, the sequence and the attributes."""


def probe(partition: int) -> str:
    """A group or transactional id that belongs to this partition, and is in every history."""
    return next(name for number in count() if partition_for(name := f"probe-{number}", PARTITIONS) == partition)


def _keyed(scale: float) -> Batches:
    """A million keys, each written twice in random order, 128 records of 120 bytes in a batch."""
    rng = random.Random(1)
    numbers = [*range(int(1_000_000 * scale))] * 2
    rng.shuffle(numbers)
    for start in range(0, len(numbers), 128):
        part = numbers[start : start + 128]
        records = (
            encode_record(at, 0, b"key-%012d" % key, rng.randbytes(48) + bytes(48)) for at, key in enumerate(part)
        )
        yield b"".join(records), len(part), -1, -1, 0


def _commits(scale: float) -> Batches:
    """100 MB: 1,000 groups commit each of 10 partitions by itself, over and over."""
    value = values.offset_value(OffsetAndMetadata(7, commit_timestamp=_WRITTEN_MS), 3)
    groups = [*map(probe, range(PARTITIONS)), *(f"group-{number}" for number in range(int(1_000 * scale)))]
    records = [
        encode_record(0, 0, keys.offset(g, TopicPartition("orders", p)), value) for p in range(10) for g in groups
    ]
    return ((records[number % len(records)], 1, -1, -1, 0) for number in range(int(850_000 * scale)))


def _transactions(ids: int, states: tuple[int, ...], total: int, scale: float) -> Batches:
    """Each id goes through the `states` in turn."""
    names = [*map(probe, range(PARTITIONS)), *(f"transaction-{number}" for number in range(int(ids * scale)))]
    stored = [
        TransactionLogValue(
            transaction_timeout_ms=900_000,
            transaction_status=state,
            transaction_partitions=[PartitionsSchema(topic="orders", partition_ids=[0])] * (state != states[-1]),
            transaction_last_update_timestamp_ms=_WRITTEN_MS,
        ).encode_versioned(0)
        for state in states
    ]
    for number in range(int(total * scale) // len(states)):
        key, producer_id = encode_key(names[number % len(names)]), (number % len(names)).to_bytes(8)
        for value in stored:
            yield encode_record(0, 0, key, value[:2] + producer_id + value[10:]), 1, -1, -1, 0


def _idempotent(producers: int, total: int, scale: float) -> Batches:
    """Batches of 170 bytes from producers in turn."""
    record = encode_record(0, 0, None, bytes(100))
    return ((record, 1, number % producers, number // producers, 0) for number in range(int(total * scale)))


def _aborted(scale: float) -> Batches:
    """500,000 transactions of one record. Twenty are open together, and are aborted in random order."""
    record, abort = encode_record(0, 0, None, bytes(100)), encode_record(0, 0, bytes(4), bytes(6))
    rng, producers = random.Random(1), [*range(20)]
    for sequence in range(int(25_000 * scale)):
        yield from ((record, 1, producer, sequence, TRANSACTIONAL_MASK) for producer in producers)
        rng.shuffle(producers)
        yield from ((abort, 1, producer, -1, TRANSACTIONAL_MASK | CONTROL_MASK) for producer in producers)


_ONGOING, _PREPARE_COMMIT, _COMPLETE_COMMIT = 1, 2, 4
_HISTORIES: dict[str, Callable[[float], Batches]] = {
    "keys": _keyed,
    "commits": _commits,
    "aborts": _aborted,
    "transactions": partial(_transactions, 1_000, (_ONGOING, _PREPARE_COMMIT, _COMPLETE_COMMIT), 750_000),
    "ids": partial(_transactions, 500_000, (_COMPLETE_COMMIT,), 500_000),
    "batches": partial(_idempotent, 20, 6_000_000),
    "producers": partial(_idempotent, 1_000_000, 1_000_000),
}
NAMES = (*_HISTORIES, "keys-lz4", "commits-lz4")


def _write(directory: Path, batches: Batches, codec: int) -> None:
    offset, path, size = 0, directory, _SEGMENT_BYTES
    while chunk := list(islice(batches, 500)):
        if size >= _SEGMENT_BYTES:
            path, size = directory / f"{offset:020d}.log", 0
        data = bytearray()
        for records, number, producer_id, sequence, attributes in chunk:
            payload, epoch = compress(codec, records), min(producer_id, 0)
            written = _WRITTEN_MS + (offset if attributes else 0)  # no two markers are alike
            fields = (codec | attributes, number - 1, written, written, producer_id, epoch, sequence, number)
            batch = bytearray(HEADER.pack(offset, 49 + len(payload), 0, 2, 0, *fields) + payload)
            struct.pack_into(">I", batch, 17, crc32c(batch[21:]))
            data += batch
            offset += number
        with path.open("ab") as file:
            size += file.write(data)
    (directory / f"{offset:020d}.log").touch()


def generated(cache: Path, name: str, scale: float) -> Path:
    """The directory of a history. Brokers expire old producers and offsets, so it is generated anew each week."""
    directory = cache / str(_WEEK) / f"{name}-{scale:g}"
    if not directory.exists():
        unfinished = directory.with_name(f"unfinished-{os.getpid()}")
        unfinished.mkdir(parents=True)
        _write(unfinished, _HISTORIES[name.removesuffix("-lz4")](scale), Codec.LZ4 if "lz4" in name else Codec.NONE)
        unfinished.rename(directory)
    return directory


def place(history: Path, partition_directory: Path) -> None:
    """Closed segments are linked, and the empty active one is copied."""
    partition_directory.mkdir(parents=True)
    for path in history.iterdir():
        (os.link if path.stat().st_size else shutil.copy)(path, partition_directory / path.name)
