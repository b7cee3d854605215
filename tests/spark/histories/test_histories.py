"""A few generated histories. `python -m tests.spark.histories` runs any range of seeds."""

import pytest

from tests.spark.histories.generate import history
from tests.spark.histories.jobs import Jobs
from tests.spark.histories.run import play


@pytest.mark.timeout(1800)  # Spark needs minutes for each history, and longer beside other tests
@pytest.mark.parametrize("seeds", [[6], [5, 7]], ids=["delta", "iceberg"])
def test_histories_match_the_model(seeds, cluster, shared_registry, tmp_path):
    with Jobs(history(seeds[0]).table, tmp_path) as jobs:
        for seed in seeds:
            rows, letters = play(history(seed), cluster, shared_registry.url, jobs, tmp_path / str(seed))
            assert rows > 0
            assert letters > 0
