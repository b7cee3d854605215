"""Whole brokers with tiered topics, after ZooKeeper has gone back to a backup."""

import json

import pytest

from odradek.broker.tiering import deleted_topics
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.controller.zk.ops import Create
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_controller
from odradek.controller.zk.znodes.restore_mark import RESTORE_MARK
from odradek.log.remote.intent import accept_settings, load_intent
from odradek.log.remote.store.layout import places
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.delete_records import DeleteRecordsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestTopic
from odradek.network.protocol.replica_tags import GiveUp, tags_of
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import Client
from tests.simulation.tiered.backups import files_of, restore_files, restore_znodes, znodes_of
from tests.simulation.tiered.run import CONFIG, import_tiering
from tests.support import wire
from tests.support.memory_store import MemoryStore

TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1", "retention.ms": "-1"}
LIMIT_MS = 20_000


class Site:
    """Each topic has one partition, on brokers 2 and 3."""

    def __init__(self, cluster):
        self.cluster, self.objects, self.produced = cluster, {}, {}
        cluster.new_store = lambda: MemoryStore(self.objects)
        self.start(1, 2, 3)

    def wait(self, condition):
        assert self.cluster.runtime.poll(condition, LIMIT_MS)

    def start(self, *numbers):
        for broker in map(self.cluster.brokers.get, numbers):
            broker.start()
            self.wait(lambda broker=broker: broker.serving)

    def stop(self, *numbers):
        for broker in map(self.cluster.brokers.get, numbers):
            broker.stop()
            self.wait(lambda broker=broker: not broker.up)

    def ask(self, broker, request, version):
        client, answers = Client(self.cluster, "client", None), []
        client.work = lambda: answers.append(client.ask(broker, request, version))
        client.start()
        self.wait(lambda: client.done)
        return answers[0]

    def controller(self):
        return decode_controller(self.cluster.zookeeper.nodes[paths.CONTROLLER].data).broker_id

    def create(self, topic, configs=TIERED):
        wanted = CreatableTopic(
            name=topic,
            num_partitions=-1,
            replication_factor=-1,
            assignments=[CreatableReplicaAssignment(partition_index=0, broker_ids=[2, 3])],
            configs=[CreatableTopicConfig(name=name, value=value) for name, value in configs.items()],
        )
        assert (
            not self.ask(self.controller(), CreateTopicsRequest(topics=[wanted], timeout_ms=1_000), 4)
            .topics[0]
            .error_code
        )
        self.produced[topic] = []
        if configs:
            self.produce(topic)

    def delete(self, topic):
        request = DeleteTopicsRequest(topics=[DeleteTopicState(name=topic)], timeout_ms=1_000)
        assert not self.ask(self.controller(), request, 6).responses[0].error_code

    def configure(self, topic, configs):
        changes = [AlterableConfig(name=name, config_operation=0, value=value) for name, value in configs.items()]
        resource = AlterConfigsResource(resource_type=2, resource_name=topic, configs=changes)
        assert not self.ask(1, IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0].error_code

    def leader(self, topic):
        self.cluster.runtime.run_for(500)
        self.wait(lambda: len(self.cluster.state_of(TopicPartition(topic, 0)).isr) == 2)
        return self.cluster.state_of(TopicPartition(topic, 0)).leader

    def produce(self, topic):
        """One record, which then leaves both disks."""
        values = self.produced[topic]
        values.append(b"%d" % len(values))
        request = wire.produce_request(topic, wire.batch(values[-1:], timestamps=[0]))
        assert not self.ask(self.leader(topic), request, 9).responses[0].partition_responses[0].error_code
        logs = [self.cluster.brokers[each].server.log_manager.get_log(TopicPartition(topic, 0)) for each in (2, 3)]
        self.wait(lambda: all(log.local_log_start_offset == len(values) for log in logs))

    def consume(self, topic):
        leader, values = self.leader(topic), []
        for offset in range(len(self.produced[topic])):
            answer = self.ask(leader, wire.fetch_request(topic, offset), 12).responses[0].partitions[0]
            values += [bytes(record.value) for record in wire.records_of(answer)[:1]]
        return values

    def places(self):
        return places(MemoryStore(self.objects), self.cluster.brokers[1].server.context.cluster_id)

    def stored_topics(self):
        return [place.topic for place in self.places()]

    def backup(self):
        return znodes_of(self.cluster)

    def restore(self, backup, order=(1, 2, 3), lost=()):
        self.stop(1, 2, 3)
        for number in lost:
            restore_files(self.cluster.brokers[number], {})
        restore_znodes(self.cluster, backup)
        self.start(*order)


@pytest.fixture
def site(tmp_path):
    import_tiering()
    with Cluster(0, tmp_path, config=CONFIG | {"odradek.remote.delete.delay.ms": "0"}) as cluster:
        yield Site(cluster)


def test_a_topic_that_the_backup_lacks_stays_in_the_store(site):
    older = site.backup()
    for topic in ("newer", "deleted"):
        site.create(topic)
    later = site.backup()
    site.restore(older)
    site.cluster.runtime.run_for(2_000)
    assert site.stored_topics() == ["deleted", "newer"]
    site.restore(later)
    site.cluster.patch(deleted_topics, "RECORD_MS", 1_000)
    site.delete("deleted")
    site.wait(lambda: site.stored_topics() == ["newer"])
    site.wait(lambda: not site.cluster.zookeeper.nodes[paths.DELETED_TOPIC_IDS].children)
    assert site.consume("newer") == [b"0"]


@pytest.mark.parametrize("order", [(2, 3, 1), (1, 3, 2)], ids=["before a controller", "beside a controller"])
def test_leader_epochs_do_not_go_back(site, order):
    site.create("t")
    backup = site.backup()
    for broker in (2, 3, 2, 3):
        site.stop(broker)
        site.start(broker)
        site.produce("t")
    site.restore(backup, order)
    assert site.consume("t") == site.produced["t"]
    site.produce("t")
    assert site.consume("t") == site.produced["t"]


def test_a_topic_that_is_deleted_under_doubted_settings_stays_until_they_are_accepted(site):
    site.create("t")
    backup, store, (place,) = site.backup(), MemoryStore(site.objects), site.places()
    site.configure("t", {"retention.bytes": "1000000"})
    site.wait(lambda: load_intent(store, place).intent.generation == 2)
    site.restore(backup)
    site.wait(lambda: load_intent(store, place).intent.doubted)
    site.create("u")
    site.delete("t")
    site.delete("u")
    site.wait(lambda: "u" not in site.stored_topics())
    site.cluster.runtime.run_for(1_000)
    assert site.stored_topics() == ["t"]
    accept_settings(store, place, load_intent(store, place))
    site.wait(lambda: not site.stored_topics())


@pytest.mark.parametrize("kind", ["marked as restored", "older than the uploads"])
@pytest.mark.parametrize("act", ["retention", "deletion"])
def test_a_copy_of_the_cluster_deletes_nothing_from_the_store(site, kind, act):
    site.create("t")
    site.stop(1, 2, 3)
    zookeeper, files = site.cluster.zookeeper.copy(), {each: files_of(each) for each in site.cluster.brokers.values()}
    if kind == "marked as restored":
        zookeeper.apply(0, Create(RESTORE_MARK, b""), watch=False)
    else:
        site.start(1, 2, 3)
        site.produce("t")
        site.stop(1, 2, 3)
    records = {key for key in site.objects if key.endswith(".log")}
    site.cluster.zookeeper = zookeeper
    for broker, backup in files.items():
        restore_files(broker, backup)
    site.start(1, 2, 3)
    assert site.consume("t") == site.produced["t"]
    site.configure("t", {"retention.ms": "1"}) if act == "retention" else site.delete("t")
    site.cluster.runtime.run_for(5_000)
    assert records <= site.objects.keys()
    store, (place,) = MemoryStore(site.objects), site.places()
    accept_settings(store, place, load_intent(store, place))
    site.wait(lambda: records.isdisjoint(site.objects))


def test_a_restore_keeps_the_committed_offsets_of_a_topic_that_the_backup_lacks(site):
    def committed():
        leader = site.cluster.state_of(offsets).leader
        topics = [OffsetFetchRequestTopic(name="newer", partition_indexes=[0])]
        response = site.ask(max(leader, 1), OffsetFetchRequest(group_id="g", topics=topics), 5)
        return None if response.error_code else response.topics[0].partitions[0].committed_offset

    def loaded():
        site.cluster.runtime.run_for(3_000)
        return committed()

    offsets = TopicPartition(OFFSETS_TOPIC, 0)
    site.create(OFFSETS_TOPIC, {})
    site.stop(1, 2, 3)
    site.start(1, 2, 3)
    backup = site.backup()
    site.create("newer", {})
    site.leader("newer")
    topic = OffsetCommitRequestTopic(name="newer", partitions=[OffsetCommitRequestPartition(committed_offset=7)])
    site.ask(site.leader(OFFSETS_TOPIC), OffsetCommitRequest(group_id="g", topics=[topic]), 7)
    assert committed() == 7
    site.restore(backup | {RESTORE_MARK: b""})
    assert loaded() == 7
    site.stop(1, 2, 3)
    site.start(1, 2, 3)
    assert loaded() == 7


def test_offsets_are_not_reused_when_the_disks_are_lost_and_zookeeper_has_the_topic_as_not_tiered(site):
    site.create("t")
    site.create("plain", {})
    backup = site.backup() | {"/config/topics/t": json.dumps({"version": 1, "config": {}}).encode()}
    site.restore(backup, lost=(2, 3))
    site.cluster.runtime.run_for(500)
    for number in (2, 3):
        site.ask(number, DeleteRecordsRequest(unknown_tags=tags_of(GiveUp(is_for_missing=True))), 2)

    def error_of(topic):
        leader = site.cluster.state_of(TopicPartition(topic, 0)).leader
        request = wire.produce_request(topic, wire.batch([b"early"], timestamps=[0]), acks=1)
        return site.ask(max(leader, 2), request, 9).responses[0].partition_responses[0].error_code

    for _ in range(10):
        assert error_of("t") == ErrorCode.NOT_LEADER_OR_FOLLOWER
        site.cluster.runtime.run_for(500)
    assert not error_of("plain")
    site.configure("t", TIERED)
    site.produce("t")
    assert site.consume("t") == [b"0", b"1"]
