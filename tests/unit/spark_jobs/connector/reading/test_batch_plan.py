"""What a batch query reads."""

from __future__ import annotations

from typing import Any

import pytest

pytest.importorskip("pyspark.sql.datasource")

from odradek.spark_jobs.connector.cluster import DataLossError
from odradek.spark_jobs.connector.offsets.planning import Range, open_ended, split
from odradek.spark_jobs.connector.reading.batch import BatchTask, plan_batch, ranges_of_task
from odradek.spark_jobs.options.checks import OptionError
from tests.unit.spark_jobs.made_up import MadeUpCluster, read_options

CLUSTER = MadeUpCluster({("t", 0): 2}, {("t", 0): 10, ("t", 1): 5}, {("t", 0): [(100, 4)], ("t", 1): [(100, 0)]})


def plan(**options: Any) -> list[Range]:
    return plan_batch(CLUSTER, read_options(**options))


def test_all_that_is_there() -> None:
    assert plan() == [Range("t", 0, 2, 10), Range("t", 1, 0, 5)]


@pytest.mark.parametrize("loss", ["true", "false"])
@pytest.mark.parametrize(
    "options",
    [
        {"startingOffsets": '{"t":{"0":11,"1":0}}'},
        {"startingOffsets": '{"t":{"0":6,"1":0}}', "endingOffsets": '{"t":{"0":5,"1":5}}'},
        {"startingTimestamp": "100", "endingOffsets": '{"t":{"0":3,"1":5}}'},
    ],
)
def test_a_start_beyond_the_end_is_an_error(options: dict[str, str], loss: str) -> None:
    with pytest.raises(OptionError, match="t-0 is after its ending offset"):
        plan(failOnDataLoss=loss, **options)


def test_a_start_at_the_end_reads_nothing() -> None:
    assert [r.size for r in plan(startingOffsets='{"t":{"0":10,"1":5}}')] == [0, 0]


def test_an_end_beyond_the_end_is_data_loss() -> None:
    options = {"endingOffsets": '{"t":{"0":12,"1":5}}'}
    with pytest.raises(DataLossError, match="t-0 ends at 10, before the requested ending offset 12"):
        plan(**options)
    assert plan(failOnDataLoss="false", **options) == plan()
    both = plan(failOnDataLoss="false", startingOffsets='{"t":{"0":11,"1":0}}', **options)
    assert [r.size for r in both] == [0, 5]


def read_later(now, **given):
    """What the tasks that were planned on CLUSTER read from another cluster."""
    options = read_options(**given)
    shares = open_ended(split(plan_batch(CLUSTER, options), options.min_partitions, None))
    tasks = [BatchTask(shares[0], frozenset((each.topic, each.partition) for each in shares))]
    tasks += map(BatchTask, shares[1:])
    ranges = [each for task in tasks for found in ranges_of_task(now, options, task) for each in found]
    return sorted((each.topic, each.partition, offset) for each in ranges for offset in range(each.start, each.end))


@pytest.mark.parametrize("tasks", ["1", "7"])
@pytest.mark.parametrize(
    "now",
    [
        CLUSTER,
        MadeUpCluster({("t", 0): 8}, {("t", 0): 30, ("t", 1): 6, ("t", 2): 4, ("tx", 0): 3}),
        MadeUpCluster({}, {("t", 0): 3}),
        MadeUpCluster(),
    ],
    ids=["unchanged", "grown", "recreated", "deleted"],
)
def test_reused_tasks_read_what_is_there_when_they_run(now, tasks):
    expected = [(*place, offset) for place, end in now.ends.items() for offset in range(now.begins.get(place, 0), end)]
    assert read_later(now, subscribePattern="t.*", minPartitions=tasks) == sorted(expected)


def test_reused_tasks_look_timestamps_up_again():
    now = MadeUpCluster({}, {("t", 0): 30, ("t", 1): 5}, {("t", 0): [(200, 12)]})
    expected = [("t", 0, offset) for offset in range(12)] + [("t", 1, offset) for offset in range(5)]
    assert read_later(now, endingTimestamp="200") == expected


def test_reused_tasks_refuse_offsets_that_lack_a_new_partition():
    now = MadeUpCluster({}, {("t", 0): 10, ("t", 1): 5, ("t", 2): 1})
    with pytest.raises(OptionError, match="missing t-2"):
        read_later(now, startingOffsets='{"t":{"0":3,"1":0}}')
