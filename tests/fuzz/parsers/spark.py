"""Spark's compiled loops and the schema registry's framing."""

import io
import pickle

import numpy as np
import pandas  # noqa: F401 - Arrow imports it at the first conversion, which would count against the caps
import pyarrow as pa
from confluent_kafka.schema_registry.common.serde import SchemaId
from kafka.partitioner.default import murmur2
from kafka.record import MemoryRecords

from odradek.frames.records.columns import HEADERS_TYPE
from odradek.frames.records.decoder import Decoder
from odradek.frames.records.encoder import Columns, Headers, Slices, encode_batches
from odradek.frames.schemas.framing import frames_of
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import ControlType, control_type_of, iter_records
from odradek.schemas.framing import FrameError, message_path
from odradek.schemas.identity import Guid
from tests.fuzz.parsers import stored

END = 2**40


def record_set(draw):
    data = stored.legacy(draw) if draw.random() < 0.2 else b""
    for _ in range(draw.pick(1, 1, 2, 3)):
        data += stored.batch(draw, control=draw.random() < 0.25)
    return draw.damaged(data)


def decode(data):
    """Reads committed data; producer 7 has an aborted transaction from offset 0."""
    decoder = Decoder("t", 0, 0, END, ("offset", "timestamp", "key", "value", "headers", "timestampType"))
    decoder.aborted.begin([(0, 7)])
    found = []
    for batch in decoder.decode(data, read_committed=True):
        batch.validate(full=True)
        for row in batch.set_column(1, "timestamp", batch["timestamp"].view(pa.int64())).to_pylist():
            headers = [(each["key"], each["value"]) for each in row["headers"] or ()]
            found.append((row["offset"], row["timestamp"], row["key"], row["value"], headers))
    return found


def decode_by_iterator(data):
    found, aborted, first = [], True, 0
    for entry in iter_entries(data, strict_magic=True):
        if entry.is_control:
            marker = next(iter_records(entry), None)
            if marker and control_type_of(marker.key) == ControlType.ABORT and entry.producer_id == 7:
                aborted = False
            continue
        if aborted and entry.is_transactional and entry.producer_id == 7:
            continue
        if entry.magic == 2 and (entry.record_count == 0 or entry.last_offset < first or entry.base_offset >= END):
            continue
        records = [each for each in iter_records(entry) if first <= each.offset < END]
        found += [(r.offset, stored.int64(r.timestamp * 1000), r.key, r.value, r.headers) for r in records]
        if entry.magic < 2 and records:
            first = records[-1].offset + 1
    return found


def rows(draw):
    def content():
        return draw.pick(None, draw.blob(), draw.blob(), bytes(draw.pick(2, 8191, 8192)))

    def row():
        headers = draw.several(lambda: (draw.text().decode(errors="replace"), content()))
        return draw.pick(0, stored.NOW, 2**63 // 1000), draw.pick(None, draw.blob()), content(), headers

    table = [row(), *draw.several(row, draw.pick(3, 3, 3, 3, 80))]
    share = draw.pick(0.5, 1)
    chosen = [index for index in range(len(table)) if draw.random() < share]
    return pickle.dumps((table, chosen, draw.pick(1, 200, 2**20), draw.pick("binary", "large_binary")))


def encode(data):
    """The chosen rows as kafka-python reads them from our batches, and our hashes of all keys."""
    table, chosen, limit, kind = pickle.loads(data)
    # An extra first row is sliced off, so the arrays have an offset.
    timestamps, keys, values, headers = zip(table[-1], *table, strict=True)
    columns = Columns(
        Slices.of(pa.array(keys, kind)[1:]),
        Slices.of(pa.array(values, kind)[1:]),
        Headers.of(pa.array([each or None for each in headers], HEADERS_TYPE)[1:], len(table)),
        np.array(timestamps[1:], np.int64),
    )
    found = []
    for batch in encode_batches(columns, np.array(chosen, np.int64), limit, 0):
        batch.stamp(-1, -1, -1)
        found += [(r.timestamp, r.key, r.value, r.headers) for r in MemoryRecords(bytes(batch.data)).next_batch()]
    return found, columns.keys.hashes().tolist()


def expected_rows(data):
    table, chosen, _, _ = pickle.loads(data)
    return [table[at] for at in chosen], [-1 if key is None else murmur2(key) & 0x7FFFFFFF for _, key, _, _ in table]


def frame(draw):
    path = draw.several(lambda: draw.zigzag(draw.randrange(200)))
    head = draw.choice([draw.fixed(0, 1) + draw.fixed(42, 4), draw.fixed(1, 1) + draw.randbytes(16)])
    return draw.damaged(head + draw.zigzag(len(path)) + b"".join(path) + draw.blob())


def read_frame(data):
    framed = frames_of(pa.array([b"before", data, None])[1:])
    if framed.errors:
        raise FrameError(framed.errors[0])
    path, at = message_path(framed.payload(0))
    return *framed.groups, path, framed.payload(0)[at:]


def confluent_frame(data):
    schema = SchemaId("PROTOBUF")
    rest = schema.from_bytes(io.BytesIO(data)).read()
    named = schema.id % 2**32 if schema.guid is None else Guid.of(schema.guid.bytes)
    return named, schema.message_indexes, rest
