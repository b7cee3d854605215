"""A closed topic lets its open transactions end, and then keeps its ends until it is opened or filled."""

import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest
from confluent_kafka import KafkaException

from odradek.client.admin.origins import read_origins, require_filling, settled_ends, write_origins
from odradek.client.errors import CommandError
from odradek.log.records.record import iter_records
from odradek.log.records.stored_checks import gap_batch
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.origin_tags import ORIGINAL, Ancestor, Closed, Filling, Gapped, Opened
from tests.support import kafka4, wire
from tests.support.cluster import ROOT, running_cluster
from tests.support.filling import ORIGIN_ID, copied, fetched_batches, fill, set_origin
from tests.support.offset_requests import commit_offset, fetch_offset
from tests.support.polling import eventually
from tests.support.raw_transactions import RawProducer
from tests.support.release_data import read
from tests.support.releases import JOURNAL_RELEASE, run_from, source_of
from tests.support.replication import leader_of, wait_in_sync
from tests.support.transactions import transactional_producer

SUCCESSOR, OTHER = b"s" * 16, b"o" * 16
CLOSED = Closed(ORIGINAL, SUCCESSOR)
REFUSED = E.POLICY_VIOLATION


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    """Without verification, only the log fences a producer of transaction version 1."""
    settings = kafka4.SETTINGS | {"transaction.partition.verification.enable": "false", "log.cleaner.backoff.ms": "100"}
    chroot = f"{zookeeper}/{wire.fresh_name('closing')}"
    with running_cluster(["odradek"], tmp_path_factory.mktemp("closing"), chroot, settings) as running:
        yield running


def settled(cluster, topic, partition=0):
    with cluster.client() as client:
        return settled_ends(client, [TopicPartition(topic, partition)]).get(TopicPartition(topic, partition))


def write(broker, topic, **options):
    return wire.produce(broker, topic, wire.batch([b"value"], **options))


def test_the_table_of_changes(cluster):
    topic, filling, opened = cluster.create_topic(), Filling(ORIGIN_ID), Opened(ORIGIN_ID, (0,), may_lack=True)
    closed, again = Closed(opened, SUCCESSOR), Filling(OTHER, history=(Ancestor(ORIGIN_ID, (0,)),))
    longer, whole = replace(opened, ends=(1,)), replace(opened, may_lack=False)
    steps = [
        (CLOSED, [Closed(ORIGINAL, OTHER), opened, Closed(filling, SUCCESSOR)]),
        (None, [closed, opened]),
        (CLOSED, []),
        (filling, [CLOSED, closed, again]),
        (opened, [None, filling, CLOSED, Closed(longer, SUCCESSOR), Closed(whole, SUCCESSOR)]),
        (closed, [None, Closed(opened, OTHER), longer]),
        (opened, []),
        (closed, []),
        (again, []),
        (Opened(OTHER, (0,), earlier=again.history), []),
    ]
    with cluster.client() as client:
        for origin, refused in steps:
            assert [write_origins(client, {topic: origin}) for _ in range(2)] == [{}, {}]
            assert [write_origins(client, {topic: it})[topic].code for it in refused] == [E.INVALID_REQUEST] * len(
                refused
            )
            assert read_origins(client, [topic]).get(topic) == origin


def test_it_refuses_producers_and_copiers_and_serves_consumers(cluster):
    topic, (broker,) = cluster.create_topic(), cluster.brokers
    first = {"producer_id": 10**6, "producer_epoch": 0, "base_sequence": 0}
    write(broker, topic, **first)
    set_origin(cluster, topic, CLOSED)
    for refused in (write(broker, topic), write(broker, topic, **first | {"base_sequence": 1})):
        assert refused.error_code == REFUSED
        assert "is closed, since it has moved to another cluster" in refused.error_message
    repeated = write(broker, topic, **first)
    assert (repeated.error_code, repeated.base_offset) == (E.NONE, 0)
    assert fill(cluster, topic, 1, copied(1)).error_code == REFUSED
    assert (settled(cluster, topic), read(cluster.bootstrap, topic)) == (1, [(0, None, b"value")])
    commit_offset(cluster, topic, topic, 1)
    assert fetch_offset(cluster, topic, topic) == 1
    assert set_origin(cluster, topic, ORIGINAL) is None
    assert write(broker, topic).base_offset == 1


@pytest.mark.parametrize("later", [CLOSED, Filling(ORIGIN_ID)], ids=["closed", "filling"])
def test_an_open_transaction_ends_and_no_later_marker_takes_an_offset(cluster, later):
    topic, other = cluster.create_topic(), cluster.create_topic()
    producer = transactional_producer(cluster.bootstrap, topic)
    producer.begin_transaction()
    producer.produce(topic, b"before")
    assert producer.flush(30) == 0
    set_origin(cluster, topic, CLOSED)
    assert settled(cluster, topic) is None
    producer.produce(topic, b"after")
    producer.commit_transaction(30)
    eventually(lambda: settled(cluster, topic) == 3)
    set_origin(cluster, topic, later)
    producer.begin_transaction()
    producer.produce(topic, b"refused")
    with pytest.raises(KafkaException):
        producer.commit_transaction(30)
    producer.abort_transaction(30)
    producer.begin_transaction()
    producer.produce(other, b"the abort is complete")
    producer.commit_transaction(30)
    assert settled(cluster, topic) == 3
    set_origin(cluster, topic, None)
    producer.begin_transaction()
    producer.produce(topic, b"skips a sequence")  # as after every refusal, librdkafka bumps its epoch only now
    with pytest.raises(KafkaException) as raised:
        producer.commit_transaction(30)
    assert raised.value.args[0].txn_requires_abort()
    producer.abort_transaction(30)
    producer.begin_transaction()
    producer.produce(topic, b"opened")
    producer.commit_transaction(30)
    eventually(lambda: [value for *_, value in read(cluster.bootstrap, topic)] == [b"before", b"after", b"opened"])


def test_a_marker_without_an_offset_still_fences_and_version_2_goes_on(cluster):
    topic = cluster.create_topic()
    with cluster.client() as client:
        producer = RawProducer(client)
        assert producer.produce(topic, b"first") == E.NONE
        set_origin(cluster, topic, CLOSED)
        assert producer.produce(topic, b"second", 1) == E.NONE
        producer.finish(commit=True)
        assert producer.produce(topic, b"refused") == REFUSED
        producer.finish(commit=False)
        producer.wait_for("CompleteAbort")
        assert settled(cluster, topic) == 3
        set_origin(cluster, topic, None)
        producer.epoch -= 1
        assert producer.produce(topic, b"late", version=11) == E.INVALID_PRODUCER_EPOCH
        producer.epoch += 1
        assert producer.produce(topic, b"third") == E.NONE
        producer.finish(commit=True)
    eventually(lambda: [value for *_, value in read(cluster.bootstrap, topic)] == [b"first", b"second", b"third"])


def test_a_copy_continues_a_compacted_log_with_transactions(cluster):
    configs = {"cleanup.policy": "compact", "segment.bytes": "200", "min.cleanable.dirty.ratio": "0"}
    topic, (broker,) = cluster.create_topic(configs=configs), cluster.brokers
    producer = transactional_producer(cluster.bootstrap, topic)
    for number in range(6):
        producer.begin_transaction()
        producer.produce(topic, b"%d" % number, b"old")
        assert producer.flush(30) == 0
        if number < 5:
            producer.commit_transaction(30)
    set_origin(cluster, topic, CLOSED)
    set_origin(cluster, topic)
    assert "has not ended" in fill(cluster, topic, 11, copied(11)).error_message
    producer.abort_transaction(30)
    eventually(lambda: settled(cluster, topic) == 12)
    batches = gap_batch(12, 14), copied(14, key=b"old", size=200), copied(15, key=b"new", size=200)
    assert fill(cluster, topic, 12, *batches).error_code == E.NONE
    set_origin(cluster, topic, Opened(ORIGIN_ID, (16,)))
    producer.begin_transaction()
    producer.produce(topic, b"own", b"own")
    producer.commit_transaction(30)
    eventually(lambda: [offset for offset, *_ in read(cluster.bootstrap, topic)] == [14, 15, 16], "the cleaning", 60)
    assert any(list(iter_records(each)) for each in fetched_batches(broker, topic) if each.is_control)


HELD_APPENDS = """
import pathlib, time
from odradek.log.partition.partition_log import PartitionLog
gate, append = pathlib.Path(__file__).with_name("gate"), PartitionLog.append_as_leader

def held(*arguments):
    if gate.exists():
        gate.write_text("reached")
    while gate.exists():
        time.sleep(0.01)
    append(*arguments)

PartitionLog.append_as_leader = held
"""


def test_the_closing_returns_only_after_an_append_that_has_begun(make_cluster, tmp_path):
    """The batch is large, so that its append does not hold up the broker's network thread."""
    cluster, gate = make_cluster(["odradek"]), tmp_path / "gate"
    topic, (broker,) = cluster.create_topic(configs={"max.message.bytes": "9000000"}), cluster.brokers
    (tmp_path / "sitecustomize.py").write_text(HELD_APPENDS)
    broker.stop()
    broker.environment["PYTHONPATH"] = f"{tmp_path}{os.pathsep}{ROOT}"
    cluster.start()
    cluster.wait_topic(topic, 1)
    gate.touch()
    with ThreadPoolExecutor() as pool:
        try:
            written = pool.submit(wire.produce, broker, topic, wire.batch([bytes(8_000_000)]))
            eventually(gate.read_text, "the append")
            closed = pool.submit(set_origin, cluster, topic, CLOSED)
            eventually(lambda: f"topic {topic} is closed" in broker.log_tail())
            wire.pause(1)
            assert not closed.done()
        finally:
            gate.unlink()
    assert (written.result().error_code, closed.result(), settled(cluster, topic)) == (E.NONE, None, 1)


def test_it_stays_closed_on_new_leaders_new_partitions_and_restarted_brokers(make_cluster):
    cluster = make_cluster(["odradek"] * 2)
    topic = cluster.create_topic(assignment=[[1, 0]], min_isr=1)
    write(cluster.brokers[1], topic)
    cluster.brokers[1].stop()
    set_origin(cluster, topic, CLOSED)
    assert write(cluster.brokers[0], topic).error_code == REFUSED
    cluster.brokers[1].start()
    cluster.wait_ready()
    wait_in_sync(cluster, topic)
    cluster.elect(topic, 0)
    assert write(cluster.brokers[1], topic).error_code == REFUSED
    cluster.add_partitions(topic, 2)
    added = wire.produce(cluster.brokers[leader_of(cluster, topic, 1)], topic, wire.batch([b"0"]), partition=1)
    assert added.error_code == REFUSED
    eventually(lambda: [settled(cluster, topic, number) for number in range(2)] == [1, 0])


def test_the_previous_release_gets_only_the_origins_that_it_keeps(make_cluster, tmp_path):
    cluster = make_cluster(["odradek"] * 2)
    topic, old = cluster.create_topic(), cluster.brokers[1]
    old.stop()
    run_from(old, source_of(JOURNAL_RELEASE, tmp_path / "source"))
    old.start()
    cluster.wait_ready()
    filling = Filling(ORIGIN_ID)
    lacking, gapped = Opened(ORIGIN_ID, (0,), may_lack=True), Gapped(Opened(ORIGIN_ID, (0,), new_starts=(1,)))
    with cluster.client() as client:
        with pytest.raises(CommandError, match=r"broker 1 runs Odradek 0\.13\.0"):
            require_filling(client)
        for origin in (CLOSED, lacking, gapped, replace(filling, history=(Ancestor(OTHER, (0,)),))):
            with pytest.raises(CommandError, match=r"broker 1 runs Odradek 0\.13\.0"):
                write_origins(client, {topic: origin})
        assert read_origins(client, [topic]) == {}
        assert write_origins(client, {topic: filling}) == {}
