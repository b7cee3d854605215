"""Both forms of the loops against independent readers, on valid and on damaged bytes."""

import random
import struct
from types import SimpleNamespace

import numpy as np
import pyarrow as pa
import pytest
from kafka.partitioner.default import murmur2
from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder

from odradek.frames.records import batch_table, column_loops, columns, decoder, encoder
from odradek.frames.records.decoder import CorruptBatchError, Decoder
from odradek.frames.records.encoder import Columns, Headers, Slices, encode_batches
from odradek.log.records import core
from tests.fuzz.parsers.stored import int64
from tests.support.loops import interpreted
from tests.support.record_bytes import read_independently, verdict

FORMS = [SimpleNamespace(**vars(form(core)) | vars(form(column_loops))) for form in (lambda each: each, interpreted)]
NOW = 1_700_000_000_000
ODD_BYTES = (b"\0", b"\1", b"\x7f", b"\x80", b"\xff", b"\xfe\xff\xff\xff\x0f", b"\xff" * 9 + b"\1", b"\xff" * 11)


def in_both_forms(run):
    """The result, which must be the same in both."""
    results = []
    for form in FORMS:
        with pytest.MonkeyPatch.context() as patch:
            for module in (batch_table, columns, decoder, encoder):
                for name in ("Reader", "Writer", "Fields", "RowWriter", "find_batches", "find_records", "find_headers"):
                    if hasattr(module, name):
                        patch.setattr(module, name, getattr(form, name))
            results.append(run())
    assert results[0] == results[1]
    return results[0]


def made_up(draw, times):
    def content():
        return draw.choice([None, b"", draw.randbytes(draw.choice([1, 7, 63, 64, 200]))])

    def headers():
        return [(draw.choice(["", "h", "ü"]), content()) for _ in range(draw.choice([0, 0, 1, 3]))]

    return [(draw.choice(times), content(), content(), headers()) for _ in range(draw.randint(1, 6))]


def built(rows):
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    for offset, row in enumerate(rows):
        builder.append(offset, *row)
    return builder.build()


def theirs(data):
    return [(each.offset, each.timestamp, each.key, each.value, each.headers) for each in DefaultRecordBatch(data)]


def ours(data):
    found = []
    try:
        for batch in Decoder("t", 0, -(2**40), 2**40, ("offset", "timestamp", "key", "value", "headers")).decode(data):
            batch.validate(full=True)
            for row in batch.set_column(1, "timestamp", batch["timestamp"].view(pa.int64())).to_pylist():
                offset, micros, key, value, headers = row.values()
                pairs = [(each["key"], each["value"]) for each in headers or ()]
                if micros is None:
                    found.append((offset, int(pairs[-1][1]), key, value, pairs[:-1]))
                else:
                    found.append((offset, micros // 1000, key, value, pairs))
    except CorruptBatchError as error:
        return str(error)
    return found


@pytest.mark.parametrize("seed", range(4))
def test_batches_are_read_or_refused_as_by_independent_readers(seed):
    draw, refused, compared = random.Random(seed), 0, 0
    for _ in range(150):
        data = built(made_up(draw, [0, NOW, NOW + 64, 2**62]))
        assert in_both_forms(lambda data=data: ours(data)) == theirs(data)
        at, odd = draw.randrange(57, len(data)), draw.choice(ODD_BYTES)
        data[at : at + draw.choice([1, 1, len(odd)])] = odd
        struct.pack_into(">i", data, 8, len(data) - 12)
        found = in_both_forms(lambda data=data: ours(data))
        base, count = struct.unpack_from(">q22xi", data, 27)
        expected = verdict(read_independently, bytes(data[61:]), count) if count else []
        if expected is None:
            refused += 1
            assert isinstance(found, str)
        else:
            compared += 1
            assert found == [(at, int64(base + time), key, value, list(h)) for time, at, key, value, h in expected]
    assert min(refused, compared) > 20


@pytest.mark.parametrize("seed", range(2))
def test_damaged_headers_give_the_same_in_both_forms(seed):
    draw, kinds = random.Random(seed), set()
    for _ in range(200):
        data = built(made_up(draw, [NOW])) * 2
        at, odd = draw.randrange(61), draw.choice(ODD_BYTES)
        data[at : at + len(odd)] = odd
        data = data[: draw.choice([len(data), draw.randrange(len(data))])]
        kinds.add(type(in_both_forms(lambda data=data: ours(data))))
    assert kinds == {str, list}


@pytest.mark.parametrize("seed", range(2))
def test_kafka_python_reads_what_is_written(seed):
    def write(rows, limit):
        times, keys, values, headers = zip(*rows, strict=True)
        keys, values = (Slices.of(pa.array(each, pa.binary())) for each in (keys, values))
        given = Columns(keys, values, Headers.of(pa.array(headers, columns.HEADERS_TYPE), len(rows)), np.array(times))
        batches = list(encode_batches(given, np.arange(len(rows)), limit, 0))
        assert len({id(batch.data.obj) for batch in batches}) <= 1, "a batch was copied, or the buffer had to grow"
        for batch in batches:
            batch.stamp(-1, -1, -1)
            assert batch.count == 1 or len(batch.data) <= limit
        return [bytes(batch.data) for batch in batches], keys.hashes().tolist()

    draw = random.Random(seed)
    for _ in range(100):
        rows, limit = made_up(draw, [-1, 0, NOW, NOW, NOW - 65, 2**62 - 1, 2**63 - 1]), draw.choice([1, 300, 1 << 20])
        batches, hashes = in_both_forms(lambda rows=rows, limit=limit: write(rows, limit))
        assert [record[1:] for batch in batches for record in theirs(batch)] == rows
        assert hashes == [-1 if key is None else murmur2(key) & 0x7FFFFFFF for _, key, _, _ in rows]


@pytest.mark.parametrize("form", FORMS, ids=["installed", "source"])
@pytest.mark.parametrize("edge", [(0, 4), (3, 5), (-1, 1), (2**62, 2**62 + 1)])
def test_edges_outside_their_buffer_are_refused(form, edge):
    fields = form.Fields(memoryview(b"abc"), np.array([edge], np.int64).data)
    with pytest.raises(ValueError, match="outside"):
        fields.join(memoryview(bytearray(9)))
    with pytest.raises(ValueError, match="outside"):
        fields.hash(np.empty(1, np.int64).data)


@pytest.mark.parametrize("form", FORMS, ids=["installed", "source"])
@pytest.mark.parametrize("edge", [(-1, 1), (2, 1), (0, 4), (2**62, 2**62 + 1)])
def test_edges_outside_their_buffer_get_no_offsets(form, edge):
    with pytest.raises(ValueError, match="outside"):
        form.Fields(memoryview(b"abc"), np.array([edge], np.int64).data).measure(np.empty(2, np.int32).data)


@pytest.mark.parametrize("form", FORMS, ids=["installed", "source"])
def test_values_are_not_joined_beyond_their_target(form):
    fields = form.Fields(memoryview(b"abc"), np.array([(0, 2), (1, 3)], np.int64).data)
    with pytest.raises(ValueError, match="outside"):
        fields.join(memoryview(bytearray(3)))


@pytest.mark.parametrize("form", FORMS, ids=["installed", "source"])
def test_a_table_that_is_too_short_is_refused(form):
    data = built([(NOW, b"k", b"v", [])] * 2)
    tables = [each.data for each in np.empty((4, 1, 2), np.int64)]
    with pytest.raises(IndexError):
        form.find_records(form.Reader(data), np.array([[61, len(data), 2]], np.int64).data, *tables)
