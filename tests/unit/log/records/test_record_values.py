"""`record_values` agrees with `iter_records`."""

import random

import pytest

from odradek.log.errors import InvalidRecordError
from odradek.log.records.batch import HEADER_SIZE, RecordBatch
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import BatchBuilder, iter_records
from odradek.log.records.record_values import record_values

SIZES = (None, 0, 1, 56, 57, 58, 63, 64, 100, 8185, 8191, 8192, 20_000)


def random_batch(chance, count, codec=Codec.NONE, sizes=SIZES):
    builder = BatchBuilder(codec=codec)
    for _ in range(count):
        key, value = (None if size is None else chance.randbytes(size) for size in chance.choices(sizes, k=2))
        builder.append(chance.choice((0, 5, 2**40)), key, value, [("h", b"v")] * chance.randrange(2))
    return builder.build()


def expected(batch):
    return [b"null" if record.value is None else record.value for record in iter_records(batch)]


@pytest.mark.parametrize("codec", [Codec.NONE, Codec.LZ4])
def test_lengths_of_every_width(codec):
    batch = RecordBatch(random_batch(random.Random(1), 1000, codec))
    assert record_values(batch, b"null") == expected(batch)


def test_corrupt_records_are_refused_or_read_like_the_general_reader():
    chance, refused = random.Random(2), 0
    for _ in range(3000):
        data = random_batch(chance, 3, sizes=SIZES[:9])
        data[chance.randrange(HEADER_SIZE - 4, len(data))] = chance.choice((0, 1, 2, 0x7F, 0x80, 0xFF))
        try:
            wanted = expected(RecordBatch(data))
        except InvalidRecordError:
            wanted = None
        try:
            found = record_values(RecordBatch(data), b"null")
        except InvalidRecordError:
            refused += 1
            assert wanted is None
        else:
            assert wanted in (None, found)
    assert refused > 100
