from __future__ import annotations

import contextlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.log.errors import DecompressionError, InvalidRecordError, RecordTooLargeError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression.codecs import Codec, compress
from odradek.log.records.record import BatchBuilder, Record, iter_keys, iter_records
from tests import sized
from tests.support.batches import build_batch

blobs = st.none() | st.binary(max_size=200)
records = st.lists(
    st.builds(
        Record,
        offset=st.integers(0, 500),
        timestamp=st.integers(-1, 2**50),
        key=blobs,
        value=blobs,
        sequence=st.just(-1),
        headers=st.lists(st.tuples(st.text(max_size=5), blobs), max_size=3).map(tuple),
    ),
    min_size=1,
    max_size=20,
    unique_by=lambda record: record.offset,
).map(lambda found: sorted(found, key=lambda record: record.offset))


@given(records, st.sampled_from(Codec))
@settings(max_examples=sized.examples(150), deadline=None)
def test_what_is_built_is_read(given_records: list[Record], codec: Codec) -> None:
    batch = RecordBatch(build_batch(given_records, codec=codec))
    assert batch.is_valid()
    assert list(iter_records(batch)) == given_records
    assert list(iter_keys(batch)) == [(r.offset, r.key, r.value is not None) for r in given_records]
    assert batch.max_timestamp == max(record.timestamp for record in given_records)


@given(records, st.sampled_from(Codec), st.data())
@settings(max_examples=sized.examples(300), deadline=None)
def test_damaged_payloads_raise_only_our_errors(given_records: list[Record], codec: Codec, data: st.DataObject) -> None:
    built = build_batch(given_records, codec=codec)
    position = data.draw(st.integers(61, len(built) - 1))
    built[position] ^= 1 << data.draw(st.integers(0, 7))
    with contextlib.suppress(InvalidRecordError, DecompressionError, RecordTooLargeError):
        list(iter_records(RecordBatch(built)))
    with contextlib.suppress(InvalidRecordError, DecompressionError, RecordTooLargeError):
        list(iter_keys(RecordBatch(built)))


def _batch_of(payload: bytes, count: int, codec: int = 0) -> RecordBatch:
    builder = BatchBuilder(codec=codec)
    builder.append(0, None, None)
    built = builder.build()[:61] + payload
    built[8:12] = (len(built) - 12).to_bytes(4, "big")
    built[57:61] = count.to_bytes(4, "big", signed=True)
    return RecordBatch(built)


@pytest.mark.parametrize(
    ("payload", "count"),
    [
        ("", 1),  # no record
        ("0c000000010100", -1),  # negative count
        ("0c00000001010000", 1),  # a byte left over
        ("0e00000001010000", 1),  # length longer than the fields
        ("0a0000000101", 1),  # length shorter than the fields
        ("0c000000010101", 1),  # negative header count
        ("0c000000010150", 1),  # more headers than bytes
        ("10000000010102010000", 1),  # header without key
        ("7e000000010100", 1),  # length beyond the data
    ],
)
def test_broken_records(payload: str, count: int) -> None:
    with pytest.raises(InvalidRecordError):
        list(iter_records(_batch_of(bytes.fromhex(payload), count)))


def test_negative_lengths_other_than_minus_one_are_null() -> None:
    (record,) = iter_records(_batch_of(bytes.fromhex("0c000000050300"), 1))
    assert (record.key, record.value) == (None, None)


@pytest.mark.parametrize("codec", list(Codec)[1:])
def test_a_small_batch_cannot_expand_without_bound(codec: Codec) -> None:
    bomb = compress(codec, bytes(20_000_000))
    assert len(bomb) < 1_000_000
    with pytest.raises(RecordTooLargeError):
        list(iter_records(_batch_of(bomb, 1, codec), limit=1_000_000))
