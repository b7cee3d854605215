"""-1, 0 and the largest value of a time or size: a broker serves with them, and logs no error."""

from __future__ import annotations

import pytest

from odradek.broker.config.honoured import NOT_HONOURED
from odradek.broker.config.keys.broker import BROKER_KEYS
from odradek.broker.config.keys.definition import UpdateMode
from odradek.broker.config.keys.topic import TOPIC_KEYS
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.configs import BROKER, TOPIC
from tests.support.extremes import LONG, SMALL, broker_extremes, errors_in, extremes, use

pytestmark = pytest.mark.parametrize("kind", ["odradek", "kafka"])

VALUES = ["-1", "0", "largest"]
BUSY = {
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "20",
    "log.flush.scheduler.interval.ms": "20",
    "log.cleaner.backoff.ms": "20",
}
"""Background tasks run several times during a test."""


@pytest.fixture
def start(kind, tmp_path, zookeeper):
    return lambda settings: running_cluster([kind] * 2, tmp_path, f"{zookeeper}/{tmp_path.name}", SMALL | settings)


def serve(cluster, topic_configs=None):
    topic = use({"bootstrap.servers": cluster.bootstrap}, 2, topic_configs)
    for broker in cluster.brokers:
        if broker.kind == "odradek":
            assert errors_in(broker.log_file.read_text()) == []
    return topic


def retention_of(cluster, topic):
    resource = DescribeConfigsResource(resource_type=TOPIC, resource_name=topic, configuration_keys=["retention.ms"])
    (result,) = wire.call(cluster.brokers[0], DescribeConfigsRequest(resources=[resource]), 4).results
    return result.configs[0].value


@pytest.mark.parametrize("setting", ["log.retention.hours=-1", "log.retention.minutes=-1", "log.retention.ms=-2"])
def test_a_negative_retention_time_is_no_limit(start, setting):
    with start(BUSY | dict([setting.split("=")])) as cluster:
        assert retention_of(cluster, serve(cluster)) == "-1"


def test_a_cleaner_that_never_looks_again(start):
    with start({"log.cleaner.backoff.ms": LONG}) as cluster:
        serve(cluster)


@pytest.mark.parametrize("value", VALUES)
def test_in_the_properties_file(start, kind, value):
    with start(broker_extremes(value, kind)) as cluster:
        serve(cluster)


@pytest.mark.parametrize("value", VALUES)
def test_as_dynamic_changes(start, kind, value):
    keys = {name: key for name, key in BROKER_KEYS.items() if name not in NOT_HONOURED}
    rates = extremes({name: key for name, key in keys.items() if key.mode is UpdateMode.DYNAMIC_ONLY}, value)
    changes = {
        name: text
        for name, text in broker_extremes(value, kind).items()
        if keys[name].mode is UpdateMode.CLUSTER_WIDE and not name.startswith(("producer.id.", "log.local."))
    }
    with start(BUSY) as cluster:
        cluster.alter_configs(BROKER, "", changes | rates)
        serve(cluster, {f"{role}.replication.throttled.replicas": "*" for role in ("leader", "follower")})


@pytest.mark.parametrize("value", VALUES)
def test_as_configs_of_a_topic(start, value):
    refusing_or_deleting = r"max\.message\.bytes | message\.timestamp\..* | retention\..*"
    configs = extremes(TOPIC_KEYS, value, refusing_or_deleting if value == "0" else "")
    with start(BUSY) as cluster:
        serve(cluster, configs | {"cleanup.policy": "compact,delete"})
