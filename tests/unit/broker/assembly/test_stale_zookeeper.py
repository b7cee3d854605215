"""What a broker confirms in ZooKeeper before it deletes records, and how it keeps producer ids new."""

from dataclasses import replace

import pytest

from odradek.broker.assembly.deletion_checks import DeletionCheck
from odradek.broker.assembly.settings import log_config
from odradek.broker.config.dynamic.change_listener import ConfigListener
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.coordinators.transactions.used_ids import skip_used_ids
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import SetData
from odradek.controller.zk.znodes import paths
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock
from odradek.timer.executor import InlineExecutor
from odradek.timer.scheduler import ManualScheduler
from tests.simulation.zookeeper import ModelSession, ZooKeeperModel
from tests.support.polling import eventually
from tests.unit.log.harness import TP, Harness, append

TOPIC_ID = b"i" * 16
CONFIG = {"broker.id": "1", "zookeeper.connect": "none"}


@pytest.fixture
def zk():
    made = ZkClient(ModelSession(ZooKeeperModel(ManualClock())))
    made.create_startup_paths()
    made.create_topic(TP.topic, TOPIC_ID, {0: [1]})
    return made


def store(zk, entity, config):
    zk.set_config(entity, config, needs_controller=False)


class Checked:
    def __init__(self, zk):
        self.config, self.reloaded, clock = KafkaConfig(CONFIG), [], ManualClock()
        self.scheduler = ManualScheduler(clock)
        self.check = DeletionCheck(zk, self.config, InlineExecutor(), self.scheduler, clock)
        self.check.reload = self.reloaded.append

    def confirms(self, topic_id=TOPIC_ID, **overrides):
        answer = self.check.is_current(TP, topic_id, replace(log_config(self.config), **overrides))
        self.scheduler.tick()
        return answer


def test_a_topic_config_is_confirmed_once_it_is_applied(zk):
    checked = Checked(zk)
    assert checked.confirms()
    store(zk, "topics/topic", {"retention.ms": "-1"})
    assert not checked.confirms()
    assert checked.reloaded == ["topics/topic"]
    assert checked.confirms(retention_ms=-1, retains_from_arrival=False)


@pytest.mark.parametrize("entity", ["brokers/1", "brokers/<default>"])
def test_a_default_is_confirmed_once_it_is_applied(zk, entity):
    checked, forever = Checked(zk), {"log.retention.ms": "-1"}
    store(zk, entity, {"num.io.threads": "not applied, and no matter"})
    assert checked.confirms()
    store(zk, entity, forever)
    assert not checked.confirms()
    assert entity in checked.reloaded
    checked.config.use_dynamic(*((forever, {}) if entity == "brokers/1" else ({}, forever)))
    assert checked.confirms()


@pytest.mark.parametrize(
    "data",
    [
        b'{"version":1,"config":{"retention.ms":"-',
        b'{"config":{"retention.ms":-1}}',
        b'{"config":{"retention.ms":"x"}}',
    ],
)
def test_unreadable_configs_confirm_nothing(zk, data, caplog):
    zk.create_recursive("/config/topics/topic", data)
    assert not Checked(zk).confirms()
    assert "of topic topic are paused: its configs cannot be read" in caplog.text


def test_another_topic_a_missing_one_and_a_lost_session_confirm_nothing(zk):
    checked = Checked(zk)
    assert not checked.confirms(b"x" * 16)
    zk.session.cut_off = True
    assert not checked.confirms()
    zk.session.cut_off = False
    zk.session.renew()
    assert checked.confirms()
    zk.delete_recursive(paths.topic(TP.topic))
    assert not checked.confirms()


def test_a_new_session_reads_each_topics_configs_again(zk):
    applied = {}
    listener = ConfigListener(zk, {"topics": applied.__setitem__}, ManualClock())
    listener.start()
    try:
        zk.create_recursive("/config/topics/broken", b'{"config":{"retention.ms":-1}}')
        store(zk, "topics/topic", {"retention.ms": "-1"})
        zk.session.renew()
        eventually(lambda: applied == {"topic": {"retention.ms": "-1"}})
    finally:
        listener.close()


def first_id_after_start(zk, clock, logs=(), seed=1):
    skip_used_ids(zk, 1, logs, clock, SeededChance(seed))
    return zk.allocate_producer_id_block(1).first


def test_producer_ids_of_a_new_cluster_begin_at_zero(zk):
    zk.delete_recursive(paths.topic(TP.topic))
    assert first_id_after_start(zk, ManualClock()) == 0


@pytest.mark.parametrize("clock_advances", [True, False])
def test_no_producer_id_is_issued_again_after_a_restore(zk, clock_advances):
    clock, issued = ManualClock(), []
    first_id_after_start(zk, clock)
    backup, _ = zk.read(paths.PRODUCER_ID_BLOCK)
    for seed in range(2, 12):
        clock.advance(1000 * clock_advances)
        issued.append(first_id_after_start(zk, clock, seed=seed))
        zk.session.submit([SetData(paths.PRODUCER_ID_BLOCK, backup)])
    assert len(set(issued)) == len(issued)


def test_producer_ids_pass_those_in_the_logs_except_forged_ones(zk, tmp_path):
    log = Harness(tmp_path).open()
    for producer_id in (2**60, 2**63 - 1):
        append(log, b"v", producer_id=producer_id, producer_epoch=0, base_sequence=0)
    assert 2**60 < first_id_after_start(zk, ManualClock(), [log]) < 2**61
