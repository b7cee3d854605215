"""The console's schema registry keys are checked when the broker starts."""

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.console.schemas.config import CA, PASSWORD, URL, configured_worker


def worker_of(settings):
    return configured_worker(KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "broker.id": "1", **settings}))


def test_there_is_no_worker_without_a_url_and_no_process_before_the_first_record():
    assert worker_of({}) is None
    assert worker_of({URL: "https://a.invalid:8081/registry, http://[::1]"}).pid is None


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({URL: "registry.invalid:8081"}, "must be http://HOST"),
        ({URL: "http://a.invalid,/etc"}, "must be http://HOST"),
        ({URL: "http://a.invalid:port"}, "must be http://HOST"),
        ({URL: "http://me:hunter2@a.invalid"}, "must not contain credentials"),
        ({URL: "http://a.invalid", PASSWORD: "hunter2"}, "requires odradek.console.schema.registry.user"),
        ({URL: "https://a.invalid", CA: "absent.pem"}, "ca.location: .*No such file"),
    ],
)
def test_bad_settings_are_refused_without_showing_the_password(settings, message):
    with pytest.raises(ConfigError, match=message) as refusal:
        worker_of(settings)
    assert "hunter2" not in str(refusal.value)
