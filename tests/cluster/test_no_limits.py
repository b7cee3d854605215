"""Settings that say "never" or "no limit", where they meet compaction, logins and tiered storage."""

from __future__ import annotations

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

from odradek import Cluster
from tests.support.extremes import LONG, SMALL, broker_extremes, errors_in, use
from tests.support.polling import eventually

LARGEST_DOUBLE = "1.7976931348623157E308"


def compacted(cluster, **configs):
    cluster.create_topic("prices", config={"cleanup.policy": "compact", **configs})
    cluster.produce("prices", "0.50", None, key="pear")
    cluster.produce("prices", "0.30", "0.40", key="apple")
    cluster.compact("prices")
    return values(cluster)


def values(cluster):
    return [record.value for record in cluster.consume("prices")]


def test_tombstones_that_never_expire():
    with Cluster() as cluster:
        assert compacted(cluster, **{"delete.retention.ms": LONG}) == [None, b"0.40"]
        cluster.produce("prices", "0.45", key="apple")
        cluster.compact("prices")
        assert values(cluster) == [None, b"0.45"]
        assert errors_in(cluster.logs(0)) == []


@pytest.mark.parametrize(
    "setting",
    [
        "log.cleaner.io.max.bytes.per.second=0",
        "log.cleaner.io.max.bytes.per.second=-1",
        f"log.cleaner.io.buffer.load.factor={LARGEST_DOUBLE}",
    ],
)
def test_the_cleaner_works(setting):
    with Cluster(config=dict([setting.split("=")])) as cluster:
        assert compacted(cluster) == [None, b"0.40"]
        assert errors_in(cluster.logs(0)) == []


def test_followers_fetch_without_a_number_of_fetchers():
    with Cluster(2, SMALL | {"num.replica.fetchers": 0}) as cluster:
        use(cluster.client_config, 2)
        assert errors_in(cluster.logs(0) + cluster.logs(1)) == []


@pytest.mark.parametrize("value", ["-1", "0", "largest"])
def test_with_logins_and_tiered_storage(value):
    settings = SMALL | broker_extremes(value) | {"remote.log.manager.task.interval.ms": 50}
    with Cluster(2, settings, security="SASL_SSL", tiered_storage=True) as cluster:
        use(cluster.client_config, 2)
        tiered = {"remote.storage.enable": True, "segment.bytes": 1000, "local.retention.bytes": 1}
        cluster.create_topic("tiered", config=tiered | {"local.retention.ms": -2})
        for _ in range(3):
            cluster.produce("tiered", "x" * 800)
        eventually(lambda: not list(cluster.directory.glob(f"broker-*/data/tiered-0/{0:020}.log")), "local retention")
        assert len(cluster.consume("tiered")) == 3
        assert errors_in(cluster.logs(0) + cluster.logs(1)) == []


@pytest.mark.parametrize("key", ["log.flush.interval.ms", "log.flush.scheduler.interval.ms"])
def test_a_negative_flush_interval_is_never(key):
    with Cluster(config={key: -1}) as cluster:
        cluster.create_topic("orders")
        admin = AdminClient(cluster.client_config)
        (described,) = admin.describe_configs([ConfigResource("topic", "orders")]).values()
        assert described.result(30)["flush.ms"].value == LONG
