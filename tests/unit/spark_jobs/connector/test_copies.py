"""A stream goes on in the copy of its topic, unless it has read records that the copy lacks."""

from unittest import mock

import pytest

pytest.importorskip("pyspark.sql.streaming.datasource")

from odradek.network.protocol.origin_tags import ORIGINAL, Ancestor, Closed, Filling, Opened
from odradek.spark_jobs.connector.cluster import DataLossError
from odradek.spark_jobs.connector.copies import warn_once
from odradek.spark_jobs.connector.offsets.planning import NO_END, Range, from_json, open_ended, to_json
from odradek.spark_jobs.connector.offsets.position import INITIAL, Position
from odradek.spark_jobs.connector.reading.stream import StreamPlanner
from odradek.spark_jobs.connector.reading.tasks import divided
from odradek.spark_jobs.options.checks import OptionError
from tests.unit.spark_jobs.connector.reading.test_stream_planner import ALL, NEW_ID, OLD_ID, A, B, planner
from tests.unit.spark_jobs.made_up import MadeUpCluster, PassingClock, read_options

OTHER_ID = b"c" * 16
UNGUARDED = {"failOnDataLoss": "false"}

KEEP, REWIND = ({"odradek.ahead.of.copy": each} for each in ("keep", "rewind"))


def copy(ends=(10,), of=OLD_ID, **more):
    """It has had 20 records since it was opened."""
    origin = Opened(of, ends, **more) if ends else Filling(of, **more)
    return MadeUpCluster({}, {A: 30}, ids={"t": NEW_ID}, copies={"t": origin})


def next_start(cluster, start, **options):
    stream = planner(cluster, **options)
    return stream.ranges(start, stream.latest_offset(start, ALL))[0].start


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


def test_the_advice_says_that_a_checkpoint_does_not_follow_a_rollback():
    with pytest.raises(DataLossError, match=r"to rewind for one run.*a new checkpoint, and set startingOffsets") as got:
        next_start(copy(), at({A: 11}))
    assert "failOnDataLoss" not in str(got.value)
    assert next_start(copy(), at({A: 11}), **REWIND) == 10
    with pytest.raises(DataLossError, match="is ahead of"):  # its id shows that it has not read the copy
        next_start(copy(), at({A: 11}), **KEEP)


def test_a_position_continues_across_several_copies_as_far_as_they_have_its_records():
    cluster = copy((20,), OTHER_ID, earlier=(Ancestor(OLD_ID, (10,)),))
    assert [next_start(cluster, each) for each in (at({A: 7}), at({A: 10}), at({A: 15}, OTHER_ID))] == [7, 10, 15]
    assert planner(cluster).ranges(at({A: 7}), at({A: 15}, OTHER_ID)) == [Range("t", 0, 7, 15)]
    with pytest.raises(DataLossError, match="up to offset 11, but the copy has those records only up to 10"):
        next_start(cluster, at({A: 11}))
    assert next_start(cluster, at({A: 11}), **REWIND) == 10


def test_a_topic_that_is_filled_again_is_refused_for_its_history_too():
    with pytest.raises(DataLossError, match="still being filled"):
        next_start(copy(None, OTHER_ID, history=(Ancestor(OLD_ID, (10,)),)), at({A: 3}), **UNGUARDED)


@pytest.mark.parametrize("options", [{}, UNGUARDED, REWIND])
@pytest.mark.parametrize("origin", [ORIGINAL, Opened(OLD_ID, (10,))], ids=["an original", "a copy"])
def test_a_query_does_not_return_to_the_closed_topic_that_it_has_left(origin, options):
    cluster = copy()
    cluster.copies["t"] = Closed(origin, OLD_ID)
    with pytest.raises(DataLossError, match="topic t is closed in this cluster"):
        next_start(cluster, at({A: 40}), **options)
    assert next_start(cluster, at({A: 25}, NEW_ID), **options) == 25


@pytest.mark.parametrize("options", [{}, UNGUARDED])
def test_a_position_without_an_id_is_refused_once_beyond_a_copy_that_may_lack_records(options):
    cluster, start = copy(may_lack=True), to_json({A: 24})
    with pytest.raises(DataLossError, match=r"may be ahead of .* to rewind for one run.* to keep for one run"):
        next_start(cluster, start, **options)
    with pytest.raises(DataLossError, match="may be ahead of"):
        planner(cluster, **options).ranges(to_json({A: 3}), start)
    assert [next_start(cluster, start, **options, **each) for each in (KEEP, REWIND)] == [24, 10]
    for choice in (KEEP, REWIND):
        end = planner(cluster, **options, **choice).latest_offset(to_json({A: 30}), ALL)
        assert planner(cluster, **options, **choice).latest_offset(end, ALL) == end == at({A: 30}, NEW_ID)
        assert planner(cluster, **options).latest_offset(end, ALL) == end


@pytest.mark.parametrize(
    ("origin", "offset"),
    [({}, 24), ({"may_lack": True}, 10), ({"may_lack": True, "new_starts": (25,)}, 24), ({"ends": None}, 24)],
    ids=["complete", "level", "in the gap", "being filled"],
)
def test_a_position_without_an_id_continues_where_it_skips_nothing(origin, offset):
    assert next_start(copy(**origin), to_json({A: offset}), **REWIND) == offset


def test_a_position_without_an_id_does_not_go_back_to_the_end_of_an_unfinished_copy():
    with pytest.raises(DataLossError, match="still being filled"):
        next_start(copy(None), to_json({A: 31}), **UNGUARDED)


@pytest.mark.parametrize("options", [{}, UNGUARDED, REWIND])
def test_a_query_that_tracks_no_ids_is_only_warned(caplog, options):
    stream = planner(copy(may_lack=True), **{"odradek.track.topic.ids": "false"}, **options)
    for offset in (24, 26):
        start = to_json({A: offset})
        assert stream.ranges(start, stream.latest_offset(start, ALL)) == [Range("t", 0, offset, 30)]
    assert caplog.text.count("the query may be ahead of the restored or migrated topic t") == 1


def test_a_limit_does_not_count_the_offsets_of_a_gap():
    cluster = copy(new_starts=(10**9,))
    cluster.ends[A] = 10**9 + 30
    assert from_json(planner(cluster, maxOffsetsPerTrigger="20").latest_offset(at({A: 10}), None)) == {A: 10**9 + 20}


def test_a_limit_passes_a_gap_after_a_failed_lookup(clock):
    cluster = copy(new_starts=(10**9,))
    cluster.ends[A], start = 10**9 + 30, at({A: 10}, NEW_ID)
    stream = planner(cluster, clock, maxOffsetsPerTrigger="20")
    with mock.patch.object(cluster, "origins", side_effect=TimeoutError):
        assert from_json(stream.latest_offset(start, None)) == {A: 30}
    clock.advance(10 * MINUTE)
    assert from_json(stream.latest_offset(start, None)) == {A: 10**9 + 20}


def test_a_stream_on_a_standby_looks_its_origin_up_once_a_minute(clock):
    cluster = copy(None)
    cluster.origins, stream = mock.Mock(wraps=cluster.origins), planner(cluster, clock)
    for _ in range(20):
        stream.latest_offset(at({A: 10}, NEW_ID), ALL)
        clock.advance(MINUTE // 10)
    assert cluster.origins.call_count == 2


def test_a_gap_gets_no_tasks():
    cluster, options = copy((50, 50), new_starts=(10**6, 10**6)), read_options(maxRecordsPerPartition="1000")
    parts = divided(cluster, options, [Range(*A, 0, 10**6 + 50), Range(*B, 60, 10**6 + 50)])
    assert parts == [Range(*A, 0, 50), Range(*A, 10**6, 10**6 + 50), Range(*B, 10**6, 10**6 + 50)]
    assert open_ended(parts) == [Range(*A, 0, 10**6), Range(*A, 10**6, NO_END), Range(*B, 0, NO_END)]


MINUTE = 60_000
CLOSED = "topic t was closed by a switch to another cluster"
FINISHED = at({A: 30})


@pytest.fixture
def clock():
    warn_once.cache_clear()
    clock = PassingClock()
    clock.advance(60 * MINUTE)
    return clock


def closed(since_ms):
    return MadeUpCluster({}, {A: 30}, ids={"t": OLD_ID}, copies={"t": Closed(ORIGINAL, NEW_ID, since_ms)})


def test_a_nightly_run_reads_the_rest_of_a_closed_topic_and_then_fails(clock):
    stream = planner(closed(clock.wall_ms() - 5 * MINUTE), clock)
    stream.prepare_available_now()
    assert stream.latest_offset(at({A: 20}), ALL) == FINISHED
    with pytest.raises(DataLossError, match=CLOSED):
        stream.latest_offset(FINISHED, ALL)


@pytest.mark.parametrize("is_dated", [True, False], ids=["dated", "by a broker of 0.14.0"])
def test_a_stream_fails_only_when_the_switch_has_lasted_five_minutes(clock, caplog, is_dated):
    cluster = closed(0)
    stream = planner(cluster, clock)

    def run(minutes, *, is_closed):
        cluster.copies = closed(clock.wall_ms() * is_dated).copies if is_closed else {}
        for _ in range(6 * minutes):
            assert stream.latest_offset(FINISHED, ALL) == FINISHED
            clock.advance(MINUTE // 6)

    run(2, is_closed=False)
    assert not caplog.text
    run(5, is_closed=True)
    run(10, is_closed=False)
    assert caplog.text.count(CLOSED) == 1
    with pytest.raises(DataLossError, match=CLOSED):
        run(6, is_closed=True)


@pytest.mark.parametrize(("options", "is_batch"), [(UNGUARDED, False), ({}, True)], ids=["unguarded", "batch"])
def test_other_queries_warn_once_of_a_closed_topic(clock, caplog, options, is_batch):
    stream = StreamPlanner(read_options(streaming=True, **options), closed(1), clock, is_batch=is_batch)
    assert [stream.latest_offset(FINISHED, ALL) for _ in range(3)] == [FINISHED] * 3
    assert caplog.text.count(CLOSED) == 1


def test_a_stream_goes_on_while_origins_cannot_be_read(clock):
    cluster = closed(1)
    cluster.origins = mock.Mock(side_effect=TimeoutError)
    stream = planner(cluster, clock)
    assert [stream.latest_offset(FINISHED, ALL) for _ in range(3)] == [FINISHED] * 3
    assert cluster.origins.call_count == 1


def test_an_unknown_choice_is_refused():
    with pytest.raises(OptionError, match="expected 'fail', 'keep' or 'rewind'"):
        planner(copy(), **{"odradek.ahead.of.copy": "true"})
