"""docker/docker-compose.tiered.yml, without a container engine. tests/tiering runs the command of its S3 server."""

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from tests.support.compose import services


@pytest.mark.parametrize("name", ["broker-0", "broker-1", "broker-2"])
def test_every_broker_accepts_the_store_and_waits_for_it(container, name):
    base, tiered = services("docker-compose.yml"), services("docker-compose.tiered.yml")
    container.mount("/var/lib/odradek/data")
    plan = container.plan(**base[name]["environment"] | tiered[name]["environment"])
    assert plan.notes == []
    assert KafkaConfig(plan.settings)["remote.log.storage.system.enable"] is True
    s3, store = tiered["s3"], "odradek.remote.store"
    assert f"-name {plan.settings[store].removeprefix('s3://')}'" in s3["healthcheck"]["test"][1]
    assert f"-s3.port={plan.settings[f'{store}.endpoint'].removeprefix('http://s3:')}" in s3["command"]
    keys = [plan.settings[f"{store}.{key}"] for key in ("access.key.id", "secret.access.key")]
    assert keys == list(s3["environment"].values())
    assert tiered[name]["depends_on"] == {"s3": {"condition": "service_healthy"}}
    assert s3["networks"] == base[name]["networks"]


def test_only_this_machine_reaches_the_store():
    assert services("docker-compose.tiered.yml")["s3"]["ports"] == ["127.0.0.1:8333:8333"]
