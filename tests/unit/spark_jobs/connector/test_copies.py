"""A stream goes on in the copy of its topic, unless it has read records that the copy lacks."""

import pytest

pytest.importorskip("pyspark.sql.streaming.datasource")

from odradek.client.admin.origins import Origin
from odradek.spark_jobs.connector.cluster import DataLossError
from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.connector.offsets.position import INITIAL, Position
from tests.unit.spark_jobs.connector.reading.test_stream_planner import ALL, NEW_ID, OLD_ID, A, B, planner
from tests.unit.spark_jobs.made_up import MadeUpCluster

OTHER_ID = b"c" * 16
UNGUARDED = {"failOnDataLoss": "false"}


def copy(ends=(10,), of=OLD_ID):
    """It has had 20 records since it was opened."""
    return MadeUpCluster({}, {A: 30}, ids={"t": NEW_ID}, copies={"t": Origin(of, ends)})


def at(offsets, topic_id=OLD_ID, **more):
    return Position(offsets, {"t": topic_id}, **more).to_json()


@pytest.mark.parametrize(
    ("start", "first"),
    [
        (at({A: 7}), 7),
        (at({A: 10}), 10),
        (at({A: 10, B: 0}), 10),
        (at({A: 25}, NEW_ID), 25),
        (Position({}, left=Position({A: 7}, {"t": OLD_ID})).to_json(), 7),
    ],
    ids=["behind", "level", "an empty partition that the copy lacks", "on the copy", "left"],
)
def test_a_position_within_the_copy_continues_exactly(start, first):
    end = planner(copy()).latest_offset(start, ALL)
    assert end == at({A: 30}, NEW_ID)
    assert planner(copy()).ranges(start, end) == [Range("t", 0, first, 30)]


def test_the_move_is_stored_without_new_records():
    assert planner(copy((30,))).latest_offset(at({A: 30}), ALL) == at({A: 30}, NEW_ID)


@pytest.mark.parametrize(
    ("offsets", "place"), [({A: 11}, "t-0 up to offset 11"), ({A: 10, B: 1}, "t-1 up to offset 1")]
)
def test_a_position_beyond_the_copy_fails_or_skips_no_new_record(offsets, place):
    with pytest.raises(DataLossError, match=f"ahead of the restored or migrated topic t: it has read {place},"):
        planner(copy()).latest_offset(at(offsets), ALL)
    stream = planner(copy(), **UNGUARDED)
    assert stream.ranges(at(offsets), stream.latest_offset(at(offsets), ALL)) == [Range("t", 0, 10, 30)]


def test_a_batch_that_was_planned_on_the_origin_is_replayed_only_within_the_copy():
    assert planner(copy()).ranges(at({A: 3}), at({A: 9})) == [Range("t", 0, 3, 9)]
    assert planner(copy()).ranges(INITIAL, at({A: 9}, query_start={A: 2})) == [Range("t", 0, 2, 9)]
    with pytest.raises(DataLossError, match="ahead of"):
        planner(copy()).ranges(at({A: 3}), at({A: 12}))
    assert planner(copy(), **UNGUARDED).ranges(at({A: 3}), at({A: 12})) == [Range("t", 0, 3, 10)]
    with pytest.raises(DataLossError, match="t-0 was deleted before it was read"):
        planner(copy()).ranges(at({A: 3}, OTHER_ID), at({A: 9}))


@pytest.mark.parametrize("options", [{}, UNGUARDED])
def test_a_copy_that_is_being_filled_is_refused(options):
    with pytest.raises(DataLossError, match="still being filled"):
        planner(copy(None), **options).latest_offset(at({A: 3}), ALL)


def test_the_copy_of_another_topic_is_a_recreated_topic():
    with pytest.raises(DataLossError, match="deleted and created again"):
        planner(copy(of=OTHER_ID)).latest_offset(at({A: 3}), ALL)
