"""A few generated histories. `python -m tests.spark.histories` runs any range of seeds."""

from tests.spark.histories.generate import history
from tests.spark.histories.run import play
from tests.spark.test_table import job, kind  # noqa: F401

# ruff: noqa: F811

SEEDS = {"delta": 0, "iceberg": 7}


def test_a_history_matches_the_model(job, kind, cluster, tmp_path):
    rows, letters = play(history(SEEDS[kind]), cluster, lambda: job, tmp_path)
    assert rows > 0
    assert letters > 0
