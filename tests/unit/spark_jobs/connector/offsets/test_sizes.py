"""`maxBytesPerTrigger` keeps batches near their limit, whatever the sizes of the records."""

import random
from collections import Counter
from unittest import mock

import pytest

pytest.importorskip("pyspark.sql.streaming.datasource")

from odradek.spark_jobs.connector.offsets.planning import from_json, rate_limit, to_json
from odradek.spark_jobs.options.checks import OptionError
from tests.unit.spark_jobs.connector.reading.test_stream_planner import ALL, A, B, planner
from tests.unit.spark_jobs.made_up import MadeUpCluster, read_options

MB = 1_000_000
LIMIT = 8 * MB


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


def mixed(seed, count, share, size):
    return random.Random(seed).choices([200, size], [1 - share, share], k=count)


LOGS = {
    "even": [log_of((300, MB // 4))],
    "large after small": [log_of((30_000, 50), (80, MB))],
    "small after large": [log_of((80, MB), (30_000, 50))],
    "large among small": [log_of((1000, 50), (80, MB), (1000, 50))] * 3,
    "a large and a small partition": [log_of((80, MB)), log_of((30_000, 50))],
    "random": [random.Random(seed).choices(range(MB // 2), k=80) for seed in range(4)],
    "one in a hundred is large": [mixed(seed, 10_000, 0.01, 100_000) for seed in range(6)],
    "a short run of large": [log_of((61_234, 200), (300, MB // 4), (38_766, 200))],
    "a short run near the ends": [log_of((15_000, 200), (50, MB // 4), (1666, 200))] * 6,
}


LEAST_SHARE = {"odradek.min.bytes.per.partition": str(MB // 2)}
MARKER = 0
LOGS |= {
    "a record in each transaction": [[MARKER, MB] * 100 + [MARKER]],
    "several transactional producers": [([MARKER] * 5 + [MB] * 5) * 20 + [MARKER] * 5],
    "small transactions": [[MARKER, 50] * 10_000 + [MARKER] * 20] * 3,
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
    assert max(sizes) <= LIMIT
    assert len(sizes) <= 2 + 1.5 * sum(sizes) / LIMIT
    assert cluster.sampled <= sum(map(len, logs))


def test_the_driver_fetches_only_a_part_of_very_large_batches():
    logs = [mixed(seed, 150_000, 0.01, MB) for seed in range(2)]
    cluster = cluster_of(logs)
    *full, _ = sizes_of(logs, batches(cluster, limit=512 * MB))
    assert 0.6 * 512 * MB < min(full) <= max(full) < 1.5 * 512 * MB
    assert cluster.sampled < sum(map(len, logs)) / 4


def test_one_backlog_among_many_partitions_takes_few_fetches_and_divisions():
    cluster = MadeUpCluster({}, {("t", number): 1 for number in range(300)} | {A: 100_000})
    cluster.size_at, cluster.samples = lambda partition, offset: 1000, mock.Mock(wraps=cluster.samples)
    stream = planner(cluster, maxBytesPerTrigger=str(LIMIT))
    with mock.patch("odradek.spark_jobs.connector.offsets.sizes.rate_limit", wraps=rate_limit) as divide:
        assert from_json(stream.latest_offset(to_json(dict.fromkeys(cluster.ends, 0)), None))[A] == 8000 - 299
    assert cluster.samples.call_count < 20
    assert divide.call_count < 100


def windowed_counts(found, times, delay):
    """Count by window as Spark does, which drops a record that is behind the watermark of the earlier batches."""
    counts, watermark = Counter(), 0
    for batch in found:
        read = [time for each in batch for time in times[each.partition][each.start : each.end]]
        counts.update(time // 60 for time in read if time >= watermark)
        watermark = max(watermark, max(read) - delay)
    return counts


@pytest.mark.parametrize("seed", range(8))
def test_a_watermark_drops_no_ordered_event_under_either_limit(seed):
    draw = random.Random(seed)
    count, partitions = 20_000, draw.randint(2, 8)
    times = [range(number, count, partitions) for number in range(partitions)]
    logs = [mixed(draw.random(), len(each), draw.choice([0.01, 0.05]), draw.choice([200, 20_000])) for each in times]
    whole = Counter(time // 60 for time in range(count))
    limit = sum(map(sum, logs)) // draw.randint(3, 12)
    assert windowed_counts(batches(cluster_of(logs), limit), times, delay=200) == whole
    by_offsets = batches(cluster_of(logs), 2**50, maxOffsetsPerTrigger=str(draw.randint(1000, 6000)))
    assert windowed_counts(by_offsets, times, delay=200) == whole


def test_many_partitions_take_turns_with_a_least_share():
    found = batches(cluster_of([[1000] * 1500] * 160), **LEAST_SHARE)
    assert {each.size for batch in found for each in batch} == {500}
    assert [each.partition for batch in found for each in batch] == list(range(160)) * 3


@pytest.mark.parametrize("log", [[1000] * 150, [MB] * 3], ids=["small", "more partitions than records fit"])
def test_without_a_least_share_all_partitions_advance_in_step(log):
    """A watermark would otherwise drop the records of those that wait."""
    found = batches(cluster_of([log] * 160))
    assert [{each.partition for each in batch} for batch in found] == [set(range(160))] * 3


def caught_up(partitions):
    """Return a cluster, and a function that adds so many records to each partition and plans the next batch."""
    cluster = MadeUpCluster({}, {("t", number): 0 for number in range(partitions)})
    stream, positions = planner(cluster, maxBytesPerTrigger=str(LIMIT)), [to_json(cluster.ends)]

    def grow(count, only=None):
        cluster.ends |= {each: end + count for each, end in cluster.ends.items() if only in (None, each)}
        positions.append(stream.latest_offset(positions[-1], None))
        return from_json(positions[-1])

    grow(20)
    return cluster, grow


def test_a_stream_that_has_caught_up_samples_next_to_nothing():
    cluster, grow = caught_up(50)
    cluster.sampled = 0
    for _ in range(10):
        assert grow(0) == cluster.ends
        assert grow(20) == cluster.ends
    assert cluster.sampled <= 0.02 * 10 * 50 * 20


@pytest.mark.parametrize("only", [None, B])
def test_a_stream_that_has_caught_up_notices_larger_records(only):
    cluster, grow = caught_up(4)
    cluster.size_at = lambda partition, offset: MB // 4
    assert sum(grow(300, only).values()) == 4 * 20 + 32


def test_a_least_share_above_the_limit_is_the_limit():
    found = batches(MadeUpCluster({}, {A: 20, B: 20}), limit=1000, **LEAST_SHARE)
    assert [[(each.partition, each.size) for each in batch] for batch in found] == [[(0, 10)], [(1, 10)]] * 2


def test_partitions_that_catch_up_and_grow_again_starve_no_backlog():
    backlog = ("t", 2)
    cluster = MadeUpCluster({}, {A: 0, B: 0, backlog: 100})
    stream, start = planner(cluster, maxBytesPerTrigger="100", **LEAST_SHARE), to_json(dict.fromkeys(cluster.ends, 0))
    served = []
    for growing in (A, B) * 6:
        cluster.ends[growing] += 1
        end = stream.latest_offset(start, None)
        served += [each.partition for each in stream.ranges(start, end)]
        start = end
    assert all(2 in served[at : at + 3] for at in range(10)), served


def test_a_record_above_the_limit_is_a_batch_and_the_partitions_take_turns():
    found = batches(MadeUpCluster({}, {A: 2, B: 2}), limit=1, **LEAST_SHARE)
    assert [[(each.partition, each.size) for each in batch] for batch in found] == [[(0, 1)], [(1, 1)]] * 2


@pytest.mark.parametrize(("offsets", "size"), [(5, 5), (50, 10)])
def test_the_lower_of_two_limits_applies(offsets, size):
    found = batches(MadeUpCluster({}, {A: 100}), limit=1000, maxOffsetsPerTrigger=str(offsets))
    assert {each.size for (each,) in found} == {size}


def test_a_partition_without_samples_advances_as_if_its_records_were_large():
    cluster = MadeUpCluster({}, {A: 100})
    cluster.samples = lambda starts, fetch_bytes: {}
    assert [each.size for (each,) in batches(cluster, limit=64 * 2**20)] == [64, 36]


def test_an_idle_stream_and_a_single_batch_take_no_samples():
    cluster = MadeUpCluster({}, {A: 100})
    stream = planner(cluster, maxBytesPerTrigger="1")
    assert stream.latest_offset(to_json({A: 0}), ALL) == stream.latest_offset(to_json({A: 100}), None)
    assert cluster.sampled == 0


@pytest.mark.parametrize(
    ("text", "size"), [("1000", 1000), ("7b", 7), (" 512K", 2**19), ("64mb", 2**26), ("1g", 2**30), ("64MiB", 2**26)]
)
def test_sizes_are_written_as_in_spark(text, size):
    assert read_options(streaming=True, maxBytesPerTrigger=text).max_bytes_per_trigger == size


@pytest.mark.parametrize("text", ["0", "-1", "1.5", "", "m", "1x"])
def test_other_sizes_are_refused(text):
    with pytest.raises(OptionError, match="expected a positive size"):
        read_options(streaming=True, maxBytesPerTrigger=text)
