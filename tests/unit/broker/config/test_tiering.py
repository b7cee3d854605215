"""The settings of tiered storage, and the probe that guards the first write."""

import re
from contextlib import nullcontext

import pytest

from odradek.broker.assembly.settings import supported_features
from odradek.broker.config.dynamic.view import ConfigView
from odradek.broker.config.honoured import warnings
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.topic_config import validate_topic_overrides
from odradek.broker.server.start_failures import explain
from odradek.broker.tiering.broker_store import BrokerStore
from odradek.broker.tiering.settings import TieringSettings
from odradek.broker.tiering.shared import Tiering
from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.probe import UnsuitableStore
from odradek.timer.clock import ManualClock
from tests.support.memory_store import MemoryStore

ON = {"remote.log.storage.system.enable": "true", "odradek.remote.store": "file:///store"}
TIERED = {"remote.storage.enable": "true"}


def config(settings):
    return KafkaConfig({"broker.id": "1", "zookeeper.connect": "none", **settings})


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"cleanup.policy": "compact,delete"}, "Remote log storage is unsupported for the compacted topics"),
        ({"local.retention.ms": "-1"}, "-1 for configuration local.retention.ms: Value must not be -1 as retention.ms"),
        ({"local.retention.ms": "6", "retention.ms": "5"}, "must not be more than retention.ms property value: 5"),
        ({"local.retention.bytes": "-1", "retention.bytes": "0"}, "as retention.bytes value is set as 0."),
        ({"local.retention.bytes": "6", "retention.bytes": "5"}, "more than retention.bytes property value: 5"),
        ({"remote.log.copy.disable": "true", "local.retention.ms": "5"}, "`local.retention.ms` and `retention.ms`"),
        ({"remote.log.copy.disable": "true", "local.retention.bytes": "5"}, "the `local.retention.bytes` and"),
        ({"remote.storage.enable": "false"}, "It is invalid to disable remote storage without deleting remote data"),
        ({"local.retention.ms": "5", "retention.ms": "5", "remote.log.copy.disable": "true"}, None),
        ({"local.retention.ms": "-1", "retention.ms": "-1", "local.retention.bytes": "9"}, None),
        ({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true", "cleanup.policy": "compact"}, None),
    ],
)
def test_a_change_of_a_tiered_topic(overrides, message):
    with nullcontext() if message is None else pytest.raises(ConfigError, match=re.escape(message)):
        validate_topic_overrides(TIERED | overrides, config(ON), has_tiering=True, was_tiered=True)


@pytest.mark.parametrize(
    ("settings", "has_feature", "message"),
    [
        ({}, True, "Tiered Storage functionality is disabled in the broker"),
        (ON, False, "odradek features enable tiered-storage"),
        (ON | {"log.cleanup.policy": "compact"}, True, "compacted topics"),
    ],
)
def test_what_a_tiered_topic_needs_of_the_cluster(settings, has_feature, message):
    with pytest.raises(ConfigError, match=message):
        validate_topic_overrides(TIERED, config(settings), has_tiering=has_feature)


def test_the_switch_needs_a_store():
    with pytest.raises(ConfigError, match=r"needs odradek\.remote\.store"):
        config(ON | {"odradek.remote.store": ""})


def test_only_a_broker_with_a_store_supports_the_feature():
    assert ["tiered-storage" in supported_features(config(each)) for each in ({}, ON)] == [False, True]


def test_a_setting_without_the_switch_causes_a_warning():
    settings = {"odradek.remote.store": "file:///store", "remote.log.reader.threads": "3"}
    assert list(warnings(settings)) == [
        f"{name} has no effect without remote.log.storage.system.enable=true" for name in settings
    ]
    assert list(warnings(settings | ON)) == []


def test_no_secret_is_described_or_quoted():
    names = ["", ".endpoint", ".access.key.id", ".secret.access.key", ".session.token", ".secret.acess.key"]
    settings = {f"odradek.remote.store{name}": "s3://user:hunter2@bucket" for name in names}
    given = config(ON | settings)
    refusal = explain(ConfigError(f"{' and '.join(settings)} are wrong"), given)
    assert "hunter2" not in repr([ConfigView(given).broker_entries(), list(warnings(settings)), refusal])


def test_a_pool_without_a_size_takes_the_common_one():
    sizes = {"remote.log.manager.thread.pool.size": "3", "remote.log.manager.copier.thread.pool.size": "2"}
    settings = TieringSettings.of(config(ON | sizes))
    assert (settings.copier_threads, settings.expiration_threads) == (2, 3)


def test_dynamic_values_reach_the_parts():
    given = config(ON)
    tiering = Tiering(given, BrokerStore(MemoryStore(), "broker", ManualClock()), "cluster")
    changes = {
        "remote.fetch.max.wait.ms": "1",
        "remote.log.index.file.cache.total.size.bytes": "2",
        "remote.log.manager.copy.max.bytes.per.second": "3",
        "remote.log.manager.fetch.max.bytes.per.second": "4",
    }
    given.use_dynamic({}, changes)
    tiering.reconfigure()
    now = tiering.settings
    assert (now.fetch_max_wait_ms, tiering.remote_logs.reader.index_cache_bytes) == (1, 2)
    assert (now.copy_quota.bytes_per_second, now.fetch_quota.bytes_per_second) == (3, 4)


def test_the_index_cache_is_small_unless_its_size_is_set():
    assert TieringSettings.of(config(ON)).index_cache_bytes == 32 << 20
    given = config(ON | {"remote.log.index.file.cache.total.size.bytes": str(1 << 30)})
    assert TieringSettings.of(given).index_cache_bytes == 1 << 30


class AtOnce:
    def schedule_once(self, name, task):
        task()


class Unconditional(MemoryStore):
    def replace(self, key, data, version):
        self.put(key, data)
        return self.get(key).version


def test_a_store_without_conditional_writes_is_refused_at_the_start():
    with pytest.raises(UnsuitableStore):
        BrokerStore(Unconditional(), "broker", ManualClock()).probe_at_start(AtOnce())


@pytest.mark.parametrize("kind", [MemoryStore, Unconditional])
def test_a_store_that_was_down_at_the_start_is_probed_before_the_first_write(kind, caplog):
    store = kind()
    store.fail("delete", times=2)
    probed = BrokerStore(store, "broker", ManualClock())
    probed.probe_at_start(AtOnce())
    assert "starting without the remote store" in caplog.text
    if kind is MemoryStore:
        probed.put("data/object", b"")
    else:
        with pytest.raises(StoreError, match="needs conditional writes"):
            probed.put("data/object", b"")
    assert list(store.keys("data/")) == (["data/object"] if kind is MemoryStore else [])
