"""Where micro-batches begin and end."""

from __future__ import annotations

from typing import Any

import pytest

pytest.importorskip("pyspark.sql.streaming.datasource")

from pyspark.sql.streaming.datasource import ReadAllAvailable, ReadMaxRows, ReadMinRows

from odradek.spark_jobs.connector.cluster import DataLossError
from odradek.spark_jobs.connector.offsets.planning import Range, from_json, to_json
from odradek.spark_jobs.connector.offsets.position import INITIAL, Position
from odradek.spark_jobs.connector.reading.stream import StreamPlanner
from odradek.spark_jobs.lag import lag_of
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import Partition, ReadOptions
from odradek.timer.clock import ManualClock
from tests.unit.spark_jobs.made_up import MadeUpCluster, PassingClock, read_options

A, B = ("t", 0), ("t", 1)
ALL = ReadAllAvailable()
OLD_ID, NEW_ID = b"a" * 16, b"b" * 16


def planner(cluster: MadeUpCluster, clock: ManualClock | None = None, **options: str) -> StreamPlanner:
    return StreamPlanner(read_options(streaming=True, **options), cluster, clock or PassingClock())


@pytest.mark.parametrize(
    ("starting", "first"),
    [
        ({}, 10),
        ({"startingOffsets": '{"t":{"0":-1}}'}, 10),
        ({"startingTimestamp": "5"}, 6),
        ({"startingOffsets": "group", "odradek.group.id": "g"}, 8),
        ({"startingOffsets": "earliest"}, 3),
        ({"startingOffsets": '{"t":{"0":-2}}'}, 3),
        ({"startingOffsets": '{"t":{"0":7}}'}, 7),
    ],
)
def test_batch_0_is_replayed_from_the_same_start_after_the_cluster_changed(starting, first):
    cluster = MadeUpCluster({A: 3}, {A: 10}, {A: [(5, 6)]}, group={A: 8})
    stream = planner(cluster, **starting)
    end = stream.latest_offset(stream.initial_offset(), ALL)
    assert from_json(end) == {A: 10}
    assert stream.latest_offset(end, ALL) == end
    restarted = planner(MadeUpCluster({A: 9}, {A: 25}, {A: [(5, 9)]}, group={A: 20}), **starting)
    assert restarted.ranges(restarted.initial_offset(), end) == ([Range("t", 0, first, 10)] if first < 10 else [])
    following = restarted.latest_offset(end, ALL)
    assert following == {"t": {"0": 25}}
    assert restarted.ranges(end, following) == [Range("t", 0, 10, 25)]


@pytest.mark.parametrize(
    ("starting", "first"),
    [
        ({}, 10),
        ({"startingOffsets": '{"t":{"0":-1}}'}, 10),
        ({"startingTimestamp": "5"}, 6),
        ({"startingTimestamp": "6", "startingOffsetsByTimestampStrategy": "latest"}, 10),
        ({"startingOffsetsByTimestamp": '{"t":{"0":5}}'}, 6),
        ({"startingOffsets": "earliest"}, 0),
        ({"startingOffsets": '{"t":{"0":7}}'}, 7),
    ],
)
def test_batch_0_of_the_connector_or_an_earlier_release_starts_as_the_options_say(starting, first):
    stream = planner(MadeUpCluster({}, {A: 25, B: 4}, {A: [(5, 6)]}), **starting)
    assert stream.ranges(INITIAL, {"t": {"0": 10}}) == ([Range("t", 0, first, 10)] if first < 10 else [])


@pytest.mark.parametrize("starting", [{"startingOffsets": "earliest"}, {"startingTimestamp": "5"}])
def test_an_unrecorded_start_that_may_have_been_deleted_is_data_loss(starting):
    cluster = MadeUpCluster({A: 6}, {A: 10}, {A: [(5, 6)]})
    with pytest.raises(DataLossError, match=r"no records before offset 6.*sources/0/0"):
        planner(cluster, **starting).ranges(INITIAL, {"t": {"0": 10}})
    assert planner(cluster, failOnDataLoss="false", **starting).ranges(INITIAL, {"t": {"0": 10}}) == [
        Range("t", 0, 6, 10)
    ]


def test_the_first_topic_of_a_pattern_is_read_from_its_start():
    cluster = MadeUpCluster()
    stream = planner(cluster, subscribePattern="t.*")
    first = stream.latest_offset(INITIAL, ALL)
    cluster.ends[A] = 10
    for start in (first, {}):  # the second is what earlier releases stored
        assert stream.ranges(start, stream.latest_offset(start, ALL)) == [Range("t", 0, 0, 10)]


def test_available_now_ends_on_a_topic_that_grows_all_the_time():
    class Busy(MadeUpCluster):
        def offsets(self, wanted):
            self.ends[A] += 1
            return super().offsets(wanted)

    stream = planner(Busy({}, {A: 0}))
    stream.prepare_available_now()
    first = stream.latest_offset(INITIAL, ALL)
    assert stream.latest_offset(first, ALL) == first


def test_a_recreated_topic_is_data_loss_and_then_read_from_its_start():
    cluster = MadeUpCluster({}, {A: 30}, ids={"t": OLD_ID})
    start = planner(cluster).latest_offset(INITIAL, ALL)
    cluster.ends[A], cluster.ids["t"] = 80, NEW_ID
    with pytest.raises(DataLossError, match="t was deleted and created again"):
        planner(cluster).latest_offset(start, ALL)
    tolerant = planner(cluster, failOnDataLoss="false", maxOffsetsPerTrigger="20")
    end = tolerant.latest_offset(start, ReadMaxRows(20))
    assert tolerant.ranges(start, end) == [Range("t", 0, 0, 20)]
    assert Position.parse(end).topic_ids == {"t": NEW_ID}
    assert planner(cluster, **{"odradek.track.topic.ids": "false"}).latest_offset(start, ALL) == {"t": {"0": 80}}


@pytest.mark.parametrize("now", [MadeUpCluster(), MadeUpCluster({}, {A: 80}, ids={"t": NEW_ID})])
@pytest.mark.parametrize("start", [INITIAL, {}, {"t": {"0": 5}}])
def test_a_topic_deleted_under_an_uncommitted_batch_is_data_loss(now, start):
    end = Position({A: 10}, {"t": OLD_ID}).to_json()
    with pytest.raises(DataLossError, match="t-0 was deleted before it was read to offset 10"):
        planner(now).ranges(start, end)
    assert planner(now, failOnDataLoss="false").ranges(start, end) == []


def test_a_topic_deleted_between_two_requests_is_left_out():
    class Deleting(MadeUpCluster):
        def partitions(self, options, *, tolerate_missing=False):
            return [A, ("tx", 0)]

    stream = planner(Deleting({}, {A: 9}), subscribePattern="t.*")
    assert stream.latest_offset(to_json({A: 5}), ALL) == to_json({A: 9})


def test_a_position_is_the_connector_s_json_with_keys_that_have_no_partitions():
    position = Position({A: 5, ("u", 3): 1}, {"t": OLD_ID}, {A: 2})
    stored = position.to_json()
    assert stored == {
        "t": {"0": 5},
        "u": {"3": 1},
        "odradek/ids=t:YWFhYWFhYWFhYWFhYWFhYQ": {},
        "odradek/start=t:0:2": {},
    }
    assert (Position.parse(stored), Position.parse(stored).query_start) == (position, {A: 2})
    assert Position.parse(Position({}, {}, {}).to_json()).query_start == {}


def test_nothing_new_is_no_batch() -> None:
    stream = planner(MadeUpCluster({}, {A: 10}))
    start = to_json({A: 10})
    assert stream.latest_offset(start, ALL) == start


def test_a_stream_that_wakes_works_off_its_backlog_and_then_sleeps():
    cluster, clock, start = MadeUpCluster({}, {A: 25}), PassingClock(), to_json({A: 0})
    stream = planner(cluster, clock, maxOffsetsPerTrigger="10", **{"odradek.wake.interval.ms": "60000"})
    began, batches = clock.monotonic_ms(), []
    while (now := clock.monotonic_ms() - began) < 150_000:
        if (end := stream.latest_offset(start, None)) != start:
            batches.append((now, from_json(end)[A]))
        start, cluster.ends[A] = end, 25 if now < 1000 else 40
    assert batches == [(0, 10), (0, 20), (0, 25), (60_000, 35), (60_000, 40)]
    assert cluster.asked < 10


def test_a_limit_is_kept_until_all_is_read() -> None:
    stream = planner(MadeUpCluster({}, {A: 300, B: 100}), maxOffsetsPerTrigger="40")
    position = to_json({A: 0, B: 0})
    batches = 0
    while (following := stream.latest_offset(position, ReadMaxRows(40))) != position:
        before, after = from_json(position), from_json(following)
        assert sum(after.values()) - sum(before.values()) <= 41
        position = following
        batches += 1
    assert position == to_json({A: 300, B: 100})
    assert 10 <= batches <= 12


def test_too_little_waits_until_the_delay_is_over_but_not_for_the_first_batch() -> None:
    clock = PassingClock()
    cluster = MadeUpCluster({}, {A: 10})
    stream = planner(cluster, clock, minOffsetsPerTrigger="10", maxTriggerDelay="1m")
    start = to_json({A: 10})
    assert stream.latest_offset(to_json({A: 8}), ReadMinRows(10)) == start
    cluster.ends[A] = 15
    assert stream.latest_offset(start, ReadMinRows(10)) == start
    clock.advance(60_000)
    assert stream.latest_offset(start, ReadMinRows(10)) == to_json({A: 15})
    assert stream.latest_offset(start, ReadMinRows(10)) == start
    cluster.ends[A] = 20
    assert stream.latest_offset(start, ReadMinRows(10)) == to_json({A: 20})


def test_available_now_ends_where_it_began_to_look_and_never_waits() -> None:
    cluster = MadeUpCluster({}, {A: 15})
    stream = planner(cluster, minOffsetsPerTrigger="10")
    stream.prepare_available_now()
    cluster.ends[A] = 17  # while an uncommitted batch is replayed
    assert stream.latest_offset(to_json({A: 10}), ReadMinRows(10)) == to_json({A: 17})
    cluster.ends[A] = 99
    assert stream.latest_offset(to_json({A: 17}), ReadMinRows(10)) == to_json({A: 17})


def test_a_new_partition_is_read_from_its_first_offset() -> None:
    cluster = MadeUpCluster({}, {A: 5})
    stream = planner(cluster, startingOffsets="latest")
    start = stream.latest_offset(INITIAL, ALL)
    cluster.ends[B] = 7
    end = stream.latest_offset(start, ALL)
    assert stream.ranges(start, end) == [Range("t", 1, 0, 7)]


def test_a_new_partition_whose_first_records_are_gone_is_data_loss() -> None:
    cluster = MadeUpCluster({B: 3}, {A: 5, B: 7})
    with pytest.raises(DataLossError, match="t-1"):
        planner(cluster).ranges(to_json({A: 5}), to_json({A: 5, B: 7}))
    tolerant = planner(cluster, failOnDataLoss="false")
    assert tolerant.ranges(to_json({A: 5}), to_json({A: 5, B: 7})) == [Range("t", 1, 3, 7)]


def test_a_partition_that_went_is_data_loss() -> None:
    start = to_json({A: 5, B: 5})
    with pytest.raises(DataLossError, match="t-1 is gone"):
        planner(MadeUpCluster({}, {A: 9})).latest_offset(start, ALL)
    tolerant = planner(MadeUpCluster({}, {A: 9}), failOnDataLoss="false")
    assert tolerant.latest_offset(start, ALL) == to_json({A: 9})


def test_an_end_that_went_back_is_asked_for_again_and_then_data_loss() -> None:
    cluster = MadeUpCluster({}, {A: 3})
    with pytest.raises(DataLossError, match="ended at 5 and now ends at 3"):
        planner(cluster).latest_offset(to_json({A: 5}), ALL)
    assert cluster.asked > 4
    tolerant = planner(cluster, failOnDataLoss="false")
    end = tolerant.latest_offset(to_json({A: 5}), ALL)
    assert end == to_json({A: 3})
    assert tolerant.ranges(to_json({A: 5}), end) == []


def test_a_topic_that_a_broker_does_not_know_for_a_moment_is_not_gone() -> None:
    class Starting(MadeUpCluster):
        def partitions(self, options: ReadOptions, *, tolerate_missing: bool = False) -> list[Partition]:
            self.looked = getattr(self, "looked", 0) + 1
            return [] if self.looked < 10 else super().partitions(options, tolerate_missing=tolerate_missing)

    assert planner(Starting({}, {A: 9})).latest_offset(to_json({A: 5}), ALL) == to_json({A: 9})
    with pytest.raises(DataLossError, match="t-0 is gone"):
        planner(MadeUpCluster()).latest_offset(to_json({A: 5}), ALL)


def test_the_last_known_ends_are_kept_for_the_lag() -> None:
    stream = planner(MadeUpCluster({}, {A: 30}), maxOffsetsPerTrigger="10")
    stream.latest_offset(to_json({A: 0}), ReadMaxRows(10))
    assert stream.last_known == {A: 30}


def test_a_start_at_a_group_is_where_it_stands_and_what_has_no_offset_begins_as_told() -> None:
    cluster = MadeUpCluster({A: 3, B: 3}, {A: 10, B: 10}, group={A: 7})
    given: dict[str, Any] = {"startingOffsets": "group", "odradek.group.id": "g"}
    assert Position.parse(planner(cluster, **given).latest_offset(INITIAL, ALL)).query_start == {A: 7, B: 3}
    latest = planner(cluster, **{**given, "odradek.group.reset": "latest"})
    assert Position.parse(latest.latest_offset(INITIAL, ALL)).query_start == {A: 7, B: 10}
    with pytest.raises(OptionError, match=r"no committed offset for t-1; set odradek\.group\.reset"):
        planner(cluster, **{**given, "odradek.group.reset": "none"}).latest_offset(INITIAL, ALL)


def test_a_recreated_topic_behind_the_group_is_data_loss() -> None:
    cluster = MadeUpCluster({}, {A: 4}, group={A: 9})
    given: dict[str, Any] = {"startingOffsets": "group", "odradek.group.id": "g"}
    with pytest.raises(DataLossError, match="ended at 9 and now ends at 4"):
        planner(cluster, **given).latest_offset(INITIAL, ALL)


def test_the_lag_of_limited_batches_before_admission_control():
    """Spark then passes no limit, and reports each batch's end as the latest offset."""
    stream = planner(
        MadeUpCluster({A: 0, B: 0}, {A: 400, B: 0}), startingOffsets="earliest", maxOffsetsPerTrigger="100"
    )
    ends = [stream.initial_offset()]
    for _ in range(5):
        ends.append(stream.latest_offset(ends[-1], None))
    assert [lag_of(end, end).max_offsets_behind for end in ends[1:5]] == [300, 200, 100, 0]
    assert ends[4] == ends[5] == to_json({A: 400, B: 0})
    assert stream.ranges(ends[1], ends[2]) == [Range("t", 0, 100, 200)]


def test_the_lag_of_available_now_includes_later_records():
    cluster = MadeUpCluster({A: 0}, {A: 200})
    stream = planner(cluster, startingOffsets="earliest", maxOffsetsPerTrigger="100")
    stream.prepare_available_now()
    first = stream.latest_offset(stream.initial_offset(), ReadMaxRows(100))
    cluster.ends[A] = 250
    assert stream.latest_offset(first, ReadMaxRows(100)) == to_json({A: 200})
    assert stream.last_known == {A: 250}


def test_a_checkpoint_inside_an_open_transaction_waits_while_other_partitions_go_on(caplog):
    cluster = MadeUpCluster(ends={A: 20, B: 9}, open_at={A: 5})
    stream = planner(cluster)
    end = stream.latest_offset(to_json({A: 12, B: 3}), ALL)
    assert from_json(end) == stream.last_known == {A: 12, B: 9}
    assert "open transaction in t-0 at offset 5" in caplog.text
    cluster.open_at.clear()
    assert stream.ranges(end, stream.latest_offset(end, ALL)) == [Range("t", 0, 12, 20)]


def test_an_open_transaction_does_not_hide_a_real_loss():
    with pytest.raises(DataLossError, match="ended at 12 and now ends at 8"):
        planner(MadeUpCluster(ends={A: 8}, open_at={A: 5})).latest_offset(to_json({A: 12}), ALL)


def test_a_running_stream_warns_once_of_a_transaction_that_lasts_and_never_of_short_ones(caplog):
    cluster, clock = MadeUpCluster(ends={A: 100}), PassingClock()
    stream, end = planner(cluster, clock), to_json({A: 0})
    end = stream.latest_offset(end, ALL)
    for second in range(1, 60):
        clock.advance(1000)
        cluster.open_at[A], cluster.ends[A] = 100 + min(second, 30), 200 + second
        end = stream.latest_offset(end, ALL)
        assert second > 30 or not caplog.messages
    (warning,) = caplog.messages
    assert "t-0 at offset 130" in warning


@pytest.mark.parametrize(
    ("options", "is_left"),
    [
        ({"subscribePattern": "[tu]"}, True),
        ({"subscribePattern": "[tu]", "maxOffsetsPerTrigger": "2"}, False),
        ({"subscribePattern": "[tu]", "odradek.fail.on.deleted.topics": "true"}, False),
        ({"subscribe": "t,u"}, False),
    ],
)
def test_a_query_may_leave_a_deleted_topic_of_its_pattern_unless_it_knows_of_unread_records(options, is_left, caplog):
    other = ("u", 0)
    cluster = MadeUpCluster({}, {A: 5, other: 5}, ids={"t": OLD_ID, "u": NEW_ID})
    stream = planner(cluster, **{"odradek.fail.on.deleted.topics": "false", "startingOffsets": "earliest", **options})
    start = stream.latest_offset(INITIAL, ReadMaxRows(2))
    cluster.ends = {A: 9}
    if not is_left:
        with pytest.raises(DataLossError, match="u-0 is gone"):
            stream.latest_offset(start, ALL)
        return
    end = stream.latest_offset(start, ALL)
    assert stream.ranges(start, end) == [Range("t", 0, 5, 9)]
    assert caplog.messages == ["topic u was deleted, with any records that it got after the last batch"]
    cluster.ends[other], cluster.ids["u"] = 7, b"c" * 16
    with pytest.raises(DataLossError, match="topic u was deleted and created again"):
        stream.latest_offset(end, ALL)
