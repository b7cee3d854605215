"""Internal topics keep their coordinators' state, whoever created them."""

import threading

import pytest

from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest
from odradek.network.protocol.messages.join_group import JoinGroupRequest, JoinGroupRequestProtocol
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.sync_group import SyncGroupRequest
from odradek.network.protocol.messages.update_metadata import (
    UpdateMetadataPartitionState,
    UpdateMetadataRequest,
    UpdateMetadataTopicState,
)
from tests.support.polling import eventually
from tests.unit.broker.in_process import KAFKA4, in_process_broker

LOSSY_DEFAULTS = {"log.retention.bytes": "1000", "log.cleanup.policy": "compact,delete"}


def removal(broker, topic):
    """The cleanup policy and retention limits of a topic's first partition."""
    config = eventually(lambda: broker.server.log_manager.get_log(TopicPartition(topic, 0)), "the log").config
    return set(config.cleanup_policy), config.retention_ms, config.retention_bytes


def test_the_share_topic_gets_its_settings_before_the_feature_is_enabled(tmp_path, chroot):
    settings = KAFKA4 | LOSSY_DEFAULTS | {"odradek.initial.features": ""}
    with in_process_broker(
        tmp_path, chroot, settings | {"share.coordinator.state.topic.num.partitions": "3"}
    ) as broker:
        broker.call(MetadataRequest(topics=[MetadataRequestTopic(name=SHARE_TOPIC)]), 12)
        assert len(broker.context.zk.topic(SHARE_TOPIC).assignment) == 3
        assert removal(broker, SHARE_TOPIC) == ({"delete"}, -1, -1)


@pytest.mark.parametrize("at_start", [False, True])
def test_missing_configs_are_set(tmp_path, chroot, at_start):
    def check(broker):
        eventually(lambda: removal(broker, SHARE_TOPIC) == ({"delete"}, -1, -1), "unlimited retention")
        eventually(lambda: removal(broker, OFFSETS_TOPIC)[0] == {"compact"}, "compaction")
        eventually(lambda: removal(broker, TRANSACTION_TOPIC)[0] == {"compact"}, "compaction")
        assert broker.context.zk.topic_config(SHARE_TOPIC)["segment.ms"] == "60000"

    with in_process_broker(tmp_path, chroot, LOSSY_DEFAULTS) as broker:
        if at_start:
            broker.context.internal_topic_listeners.clear()
        for topic in (SHARE_TOPIC, OFFSETS_TOPIC, TRANSACTION_TOPIC):
            broker.create(topic, configs={"segment.ms": "60000"})
        if not at_start:
            check(broker)
            return
    with in_process_broker(tmp_path, chroot, LOSSY_DEFAULTS) as broker:
        check(broker)


def test_an_operators_settings_are_reported_and_kept(tmp_path, chroot, caplog):
    with in_process_broker(tmp_path, chroot, {"offsets.topic.replication.factor": "3"}) as broker:
        broker.create(OFFSETS_TOPIC, configs={"cleanup.policy": "delete"})
        eventually(lambda: f"{OFFSETS_TOPIC} has cleanup.policy=delete, which can lose" in caplog.text, "the warning")
        assert "has replication factor 1, not the configured 3" in caplog.text
        assert broker.context.zk.topic_config(OFFSETS_TOPIC) == {"cleanup.policy": "delete"}


def test_coordinators_use_the_real_partition_count(tmp_path, chroot):
    settings = {"offsets.topic.num.partitions": "50", "transaction.state.log.num.partitions": "50"}
    with in_process_broker(tmp_path, chroot, settings) as broker:
        broker.create(OFFSETS_TOPIC, 2)
        broker.create(TRANSACTION_TOPIC, 2)
        heartbeat = HeartbeatRequest(group_id="z", member_id="m")  # partition 22 of 50
        eventually(lambda: broker.call(heartbeat, 4).error_code == ErrorCode.UNKNOWN_MEMBER_ID, "the group coordinator")
        initialize = InitProducerIdRequest(transactional_id="z", transaction_timeout_ms=1_000)
        eventually(lambda: broker.call(initialize, 4).error_code == ErrorCode.NONE, "the transaction coordinator")


@pytest.mark.parametrize(("configured", "real"), [(50, 2), (2, 5)])
def test_a_group_is_stored_in_the_partition_that_coordinates_it(tmp_path, chroot, configured, real):
    settings = {"offsets.topic.num.partitions": str(configured), "group.initial.rebalance.delay.ms": "0"}
    with in_process_broker(tmp_path, chroot, settings) as broker:
        broker.create(OFFSETS_TOPIC, real)
        protocols = [JoinGroupRequestProtocol(name="p", metadata=b"")]
        join = JoinGroupRequest(group_id="z", session_timeout_ms=60_000, protocol_type="t", protocols=protocols)
        joined = eventually(lambda: not (got := broker.call(join, 0)).error_code and got, "the group coordinator")
        sync = SyncGroupRequest(group_id="z", generation_id=joined.generation_id, member_id=joined.member_id)
        assert broker.call(sync, 0).error_code == ErrorCode.NONE
        logs = [broker.server.log_manager.get_log(TopicPartition(OFFSETS_TOPIC, each)) for each in range(real)]
        assert [each for each, log in enumerate(logs) if log.log_end_offset] == [ord("z") % real]


def test_metadata_updates_do_not_wait_for_zookeeper(tmp_path, chroot, monkeypatch):
    with in_process_broker(tmp_path, chroot, {"offsets.topic.num.partitions": "50"}) as broker:
        eventually(lambda: broker.context.is_controller, "the election")
        is_back, reads, read = threading.Event(), [], broker.context.zk.topic

        def stalled(name):
            reads.append(name)
            is_back.wait()
            return read(name)

        monkeypatch.setattr(broker.context.zk, "topic", stalled)
        state = UpdateMetadataPartitionState(partition_index=0, leader=7, isr=[7], replicas=[7])
        update = UpdateMetadataRequest(
            controller_id=1,
            controller_epoch=broker.context.zk.controller_epoch()[0],
            broker_epoch=broker.context.broker_epoch,
            topic_states=[UpdateMetadataTopicState(topic_name=OFFSETS_TOPIC, partition_states=[state])],
        )
        try:
            assert [broker.call(update, 7).error_code for _ in range(20)] == [ErrorCode.NONE] * 20
            assert eventually(lambda: reads, "the read") == [OFFSETS_TOPIC]
            broker.context.zk.create_topic(OFFSETS_TOPIC, None, {0: [7], 1: [7]})
        finally:
            is_back.set()
        eventually(lambda: broker.context.group_coordinator.owned.partitions == 2, "the partition count")
