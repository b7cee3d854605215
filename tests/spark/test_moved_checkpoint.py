"""A job's query continues from a checkpoint that the job has written itself."""

import pytest

from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.batches import run_batches
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import Files
from tests.spark.topics import fill, make_topic


def test_its_first_batch_is_interrupted(spark, cluster, tmp_path):
    topic, checkpoint = make_topic(cluster, 1), Checkpoint(Files(spark, str(tmp_path)), "checkpoint")
    fill(cluster, topic, 5, 1)
    checkpoint.move_to(Position({(topic, 0): 2}))
    source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic}

    def run(write):
        return run_batches(spark, checkpoint, source, None, write, lambda: None)

    with pytest.raises(Exception, match="ZeroDivisionError"):
        run(lambda rows, _: 1 / 0)
    assert run(lambda rows, _: {"records": rows.count()})["records"] == 3
