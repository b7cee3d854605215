"""A topic that is being filled takes copied batches at their own offsets, and nothing else."""

from contextlib import closing
from functools import partial

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, TopicPartition

from odradek.broker.security.authorization import Operation
from odradek.client.admin.origins import read_origins, require_filling, write_origins
from odradek.client.errors import CommandError
from odradek.copying.copier.cluster_source import tails
from odradek.copying.offsets import partitions_of
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import BatchBuilder
from odradek.log.records.stored_checks import gap_batch
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest
from odradek.network.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from odradek.network.protocol.origin_tags import (
    Filling,
    Opened,
    TopicOrigin,
    TopicOrigins,
)
from odradek.network.protocol.replica_tags import carried, tags_of
from tests.contract.test_acls import creation
from tests.reference import kafka
from tests.support import secured, wire
from tests.support.batches import iter_batches
from tests.support.cluster import running_cluster
from tests.support.commands import run
from tests.support.filling import ORIGIN_ID, copied, fill, fill_request, set_origin, start_request, stored_offsets
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET, leader_of, log_content, wait_in_sync
from tests.support.transactions import transactional_producer, wait_none_open

FAR = 5_000_000_000


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    chroot = f"{zookeeper}/{wire.fresh_name('filling')}"
    with running_cluster(["odradek"], tmp_path_factory.mktemp("filling"), chroot) as running:
        yield running


def marked(cluster, **options):
    topic = cluster.create_topic(**options)
    assert set_origin(cluster, topic) is None
    return topic


def origin_of(cluster, topic):
    with cluster.client() as client:
        return read_origins(client, [topic]).get(topic)


def fetched_ends(broker, topic, offset, version=11, **options):
    records = wire.fetch(broker, topic, offset, version=version, **options).records
    return [each.next_offset for each in iter_batches(records or b"")]


def test_batches_are_stored_only_at_their_offsets_and_only_once(cluster):
    topic, (broker,) = marked(cluster), cluster.brokers
    first = copied(0, 1), gap_batch(2, 5), copied(5, 7, 9)
    assert fill(cluster, topic, 0, *first).error_code == E.NONE
    assert fill(cluster, topic, 0, *first).error_code == E.NONE
    assert fill(cluster, topic, 0, *first, copied(10)).error_code == E.NONE
    for follows, batch in ((12, copied(12)), (10, copied(10, 11))):
        refused = fill(cluster, topic, follows, batch)
        assert refused.error_code == E.POLICY_VIOLATION
        assert "ends at offset 11" in refused.error_message
    assert stored_offsets(broker, topic) == [0, 1, 5, 7, 9, 10]


def test_the_rules_of_the_topic_do_not_apply(cluster):
    configs = {
        "cleanup.policy": "compact",
        "max.message.bytes": "200",
        "segment.bytes": "1048576",
        "compression.type": "gzip",
        "message.timestamp.type": "LogAppendTime",
    }
    topic, (broker,) = marked(cluster, configs=configs), cluster.brokers
    batches = copied(0, size=2_000_000, timestamp=7), copied(1, codec=Codec.LZ4, timestamp=8)
    assert fill(cluster, topic, 0, *batches).error_code == E.NONE
    assert log_content(broker, topic, 0) == b"".join(each[:12] + bytes(4) + each[16:] for each in batches)


def test_a_corrupt_batch_keeps_all_of_its_request_out(cluster):
    topic = marked(cluster)
    refused = fill(cluster, topic, 0, copied(0), copied(1)[:-1] + b"x")
    assert (refused.error_code, "offset 1" in refused.error_message) == (E.CORRUPT_MESSAGE, True)
    assert wire.list_offset(cluster.brokers[0], topic, -1).offset == 0


def test_producers_are_refused_until_the_opening_and_copiers_after_it(cluster):
    topic, (broker,) = cluster.create_topic(), cluster.brokers
    assert "not being filled" in fill(cluster, topic, 0, copied(0)).error_message
    set_origin(cluster, topic)
    refused = wire.produce(broker, topic, wire.batch([b"0"]))
    assert (refused.error_code, "is being filled" in refused.error_message) == (E.POLICY_VIOLATION, True)
    fill(cluster, topic, 0, copied(0), gap_batch(1, 3))
    assert set_origin(cluster, topic, Opened(ORIGIN_ID, (3,))) is None
    assert fill(cluster, topic, 3, copied(3)).error_code == E.POLICY_VIOLATION
    assert wire.produce(broker, topic, wire.batch([b"3"])).base_offset == 3
    assert stored_offsets(broker, topic) == [0, 3]
    assert origin_of(cluster, topic) == Opened(ORIGIN_ID, (3,))


def test_no_gap_batch_is_alone_in_a_response_unless_it_leads_to_the_end(cluster):
    topic, (broker,) = marked(cluster), cluster.brokers
    fill(cluster, topic, 0, gap_batch(0, 2), copied(2, size=5000), gap_batch(3, FAR), copied(FAR))
    fill(cluster, topic, FAR + 1, gap_batch(FAR + 1, FAR + 3))
    ends = partial(fetched_ends, broker, topic)
    assert ends(0, partition_max_bytes=1000) == [3]
    assert ends(3)[0] == FAR + 1
    assert (ends(FAR + 1, version=11), ends(FAR + 1, version=10)) == ([FAR + 2, FAR + 3], [])


def test_gap_batches_may_follow_each_other_and_kafka_go_gets_no_two_together(cluster):
    topic, (broker,) = marked(cluster), cluster.brokers
    assert fill(cluster, topic, 0, copied(0), *(gap_batch(at, at + 1) for at in range(1, 2000))).error_code == E.NONE
    fill(cluster, topic, 2000, gap_batch(2000, 2005), copied(2005), gap_batch(2006, 2007), gap_batch(2007, 2009))
    ends = partial(fetched_ends, broker, topic)
    assert [ends(offset, version=10) for offset in (0, 1, 2006)] == [[1], [2006], []]
    assert ends(1, partition_max_bytes=1) == [2006]
    assert ends(2006)[-1] == 2009


def position_at_the_end(cluster, topic, isolation):
    """The offsets that librdkafka delivers, and its position when it has reached the end."""
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "unused", "isolation.level": isolation}
    with closing(Consumer(settings | {"enable.partition.eof": True, "check.crcs": True} | QUIET)) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        offsets = []
        while not (message := consumer.poll(TIMEOUT_S)).error():
            offsets.append(message.offset())
        return offsets, consumer.position([TopicPartition(topic, 0)])[0].offset


@pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"])
@pytest.mark.parametrize("end", [2, 1_000_002])
def test_the_position_of_librdkafka_passes_a_gap_that_ends_the_log(cluster, end, isolation):
    topic, (broker,) = marked(cluster), cluster.brokers
    fill(cluster, topic, 0, copied(0), gap_batch(1, end))
    stored = log_content(broker, topic, 0)
    assert position_at_the_end(cluster, topic, isolation) == ([0], end)
    set_origin(cluster, topic, Opened(ORIGIN_ID, (2,), new_starts=(end,) if end > 2 else ()))
    assert position_at_the_end(cluster, topic, isolation) == ([0], end)
    assert log_content(broker, topic, 0) == stored
    assert wire.produce(broker, topic, wire.batch([b"new"])).base_offset == end
    assert position_at_the_end(cluster, topic, isolation) == ([0, end], end + 1)


def test_only_consumers_that_hide_it_get_the_control_record(cluster):
    topic, (broker,) = marked(cluster), cluster.brokers
    fill(cluster, topic, 0, copied(0), gap_batch(1, 4))

    def batches(offset=0, **options):
        found = iter_batches(wire.fetch(broker, topic, offset, **options).records)
        return [(it.base_offset, it.next_offset, it.is_control, it.partition_leader_epoch) for it in found]

    stored, closed = [(0, 1, False, 0), (1, 4, False, 0)], [(0, 1, False, 0), (1, 3, False, 0), (3, 4, True, 0)]
    set_origin(cluster, topic, Opened(ORIGIN_ID, (4,)))
    assert batches(version=11) == batches(version=12) == closed
    assert batches(3) == closed[1:]
    assert batches(version=10) == batches(replica_id=-2) == stored
    assert batches(version=4) == stored, "kafka-python 2.0.2 delivers control records"


@pytest.mark.parametrize("end", [2, 4])
def test_the_copier_finds_the_last_record_of_a_topic_that_it_has_ended_with_a_gap(cluster, end):
    topic = marked(cluster)
    fill(cluster, topic, 0, copied(0), gap_batch(1, end))
    with cluster.client() as client:
        (tail,) = tails(client, partitions_of(topic, 1)).values()
    assert (tail.last.base_offset, tail.end) == (0, end)


def test_a_record_that_ends_like_a_gap_batch_is_served_as_it_is(cluster):
    topic, (broker,) = marked(cluster), cluster.brokers
    builder = BatchBuilder()
    builder.append(wire.now_ms(), None, None, [("header", gap_batch(0, 1))])
    fill(cluster, topic, 0, bytes(builder.build()))
    assert bytes(wire.fetch(broker, topic, 0, version=11).records) == log_content(broker, topic, 0)


def test_more_topics_than_fit_into_a_request_are_marked_and_read(cluster):
    topic = cluster.create_topic()
    names = [*(f"absent-{number}" for number in range(250)), topic]
    with cluster.client() as client:
        assert write_origins(client, dict.fromkeys(names, Filling(ORIGIN_ID))).keys() == set(names[:-1])
        assert read_origins(client, names) == {topic: Filling(ORIGIN_ID)}


def test_a_refused_transaction_leaves_no_marker(cluster):
    topic = marked(cluster)
    producer = transactional_producer(cluster.bootstrap, topic)
    producer.begin_transaction()
    producer.produce(topic, b"early")
    with pytest.raises(KafkaException):
        producer.commit_transaction(30)
    producer.abort_transaction(30)
    producer.begin_transaction()
    producer.produce(cluster.create_topic(), b"the abort is complete")
    producer.commit_transaction(30)
    wait_none_open(cluster, topic, [0])
    assert wire.list_offset(cluster.brokers[0], topic, -1).offset == 0


def test_an_origin_changes_only_forwards_and_goes_with_its_topic(cluster):
    topic, opened = cluster.create_topic(), Opened(ORIGIN_ID, (0,))
    assert "is not being filled" in str(set_origin(cluster, topic, opened))
    set_origin(cluster, topic)
    assert "from another topic" in str(set_origin(cluster, topic, Filling(bytes(16))))
    assert [set_origin(cluster, topic, opened) for _ in range(2)] == [None, None]
    for other in (None, Filling(ORIGIN_ID), Opened(ORIGIN_ID, (9,))):
        assert "has been opened" in str(set_origin(cluster, topic, other))
    assert set_origin(cluster, "__consumer_offsets").code == E.INVALID_TOPIC_EXCEPTION
    assert set_origin(cluster, "absent").code == E.UNKNOWN_TOPIC_OR_PARTITION
    filling = marked(cluster)
    assert "origin" not in run("configs", "describe", "--topic", filling, "--all", "-b", cluster.bootstrap).out
    cluster.delete_topic(filling)
    cluster.create_topic(filling)
    assert wire.produce(cluster.brokers[0], filling, wire.batch([b"0"])).error_code == E.NONE
    assert origin_of(cluster, filling) is None


def test_marking_and_filling_need_alter_and_write_and_any_reader_learns_the_origin(make_cluster):
    cluster = make_cluster(
        ["odradek"], settings={**secured.SETTINGS, "super.users": "", "allow.everyone.if.no.acl.found": "true"}
    )
    topic, (broker,) = cluster.create_topic(configs={"cleanup.policy": "compact"}), cluster.brokers
    rights = {"127.0.1.1": Operation.ALTER, "127.0.1.2": Operation.WRITE, "127.0.1.3": Operation.READ}
    grants = [*rights.items(), ("127.0.1.5", Operation.ALTER), ("127.0.1.5", Operation.ALTER_CONFIGS)]
    grants += [("127.0.1.1", Operation.WRITE), ("127.0.1.5", Operation.WRITE), ("127.0.1.6", Operation.ALTER)]
    cluster.create_acls(*(creation(topic, "User:*", host=host, operation=it) for host, it in grants))
    mark = tags_of(TopicOrigins(topics=[TopicOrigin.of(topic, Filling(ORIGIN_ID))]))

    def codes(host):
        connection = secured.connect_from(host, broker)
        marking = connection.call(IncrementalAlterConfigsRequest(unknown_tags=mark), 1)
        (asking,) = carried(connection.call(DescribeConfigsRequest(unknown_tags=mark), 4), TopicOrigins).topics
        filling = connection.call(fill_request(topic, 0, copied(0, 1)), 11)
        starting = connection.call(start_request(topic, 1), 2)
        connection.close()
        return [
            carried(marking, TopicOrigins).topics[0].error_code,
            filling.responses[0].partition_responses[0].error_code,
            starting.topics[0].partitions[0].error_code,
            asking.error_code or asking.to_origin(),
        ]

    denied = E.TOPIC_AUTHORIZATION_FAILED
    assert codes("127.0.1.1") == [E.NONE, E.NONE, denied, Filling(ORIGIN_ID)]
    assert codes("127.0.1.5") == [E.NONE] * 3 + [Filling(ORIGIN_ID)]
    assert codes("127.0.1.2") == codes("127.0.1.3") == codes("127.0.1.6") == [denied] * 3 + [Filling(ORIGIN_ID)]
    assert codes("127.0.1.4") == [denied] * 4


def test_a_far_start_and_a_wide_gap_survive_failovers_and_kills(make_cluster):
    cluster = make_cluster(["odradek"] * 3, settings={"zookeeper.session.timeout.ms": "4000"})
    topic, beyond = marked(cluster, assignment=[[1, 2, 0]], min_isr=2), FAR + 2**33
    assert fill(cluster, topic, 0, gap_batch(FAR - 1, FAR, 0)).error_code == E.NONE
    assert wire.call(cluster.brokers[1], start_request(topic, FAR), 2).topics[0].partitions[0].low_watermark == FAR
    small = [copied(offset) for offset in range(FAR, FAR + 300)]
    assert fill(cluster, topic, FAR, *small).error_code == E.NONE
    cluster.brokers[1].kill()
    assert fill(cluster, topic, FAR + 300, gap_batch(FAR + 300, beyond), copied(beyond)).error_code == E.NONE
    cluster.brokers[1].start()
    cluster.wait_ready()
    wait_in_sync(cluster, topic)
    cluster.kill()
    cluster.start()
    wait_in_sync(cluster, topic)
    leader = cluster.brokers[leader_of(cluster, topic)]
    assert wire.produce(leader, topic, wire.batch([b"0"])).error_code == E.POLICY_VIOLATION
    assert fill(cluster, topic, beyond + 1, copied(beyond + 1)).error_code == E.NONE
    assert wire.list_offset(leader, topic, -2).offset == FAR
    assert stored_offsets(leader, topic) == [*range(FAR, FAR + 300), beyond, beyond + 1]
    tail = log_content(leader, topic, 0)[-sum(map(len, small)) - 61 - 2 * len(small[0]) :]
    eventually(lambda: all(log_content(each, topic, 0).endswith(tail) for each in cluster.brokers), "equal replicas")
    cluster.stop()
    assert [run("log", "verify", str(each.log_dirs[0])).code for each in cluster.brokers] == [0] * 3


@pytest.mark.without_kafka4
def test_apache_kafka_is_refused_as_a_target_and_takes_over_a_copy(make_cluster):
    kafka.require()
    cluster = make_cluster(["odradek"])
    topic, beyond, (broker,) = marked(cluster), FAR + 2**33, cluster.brokers
    fill(cluster, topic, 0, gap_batch(FAR - 1, FAR, 0))
    wire.call(broker, start_request(topic, FAR), 2)
    fill(cluster, topic, FAR, copied(FAR, FAR + 2), gap_batch(FAR + 3, beyond), copied(beyond))
    set_origin(cluster, topic, Opened(ORIGIN_ID, (beyond + 1,)))
    broker.stop()
    broker.kind = "kafka"
    cluster.start()
    cluster.wait_topic(topic, 1)
    assert stored_offsets(broker, topic) == [FAR, FAR + 2, beyond]
    with cluster.client() as client:
        assert read_origins(client, [topic]) == {}
        with pytest.raises(CommandError, match="broker 0 of the target cannot keep the offsets"):
            require_filling(client)
    assert fill(cluster, topic, beyond + 1, copied(beyond + 1)).error_code == E.CORRUPT_MESSAGE
    cluster.delete_topic(topic)
