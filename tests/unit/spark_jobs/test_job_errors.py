"""How the jobs report errors of their query."""

import click
import pytest

from odradek.spark_jobs._driver.batches import reported_errors
from odradek.spark_jobs.cluster import SubscriptionError


def test_a_topic_that_the_driver_cannot_read_is_named():
    with pytest.raises(click.ClickException) as raised, reported_errors():
        raise SubscriptionError("orders: TOPIC_AUTHORIZATION_FAILED")
    assert raised.value.message == "cannot read the topics: orders: TOPIC_AUTHORIZATION_FAILED"
