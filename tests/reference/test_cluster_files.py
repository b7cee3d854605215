"""`odradek apply` and `export` on Apache Kafka 3.9 and 4."""

import json

import pytest

from tests.cluster.test_apply import OnEveryBroker, root, sent, site, with_mutation_rate  # noqa: F401
from tests.support.cluster_files import guarded


class TestOnKafka3(OnEveryBroker):
    KIND = "kafka"


class TestOnKafka4(OnEveryBroker):
    KIND = "kraft"


@pytest.mark.parametrize("kind", ["odradek", "kraft"])
def test_more_partitions_than_the_quota_admits_within_a_requests_time(kind, tmp_path, zookeeper):
    with guarded(kind, tmp_path / "cluster", f"{zookeeper}/mutations") as cluster:
        topics = {f"many-{number}": {"partitions": 12} for number in range(12)}
        with_mutation_rate(cluster, tmp_path, "many", 5).ensure(json.dumps({"topics": topics}))
