"""Which records a restarted mirror finds in the target, against a search record by record."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

pytest.importorskip("pyspark.sql.datasource")

import pyarrow as pa

from odradek.spark_jobs.jobs.mirroring.read_back import copied_prefix
from odradek.spark_jobs.jobs.mirroring.translation import Stretch

HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.binary())]))
SCHEMA = pa.schema(
    {"key": pa.binary(), "value": pa.binary(), "offset": pa.int64(), "timestamp": pa.int64(), "headers": HEADERS}
)
RECORD = {"key": b"k", "value": b"", "timestamp": 1, "headers": None}
CHANGES = [{}, {"key": None}, {"value": None}, {"timestamp": 2}, {"headers": [{"key": "h", "value": None}]}]
KINDS = st.lists(st.integers(0, len(CHANGES) - 1), max_size=12)


def batches(kinds, first, size, step=1):
    rows = [RECORD | CHANGES[kind] | {"offset": first + step * number} for number, kind in enumerate(kinds)]
    return pa.Table.from_pylist(rows, SCHEMA).to_batches(size)


@given(KINDS, st.integers(0, 12), KINDS, st.integers(1, 13), st.integers(1, 13), st.booleans())
def test_the_longest_prefix_is_found(source, written, others, source_size, target_size, among_others):
    target, places = source[:written] + others, []
    for place, kind in enumerate(target):
        if source[len(places) : len(places) + 1] == [kind]:
            places.append(100 + place)
        elif not among_others:
            break
    found = copied_prefix(
        7, batches(source, 7, source_size), batches(target, 100, target_size), among_others=among_others
    )
    is_even = places == list(range(places[0], places[-1] + 1)) if places else None
    assert found == (Stretch(7, 7 + len(places), places[0], places[-1] + 1, is_even) if places else None)


def test_offsets_with_gaps_are_not_translated_one_to_one():
    found = copied_prefix(0, batches([0, 1, 2], 0, 9, step=2), batches([0, 1], 5, 9), among_others=True)
    assert found == Stretch(0, 3, 5, 7, even=False)
