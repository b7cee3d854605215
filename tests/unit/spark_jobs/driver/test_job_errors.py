"""How the jobs report errors of their query."""

import click
import pytest
from pyspark.errors import PySparkException

from odradek.spark_jobs.connector.cluster import SubscriptionError
from odradek.spark_jobs.driver.batches import reported_errors, say_counts


def test_a_topic_that_the_driver_cannot_read_is_named():
    with pytest.raises(click.ClickException) as raised, reported_errors():
        raise SubscriptionError("orders: TOPIC_AUTHORIZATION_FAILED")
    assert raised.value.message == "cannot read the topics: orders: TOPIC_AUTHORIZATION_FAILED"


def test_a_loss_in_a_stream_is_told_without_its_traceback_and_plan():
    text = (
        "[STREAM_FAILED] Traceback:\n  raise DataLossError(what)\nodradek.DataLossError: t-0 is gone\n SQLSTATE: 38000"
    )
    with pytest.raises(click.ClickException) as raised, reported_errors():
        raise PySparkException(text)
    assert raised.value.message == "t-0 is gone"


def test_the_line_of_a_batch(capsys):
    say_counts(3, {"records": 0, "dead_letters": 1})
    assert capsys.readouterr().err == "batch 3: 0 records, 1 dead letter\n"


def test_a_lack_of_memory_is_named_although_the_cleanup_fails_too():
    def job():
        try:
            raise PySparkException("Job aborted: java.lang.OutOfMemoryError: Java heap space")
        finally:
            raise ConnectionRefusedError(111, "Connection refused")

    with pytest.raises(click.ClickException, match=r"run out of memory.*spark.driver.memory"), reported_errors():
        job()
