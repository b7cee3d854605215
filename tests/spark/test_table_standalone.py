"""The table job on a standalone master with two executors, whose Pythons have only the zip of our packages."""

import pytest

from odradek.spark_jobs.workers.package import build_zip
from tests.spark.histories.changes import change_history, play_changes
from tests.spark.histories.generate import history
from tests.spark.histories.run import play
from tests.spark.standalone import SMALL_JVM, standalone
from tests.spark.table_driver import SMALL, driver, jar_environment


@pytest.mark.timeout(1200)
def test_histories_on_two_executors(cluster, shared_registry, tmp_path):
    build_zip(tmp_path / "odradek.zip")
    with standalone(tmp_path / "standalone") as spark:
        settings = {
            **SMALL,
            "spark.sql.shuffle.partitions": "2",
            "spark.executor.memory": "512m",
            "spark.executor.extraJavaOptions": SMALL_JVM,
            "spark.scheduler.minRegisteredResourcesRatio": "1",
            "spark.cores.max": "2",
            "spark.submit.pyFiles": tmp_path / "odradek.zip",
        }
        arguments = ["--master", spark.master, *(f"--conf={key}={value}" for key, value in settings.items())]
        with driver(tmp_path, {**jar_environment(), "PYSPARK_PYTHON": str(spark.python)}, arguments) as job:
            for name in ("changes", "values"):
                (tmp_path / name).mkdir()
            assert all(play_changes(change_history(18), cluster, lambda: job, tmp_path / "changes"))
            assert all(play(history(2), cluster, shared_registry.url, lambda: job, tmp_path / "values"))
        logs = [(each / "stderr").read_text() for each in spark.executors()]
        assert ["Finished task" in each for each in logs] == [True, True]
