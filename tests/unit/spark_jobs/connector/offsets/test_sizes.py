"""`maxBytesPerTrigger` keeps batches near their limit, whatever the sizes of the records."""

import random

import pytest

pytest.importorskip("pyspark.sql.streaming.datasource")

from odradek.spark_jobs.connector.offsets.planning import to_json
from odradek.spark_jobs.options.checks import OptionError
from tests.unit.spark_jobs.connector.reading.test_stream_planner import ALL, A, B, planner
from tests.unit.spark_jobs.made_up import MadeUpCluster, read_options

MB = 1_000_000
LIMIT = 64 * MB


def batches(cluster, limit=LIMIT, **options):
    """The ranges of all batches up to the cluster's ends."""
    stream, found = planner(cluster, maxBytesPerTrigger=str(limit), **options), []
    start = to_json(dict.fromkeys(cluster.ends, 0))
    while (end := stream.latest_offset(start, None)) != start:
        found.append(stream.ranges(start, end))
        start = end
    assert sum(each.size for batch in found for each in batch) == sum(cluster.ends.values())
    return found


def log_of(*runs):
    return [size for count, size in runs for _ in range(count)]


LOGS = {
    "even": [log_of((2400, MB // 4))],
    "large after small": [log_of((300_000, 50), (600, MB))],
    "small after large": [log_of((600, MB), (300_000, 50))],
    "large among small": [log_of((1000, 50), (600, MB), (1000, 50))] * 3,
    "a large and a small partition": [log_of((600, MB)), log_of((300_000, 50))],
    "more partitions than records fit": [log_of((4, MB))] * 200,
    "random": [random.Random(seed).choices(range(MB // 2), k=600) for seed in range(4)],
}


LEAST_SHARE = {"odradek.min.bytes.per.partition": str(4 * MB)}
MARKER = 0
TRANSACTIONS = {
    "a record in each": [[MARKER, MB] * 1000 + [MARKER]],
    "three records in each": [[MARKER, MB, MB, MB] * 400 + [MARKER]] * 2,
    "several producers": [([MARKER] * 5 + [MB] * 5) * 200 + [MARKER] * 5],
    "large after small": [[50, MARKER] * 100 + [MB, MARKER] * 1000],
    "small after large": [[MARKER, MB] * 300 + [MARKER, 50] * 100_000 + [MARKER]],
    "small": [[MARKER, 50] * 100_000 + [MARKER] * 20] * 3,
}


def cluster_of(logs):
    ends = {("t", number): len(log) for number, log in enumerate(logs)}
    return MadeUpCluster({}, ends, size_at=lambda partition, offset: logs[partition[1]][offset])


def sizes_of(logs, found):
    return [sum(sum(logs[each.partition][each.start : each.end]) for each in batch) for batch in found]


@pytest.mark.parametrize("options", [{}, LEAST_SHARE], ids=["in step", "in turns"])
@pytest.mark.parametrize("logs", LOGS.values(), ids=LOGS)
def test_batches_are_near_the_limit(logs, options):
    cluster = cluster_of(logs)
    sizes = sizes_of(logs, batches(cluster, **options))
    assert max(sizes) <= 1.25 * LIMIT
    assert len(sizes) <= 2 + 1.5 * sum(sizes) / LIMIT
    assert cluster.sampled <= len(sizes) * (40 + 2 * len(logs))


@pytest.mark.parametrize("logs", TRANSACTIONS.values(), ids=TRANSACTIONS)
def test_a_marker_says_nothing_about_the_records_around_it(logs):
    sizes = sizes_of(logs, batches(cluster_of(logs)))
    assert max(sizes) <= 1.25 * LIMIT
    assert len(sizes) <= 2 + 2.5 * sum(sizes) / LIMIT


def test_many_partitions_take_turns_with_a_least_share():
    found = batches(cluster_of([[1000] * 12_000] * 160), **LEAST_SHARE)
    assert {each.size for batch in found for each in batch} == {4000}
    assert [each.partition for batch in found for each in batch] == list(range(160)) * 3


def test_without_a_least_share_all_partitions_advance_in_step():
    """A watermark would otherwise drop the records of those that wait."""
    found = batches(cluster_of([[1000] * 1200] * 160))
    assert [{each.partition for each in batch} for batch in found] == [set(range(160))] * 3


def test_a_least_share_above_the_limit_is_the_limit():
    found = batches(MadeUpCluster({}, {A: 20, B: 20}), limit=1000, **LEAST_SHARE)
    assert [[(each.partition, each.size) for each in batch] for batch in found] == [[(0, 10)], [(1, 10)]] * 2


def test_partitions_that_catch_up_and_grow_again_starve_no_backlog():
    backlog = ("t", 2)
    cluster = MadeUpCluster({}, {A: 0, B: 0, backlog: 100})
    stream, start = planner(cluster, maxBytesPerTrigger="100"), to_json(dict.fromkeys(cluster.ends, 0))
    served = []
    for growing in (A, B) * 6:
        cluster.ends[growing] += 1
        end = stream.latest_offset(start, None)
        served += [each.partition for each in stream.ranges(start, end)]
        start = end
    assert all(2 in served[at : at + 3] for at in range(10)), served


def test_a_record_above_the_limit_is_a_batch_and_the_partitions_take_turns():
    found = batches(MadeUpCluster({}, {A: 2, B: 2}), limit=1)
    assert [[(each.partition, each.size) for each in batch] for batch in found] == [[(0, 1)], [(1, 1)]] * 2


@pytest.mark.parametrize(("offsets", "size"), [(5, 5), (50, 10)])
def test_the_lower_of_two_limits_applies(offsets, size):
    found = batches(MadeUpCluster({}, {A: 100}), limit=1000, maxOffsetsPerTrigger=str(offsets))
    assert {each.size for (each,) in found} == {size}


def test_a_partition_without_samples_advances_as_if_its_records_were_large():
    cluster = MadeUpCluster({}, {A: 100})
    cluster.samples = lambda starts: {}
    assert [each.size for (each,) in batches(cluster, limit=64 * 2**20)] == [64, 36]


def test_an_idle_stream_and_a_single_batch_take_no_samples():
    cluster = MadeUpCluster({}, {A: 100})
    stream = planner(cluster, maxBytesPerTrigger="1")
    assert stream.latest_offset(to_json({A: 0}), ALL) == stream.latest_offset(to_json({A: 100}), None)
    assert cluster.sampled == 0


@pytest.mark.parametrize(
    ("text", "size"), [("1000", 1000), ("7b", 7), (" 512K", 2**19), ("64mb", 2**26), ("1g", 2**30)]
)
def test_sizes_are_written_as_in_spark(text, size):
    assert read_options(streaming=True, maxBytesPerTrigger=text).max_bytes_per_trigger == size


@pytest.mark.parametrize("text", ["0", "-1", "1.5g", "", "m", "1x"])
def test_other_sizes_are_refused(text):
    with pytest.raises(OptionError, match="expected a positive size"):
        read_options(streaming=True, maxBytesPerTrigger=text)
