"""The checksums in the markers of effectively-once writes."""

import random

import pyarrow as pa
import pytest

from odradek.spark_jobs.connector.writing.tally import Tallies, rows_by_topic, total

HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.binary())]))
SCHEMA = pa.schema({"topic": pa.string(), "value": pa.string(), "headers": HEADERS, "partition": pa.int32()})


def tally(*tables, option=None):
    tallies = Tallies(option)
    for each in tables:
        tallies.add(each, rows_by_topic(each, option))
    return total(tallies.by_topic.values())


@pytest.mark.parametrize(("option", "released"), [("a", 3829525870121299902), (None, 7924607204894216898)])
def test_the_checksum_is_that_of_release_0_11(option, released):
    rows = {"Key": [b"k", None, b""], "value": ["v", "w", None], "topic": ["a", "b", "a"]}
    assert tally(pa.RecordBatch.from_pydict(rows), option=option).checksum == released


@pytest.mark.parametrize("seed", range(10))
def test_it_ignores_order_and_cuts_but_no_change_of_a_header_or_partition(seed):
    chance = random.Random(seed)

    def row():
        headers = [(chance.choice("hi"), chance.choice([None, b"", b"1"])) for _ in range(chance.randrange(3))]
        partition = chance.choice([None, 0, 1])
        return {"topic": chance.choice("ab"), "value": "v", "headers": headers or None, "partition": partition}

    rows = [row() for _ in range(20)]
    whole = tally(pa.RecordBatch.from_pylist(rows, SCHEMA))
    chance.shuffle(rows)
    table, cut = pa.RecordBatch.from_pylist(rows, SCHEMA), chance.randrange(1, 20)
    assert tally(table[cut:], table[:cut]) == whole
    for other in (row() for _ in range(10)):
        assert tally(pa.RecordBatch.from_pylist([other], SCHEMA), table[1:]).matches(whole) == (other == rows[0])
