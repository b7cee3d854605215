"""Dead letters, from a real source log to a real local log or to a recorded remote leader."""

from types import SimpleNamespace

import pytest

from odradek.broker.assembly.coordinators.share_state import make_dead_letter_writer
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.share_settings import ShareGroupSettings
from odradek.broker.coordinators.internal_topic import read_batches
from odradek.broker.coordinators.share.outbox import RETRY_TIMEOUT_MS
from odradek.broker.monitoring.metrics import MetricsRegistry
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.share_partitions.dead_letters import writer as writer_module
from odradek.broker.share_partitions.dead_letters.letters import Cause, DeadLetters
from odradek.log.errors import StorageError
from odradek.log.records.batch import RecordBatch
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import BatchBuilder, iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages import leader_and_isr, produce, update_metadata
from tests.unit.broker.coordinators.share.harness import FakeSenders, codes
from tests.unit.broker.harness import TP, LeadingBroker

TOPIC = "dlq.t"
ENABLED = {"errors.deadletterqueue.group.enable": "true"}
METERS = ("kafka.server", "ShareGroupMetrics")


class Writer:
    """Broker 1, which leads the source partition. Broker 2 answers with `errors`, and then with success."""

    def __init__(self, directory, name=TOPIC, copies=True, auto_create=False, config=None):
        self.broker = broker = LeadingBroker(directory)
        broker.lead([1])
        self.overrides, self.created, self.outcomes = dict(ENABLED), [], []
        self.requests, self.errors, self.senders = [], [], FakeSenders()
        auto = {"errors.deadletterqueue.auto.create.topics.enable": str(auto_create)}
        config = KafkaConfig({"broker.id": "1", "zookeeper.connect": "none", **auto, **(config or {})})
        settings = ShareGroupSettings(config)
        settings.update(
            "g", {"errors.deadletterqueue.topic.name": name, "errors.deadletterqueue.copy.record.enable": str(copies)}
        )
        context = SimpleNamespace(
            broker_id=1,
            config=config,
            clock=broker.clock,
            metrics=broker.metrics,
            metadata_cache=broker.cache,
            replica_manager=broker.manager,
            share_settings=settings,
            zk=SimpleNamespace(topic_config=lambda topic: self.overrides),
            topic_admin=SimpleNamespace(create_topic=lambda topic, configs: self.created.append((topic, configs))),
        )
        self.writer = make_dead_letter_writer(context, self.transport, self.senders, broker.scheduler)

    def transport(self, broker_id, request, version):
        error = self.errors.pop(0) if self.errors else E.NONE
        if isinstance(error, Exception):
            raise error
        assert (broker_id, request.acks) == (2, -1)
        self.requests.append(type(request).decode(request.encode(version), version).topic_data[0].partition_data[0])
        result = produce.PartitionProduceResponse(error_code=error)
        return produce.ProduceResponse(responses=[produce.TopicProduceResponse(partition_responses=[result])])

    def add_topic(self, *leaders):
        states = [
            update_metadata.UpdateMetadataPartitionState(partition_index=index, leader=leader)
            for index, leader in enumerate(leaders)
        ]
        topic = update_metadata.UpdateMetadataTopicState(topic_name=TOPIC, partition_states=states)
        self.broker.cache.update(update_metadata.UpdateMetadataRequest(topic_states=[topic]), 8)
        self.broker.alive(1, 2)

    def store(self, values, codec=Codec.NONE):
        """Append one batch to the source; `values` is by offset, so that it can have gaps."""
        builder = BatchBuilder(base_offset=min(values), codec=codec, partition_leader_epoch=1)
        for offset, value in values.items():
            builder.append(0, b"k", value, offset=offset)
        self.broker.partition.append_as_follower(builder.build())

    def send(self, first, last, partition=TP, topic_id=None):
        letters = DeadLetters("g", partition, first, last, 3, Cause.REJECTED, topic_id)
        self.writer.send(letters, self.outcomes.append)

    def wait(self, ms=0):
        self.senders.run()
        for _ in range(ms // 100):
            self.broker.clock.advance(100)
            self.broker.scheduler.tick()
            self.senders.run()
        return codes(self.outcomes)

    def batches(self):
        return [list(iter_records(RecordBatch(request.records))) for request in self.requests]

    def values(self):
        return [record.value for batch in self.batches() for record in batch]


@pytest.fixture
def writer(tmp_path):
    writer = Writer(tmp_path)
    writer.add_topic(2)
    return writer


def test_a_letter_has_kafkas_headers_and_goes_to_the_partition_of_its_source(tmp_path):
    writer = Writer(tmp_path, copies=False)
    writer.add_topic(2, 2, 2)
    writer.send(7, 7, TopicPartition("t", 4))
    assert writer.wait() == [None]
    ((record,),) = writer.batches()
    assert (writer.requests[0].index, record.key, record.value) == (1, None, None)
    assert record.headers == (
        ("__dlq.errors.topic", b"t"),
        ("__dlq.errors.partition", b"4"),
        ("__dlq.errors.offset", b"7"),
        ("__dlq.errors.group", b"g"),
        ("__dlq.errors.delivery.count", b"3"),
        ("__dlq.errors.message", b"Offset rejected by client."),
    )


def test_a_record_of_a_recreated_topic_is_not_copied_for_the_old_one(writer):
    writer.store({0: b"new"})
    current = writer.broker.partition.log.topic_id
    assert current is not None
    for topic_id in (b"o" * 16, current, b"o" * 16):
        writer.send(0, 0, topic_id=topic_id)
    assert writer.wait() == [None] * 3
    assert writer.values() == [None, b"new", None]


def test_originals_are_copied_across_compressed_batches_and_gaps_in_one_request(writer):
    writer.store({0: b"a", 2: b"c"}, Codec.GZIP)
    writer.store({5: b"f"})
    writer.send(0, 3)
    writer.send(4, 7)
    assert writer.outcomes == []
    assert writer.wait() == [None, None]
    assert writer.values() == [b"a", None, b"c", None, None, b"f", None, None]
    assert writer.broker.metrics.value(*METERS, writer_module.RECORDS, group_="g") == 8
    assert writer.broker.metrics.value(*METERS, writer_module.REQUESTS, group_="g") == 1


@pytest.mark.parametrize("limit", ["max.message.bytes", "segment.bytes", "message.max.bytes", "log.segment.bytes"])
def test_batches_stay_within_the_limit_and_an_oversized_record_is_not_copied(tmp_path, limit, caplog):
    is_of_topic = limit in ("max.message.bytes", "segment.bytes")
    writer = Writer(tmp_path, config={} if is_of_topic else {limit: "1000"})
    writer.add_topic(2)
    if is_of_topic:
        writer.overrides[limit] = "1000"
    values = [b"a" * 200] * 5 + [b"b" * 900, b"c"]
    writer.store(dict(enumerate(values)))
    writer.send(0, 6)
    assert writer.wait() == [None]
    assert writer.values() == [*values[:5], None, b"c"]
    assert max(len(request.records) for request in writer.requests) <= 1000
    assert "offset 5 of t-0 has no copy" in caplog.text


def test_a_local_leader_confirms_only_what_is_replicated(tmp_path):
    writer = Writer(tmp_path)
    writer.add_topic(1)

    def lead(isr, epoch):
        state = leader_and_isr.LeaderAndIsrPartitionState(
            leader=1, leader_epoch=epoch, partition_epoch=epoch, isr=isr, replicas=[1, 2]
        )
        topic = leader_and_isr.LeaderAndIsrTopicState(topic_name=TOPIC, topic_id=b"d" * 16, partition_states=[state])
        request = leader_and_isr.LeaderAndIsrRequest(controller_id=1, controller_epoch=1, topic_states=[topic])
        RoleChanges(writer.broker.manager).become_leader_or_follower(request, 7, lambda *_: None)

    lead([1, 2], 1)
    writer.store({0: b"a"})
    writer.send(0, 0)
    assert writer.wait() == []
    lead([1], 2)
    writer.broker.delayed.check_all(TopicPartition(TOPIC, 0))
    assert writer.wait() == [None]
    log = writer.broker.manager.partitions.log_of(TOPIC, 0)
    assert [record.value for batch in read_batches(log, 4096) for record in iter_records(batch)] == [b"a"]


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("", "has no errors.deadletterqueue.topic.name"),
        ("__dlq", "cannot start with __"),
        ("other", "does not start with 'dlq.'"),
        ("dlq.missing", "does not exist"),
        (TOPIC, "does not have errors.deadletterqueue.group.enable=true"),
    ],
)
def test_an_unusable_topic_fails_at_once_and_is_logged_once(tmp_path, caplog, name, reason):
    writer = Writer(tmp_path, name)
    writer.add_topic(2)
    writer.overrides.clear()
    writer.send(0, 0)
    writer.send(1, 1)
    assert writer.wait() == [E.INVALID_CONFIG] * 2
    assert caplog.text.count(reason) == 1
    assert writer.broker.metrics.value(*METERS, writer_module.FAILURES, group_="g") == 2


def test_a_missing_topic_is_created_if_that_is_enabled(tmp_path):
    writer = Writer(tmp_path, auto_create=True)
    writer.send(0, 0)
    assert writer.wait() == []
    assert writer.created == [(TOPIC, {**ENABLED, "message.timestamp.type": "CreateTime"})]
    writer.add_topic(2)
    assert writer.wait(100) == [None]


def test_transient_failures_are_retried(writer, monkeypatch):
    def fail(*_, **__):
        raise StorageError("no descriptors")

    writer.store({0: b"a"})
    writer.errors = [ConnectionError("refused"), E.NOT_ENOUGH_REPLICAS]
    writer.send(0, 0)
    with monkeypatch.context() as patch:
        patch.setattr(type(writer.broker.partition.log), "read", fail)
        assert writer.wait() == []
    assert writer.wait(1_000) == [None]
    assert writer.values() == [b"a", b"a"]


def test_a_permanent_failure_is_not_retried(writer):
    writer.errors = [E.TOPIC_AUTHORIZATION_FAILED]
    writer.send(0, 0)
    assert writer.wait() == [E.TOPIC_AUTHORIZATION_FAILED]


def test_retries_end(writer):
    writer.add_topic(-1)
    writer.send(0, 0)
    assert writer.wait(RETRY_TIMEOUT_MS + 2_000) == [E.LEADER_NOT_AVAILABLE]


def test_the_meters_of_the_longest_idle_group_are_removed_at_the_limit(monkeypatch):
    monkeypatch.setattr(writer_module, "MAX_GROUPS", 2)
    registry = MetricsRegistry()
    meters = writer_module.DeadLetterMetrics(registry)
    for group in "abac":
        meters.mark(writer_module.RECORDS, group)
    assert {name.tags for name, _ in registry.items()} == {(("group", "a"),), (("group", "c"),)}
