"""Each read-modify-write in ZooKeeper, with another writer in between and with an answer that is lost."""

from functools import partial

import pytest

from odradek.broker.security.sasl import scram_changes
from odradek.client.admin.users import new_password
from odradek.controller.topics.admin import AdminZkClient
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Multi, SetData
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.configs import without_conflict
from odradek.controller.zk.znodes.payloads import FeatureZnode
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.alter_user_scram_credentials import ScramCredentialDeletion
from odradek.network.sasl.scram_credential import MECHANISMS
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock
from tests.simulation.zookeeper import ModelSession, ZooKeeperModel
from tests.support.znodes import (
    config_change_names,
    request_reassignment,
)

BROKERS = {1: None, 2: None}
ENTITIES = ["topics/t", "brokers/1", "users/alice", "users/alice/clients/app", "groups/g"]


class Session(ModelSession):
    """Runs `before_write` once, just before its next write."""

    before_write, loses_answers = None, False

    def __init__(self, server):
        super().__init__(server, lambda: self.loses_answers)

    def submit(self, requests):
        if self.before_write and isinstance(requests[0], Multi | SetData):
            between, self.before_write = self.before_write, None
            between()
        return super().submit(requests)


@pytest.fixture
def zk():
    made = ZkClient(Session(ZooKeeperModel(ManualClock())))
    made.create_startup_paths()
    made.register_controller(1, 1)
    return made


@pytest.fixture
def admin(zk):
    return AdminZkClient(zk, chance=SeededChance(1))


def edit(admin, entity, change):
    configs = admin.edit_configs()
    without_conflict(lambda: configs.change_configs(entity, change(configs.config(entity))))


def code_of(call):
    with pytest.raises(ApiError) as raised:
        call()
    return raised.value.code


@pytest.mark.parametrize("has_leftover", [True, False])
def test_creation(zk, has_leftover):
    create = AdminZkClient(zk, chance=SeededChance(1)).create_topic
    for name in ("raced", "lost") * has_leftover:
        zk.set_config(f"topics/{name}", {"left": "over"})

    zk.session.before_write = partial(create, "raced", {0: [1]}, {"retention.ms": "-1"})
    assert code_of(partial(create, "raced", {0: [1]}, {"retention.ms": "1"})) is ErrorCode.TOPIC_ALREADY_EXISTS
    zk.session.loses_answers = True
    assert create("lost", {0: [1]}, {"retention.ms": "-1"}) == zk.topic("lost").topic_id
    assert zk.topic_config("raced") == zk.topic_config("lost") == {"retention.ms": "-1"}


def test_added_partitions_are_not_overwritten_or_removed(zk, admin):
    admin.create_topic("t", {0: [1]})
    zk.session.before_write = partial(admin.add_partitions, "t", 2, BROKERS, [[2]])
    assert list(admin.add_partitions("t", 3, BROKERS)) == [2]
    assert zk.topic("t").assignment[1].replicas == (2,)

    zk.session.before_write = partial(admin.add_partitions, "t", 5, BROKERS, [[1], [1]])
    assert code_of(partial(admin.add_partitions, "t", 4, BROKERS, [[2]])) is ErrorCode.INVALID_PARTITIONS

    zk.session.loses_answers = True
    assert list(admin.add_partitions("t", 6, BROKERS)) == [5]
    assert len(zk.topic("t").assignment) == 6


@pytest.mark.parametrize("entity", ENTITIES)
def test_no_change_of_configs_is_lost(zk, admin, entity):
    admin.create_topic("t", {0: [1]})
    for mine, theirs in ("ab", "cd"):  # without the znode, and with it
        zk.session.before_write = partial(edit, admin, entity, lambda stored, key=theirs: stored | {key: "1"})
        edit(admin, entity, lambda stored, key=mine: stored | {key: "1"})
    assert sorted(zk.config(entity)) == list("abcd")

    zk.session.before_write = partial(edit, admin, entity, lambda stored: stored | {"e": "1"})
    edit(admin, entity, lambda stored: {key: value for key, value in stored.items() if key not in "abcd"})
    assert zk.config(entity) == {"e": "1"}


@pytest.mark.parametrize("entity", ENTITIES)
def test_a_change_whose_answer_is_lost_is_made_and_announced_once(zk, admin, entity):
    admin.create_topic("t", {0: [1]})
    zk.session.loses_answers = True
    for _ in range(2):
        edit(admin, entity, lambda stored: {"n": stored.get("n", "") + "x"})
    assert zk.config(entity) == {"n": "xx"}
    edit(admin, entity, lambda stored: stored.pop("n") and stored)
    assert zk.config(entity) == {}
    assert len(config_change_names(zk) + zk.children("/config/group_changes")) == 3


def test_removing_the_last_quota_of_a_user_keeps_a_new_credential(zk, admin):
    admin.change_configs("users/alice/clients/app", {"quota": "1"})
    zk.session.before_write = partial(admin.change_configs, "users/alice", {"credential": "1"})
    admin.change_configs("users/alice/clients/app", {})
    assert zk.config("users/alice") == {"credential": "1"}


def test_a_topic_that_was_deleted_meanwhile_gets_no_configs(zk, admin):
    admin.create_topic("t", {0: [1]})
    zk.session.before_write = lambda: (zk.delete_config("topics/t"), zk.delete_recursive("/brokers/topics/t"))
    assert code_of(partial(admin.change_configs, "topics/t", {"a": "1"})) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert not zk.exists("/config/topics/t")


def test_credentials(zk, admin):
    configs, (mechanism, *_) = admin.edit_configs(), MECHANISMS
    added = new_password("alice", mechanism, "secret", 4096)
    zk.session.before_write = partial(admin.change_configs, "users/alice", {"quota": "1"})
    assert list(scram_changes.alter(configs, configs, [], [added])) == [("alice", ErrorCode.NONE, "")]
    assert len(zk.config("users/alice")) == 2

    zk.session.loses_answers = True
    removed = ScramCredentialDeletion(name="alice", mechanism=added.mechanism)
    assert list(scram_changes.alter(configs, configs, [removed], [])) == [("alice", ErrorCode.NONE, "")]
    assert zk.config("users/alice") == {"quota": "1"}


def test_a_deposed_controller_writes_no_features(zk):
    zk.create_feature(FeatureZnode(2, True, {"kafka4": 1}))
    _, fence = zk.controller_epoch()
    zk.delete_controller(fence)
    zk.register_controller(2, 2)
    with pytest.raises(ControllerMovedError):
        zk.update_feature(lambda _: FeatureZnode(2, True), fence)
    assert zk.feature()[0].features == {"kafka4": 1}


@pytest.mark.parametrize("others", [{}, {TopicPartition("other", 0): (2,)}])
def test_a_finished_reassignment_takes_no_new_request_with_it(zk, others):
    done, new, (_, fence) = TopicPartition("t", 0), TopicPartition("t", 1), zk.controller_epoch()
    request_reassignment(zk, {done: [1], **others})
    zk.session.before_write = partial(request_reassignment, zk, {done: [1], new: [2], **others})
    assert not zk.remove_reassignments(lambda partition, _: partition == done, fence)
    assert zk.reassign_partitions() == {new: (2,), **others}

    zk.session.loses_answers = True
    assert zk.remove_reassignments(lambda *_: True, fence)


def test_a_first_offset_whose_answer_is_lost_is_stored(zk):
    zk.session.loses_answers = True
    zk.set_consumer_offset("g", TopicPartition("t", 0), 7)
    assert zk.consumer_offset("g", TopicPartition("t", 0)) == 7
