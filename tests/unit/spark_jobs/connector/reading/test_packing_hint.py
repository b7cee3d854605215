"""A stream whose batches stay small names the option that packs them."""

import pytest

from tests.unit.spark_jobs.connector.reading.test_stream_planner import A, planner
from tests.unit.spark_jobs.made_up import MadeUpCluster


@pytest.mark.parametrize(
    ("sizes", "options", "hints"),
    [
        ([100] * 10 + [20_000] + [100] * 30, {}, 1),
        (([100] * 9 + [20_000]) * 3, {}, 0),
        ([0] * 30, {}, 0),
        ([100] * 30, {"odradek.records.per.task": "10"}, 0),
        ([100] * 30, {"minPartitions": "8"}, 0),
    ],
)
def test_the_hint_is_logged_at_most_once(caplog, sizes, options, hints):
    stream, offset = planner(MadeUpCluster({A: 0}, {A: sum(sizes)}), **options), 0
    for size in sizes:
        for _ in range(2):
            stream.ranges({"t": {"0": offset}}, {"t": {"0": offset + size}})
        offset += size
    assert caplog.text.count("odradek.records.per.task") == hints
