"""What the `kafka4` feature changes in the configuration."""

from __future__ import annotations

import pytest

from odradek.broker.config.dynamic.view import ConfigView
from odradek.broker.config.group_config import GROUP_KEYS, group_warnings, validate_group_overrides
from odradek.broker.config.honoured import warnings
from odradek.broker.config.kafka4 import MIGRATION_POLICY, PROTOCOLS, consumer_protocol_switch
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.share_settings import share_warnings
from odradek.broker.coordinators.groups.consumer.config import ConsumerGroupConfig


def config(settings=()):
    return KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "broker.id": "1", **dict(settings)})


@pytest.mark.parametrize(
    ("settings", "without", "with_feature"),
    [
        ({}, (False, "disabled"), (True, "bidirectional")),
        ({PROTOCOLS: "classic", MIGRATION_POLICY: "disabled"}, (False, "disabled"), (False, "disabled")),
        ({PROTOCOLS: "classic,consumer", MIGRATION_POLICY: "upgrade"}, (True, "upgrade"), (True, "upgrade")),
    ],
)
def test_the_feature_changes_only_what_is_not_set(settings, without, with_feature):
    features = []
    found = ConsumerGroupConfig.from_kafka_config(config(settings), lambda: bool(features))
    assert (found.is_served, found.current_migration_policy.value) == without
    features.append("kafka4")
    assert (found.is_served, found.current_migration_policy.value) == with_feature


def test_the_switch_is_the_key_if_that_is_set():
    assert "odradek features enable kafka4" in consumer_protocol_switch(config())
    assert PROTOCOLS in consumer_protocol_switch(config({PROTOCOLS: "classic"}))


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ({PROTOCOLS: "classic,consumer,streams"}, "streams groups are not supported"),
        ({PROTOCOLS: "classic,share"}, "odradek features enable kafka4"),
        ({"group.share.enable": "true"}, "odradek features enable kafka4"),
        ({"group.streams.max.size": "1"}, "streams groups are not supported"),
        ({"group.share.record.lock.duration.ms": "2000"}, "is not between group.share.min.record.lock.duration.ms"),
        ({"group.share.session.timeout.ms": "10", "group.share.min.session.timeout.ms": "1"}, "is not greater than"),
    ],
)
def test_these_start_with_a_warning(settings, text):
    (line,) = *warnings(settings), *share_warnings(config(settings))
    assert text in line


def test_share_group_configs_need_the_feature():
    overrides = {"share.assignment.interval.ms": "0", "share.isolation.level": "read_committed"}
    with pytest.raises(ConfigError, match="odradek features enable kafka4"):
        validate_group_overrides(overrides, config())
    validate_group_overrides(overrides, config(), has_kafka4=True)
    assert not list(group_warnings(overrides))


def test_new_keys_are_not_described_without_the_feature():
    view = ConfigView(config())
    names = {entry.name for entry in (*view.broker_entries(), *view.topic_entries({}))}
    assert not [name for name in names if name.startswith(("share.", "errors.")) or "assignment.interval" in name]
    assert [entry.name for entry in view.group_entries({})] == list(GROUP_KEYS)
