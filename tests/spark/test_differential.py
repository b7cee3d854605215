"""A dozen generated scenarios; `python -m tests.spark.differential` runs 300."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.spark import connector
from tests.spark.differential.comparison import SAME, compare

SEEDS = range(11, 23)


@pytest.mark.timeout(1200)
def test_generated_scenarios_give_the_connector_s_rows_and_errors(spark, cluster):
    connector.require()
    # Much of a scenario's time is waiting.
    with ThreadPoolExecutor(3) as pool:
        results = list(pool.map(lambda seed: compare(spark, cluster, seed), SEEDS))
    assert not [result.report for result in results if result.verdict is None]
    assert sum(result.verdict == SAME for result in results) >= 10
    assert sum(result.rows for result in results) > 200
