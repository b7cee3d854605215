"""A fetch of many partitions reads only those that have changed, and gets the response of one that reads them all."""

from random import Random
from unittest import mock

import pytest

from odradek.broker.fetching import _rows
from odradek.broker.replication._leader import partition_reads
from odradek.broker.requests._fetch import admission, reading
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from tests import sized
from tests.support.batches import iter_batches
from tests.support.wire import batch, fresh_name, produce_request
from tests.unit.broker.turns.driven import driven_broker
from tests.unit.broker.turns.producing import create_topic
from tests.unit.broker.turns.test_same_fetches import SETTINGS

PARTITIONS = 24


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with driven_broker(tmp_path_factory.mktemp("wide"), SETTINGS) as running:
        yield running


@pytest.fixture
def topic(broker):
    create_topic(broker, name := fresh_name(), PARTITIONS)
    return name


class Consumer:
    """Like librdkafka, it begins each fetch with the next partition."""

    def __init__(self, broker, topic, version=16, epoch=-1, user=None):
        self.broker, self.topic, self.version, self.client = broker, topic, version, broker.client(user)
        self.offsets, self.session_id, self.epoch = dict.fromkeys(range(PARTITIONS), 0), 0, epoch

    def send(self, **options):
        first = next(iter(self.offsets))
        self.offsets[first] = self.offsets.pop(first)
        partitions = [
            FetchPartition(
                partition=number, fetch_offset=offset, partition_max_bytes=1 << 20,
                current_leader_epoch=self.broker.partition(self.topic, number).leader_epoch,
            )
            for number, offset in self.offsets.items()
        ]  # fmt: skip
        topic_id = self.broker.context.metadata_cache.topic_id(self.topic)
        topics = [FetchTopic(topic=self.topic, topic_id=topic_id, partitions=partitions)]
        request = FetchRequest(topics=topics, session_id=self.session_id, session_epoch=self.epoch, **options)
        self.client.send(request, self.version)
        self.broker.turn(self.client)

    def receive(self):
        response = self.client.response()
        self.session_id, self.epoch = response.session_id, self.epoch + (self.epoch >= 0)
        partitions = [each for topic in response.responses for each in topic.partitions]
        for each in partitions:
            for found in iter_batches(memoryview(each.records or b"")):
                self.offsets[each.partition_index] = found.last_offset + 1
        return partitions

    def fetch(self):
        self.send(max_wait_ms=0)
        return self.receive()


def change(broker, topic, random):
    number, producer = random.randrange(PARTITIONS), random.randrange(1 << 30)
    log, kind = broker.partition(topic, number).log, random.random()
    if kind < 0.1:
        broker.set_leader(topic, number, 1, [1])
    elif kind < 0.8:
        broker.call(produce_request(topic, batch([b"value"]), partition=number), 9)
    else:
        records = batch([b"value"], producer_id=producer, producer_epoch=0, base_sequence=0, transactional=True)
        request = produce_request(topic, records, partition=number)
        request.transactional_id = "id"
        broker.call(request, 9)
        if log.log_end_offset % 4:  # the others stay open
            topics = [WritableTxnMarkerTopic(name=topic, partition_indexes=[number])]
            broker.call(WriteTxnMarkersRequest(markers=[WritableTxnMarker(producer_id=producer, topics=topics)]), 1)


@pytest.mark.parametrize("seed", sized.seeds(10))
@pytest.mark.parametrize(("version", "epoch", "isolation"), [(16, -1, 1), (11, -1, 0), (16, 0, 1)])
def test_it_ends_its_wait_and_responds_as_a_full_read_does(broker, topic, seed, version, epoch, isolation):
    random, (wide, plain) = Random(seed), (Consumer(broker, topic, version, epoch) for _ in range(2))
    for _ in range(30):
        number = random.randrange(PARTITIONS)
        deleted = [DeleteRecordsPartition(partition_index=number, offset=wide.offsets[number])]
        broker.call(DeleteRecordsRequest(topics=[DeleteRecordsTopic(name=topic, partitions=deleted)]), 2)
        for _ in range(random.choice((0, 0, 3))):
            change(broker, topic, random)
        options = {"max_wait_ms": random.choice((0, 600_000, 600_000)), "min_bytes": random.choice((1, 200))}
        wide.send(isolation_level=isolation, **options)
        with mock.patch.object(admission, "MIN_PARTITIONS", 99), mock.patch.object(reading, "MIN_PARTITIONS", 99):
            plain.send(isolation_level=isolation, **options)
        while not (plain.client.has_response or wide.client.has_response):
            change(broker, topic, random)
        assert wide.receive() == plain.receive()
    assert broker.context.replica_manager.delayed.fetch.listeners == {}


def test_only_the_changed_partition_is_read(broker, topic):
    consumer = Consumer(broker, topic)
    consumer.fetch()
    with mock.patch.object(partition_reads, "read_records", wraps=partition_reads.read_records) as read:
        consumer.send(max_wait_ms=600_000, min_bytes=1)
        broker.call(produce_request(topic, batch([b"value"]), partition=7), 9)
        assert len(consumer.receive()) == PARTITIONS
    assert (read.call_count, consumer.offsets[7]) == (1, 1)


def test_known_topics_with_one_partition_are_not_split(broker):
    partitions = [FetchPartition(partition_max_bytes=1 << 20)]
    request = FetchRequest(topics=[FetchTopic(topic=fresh_name(), partitions=partitions) for _ in range(4)])
    for each in request.topics:
        create_topic(broker, each.topic, 1)
    first = broker.call(request, 12)
    with mock.patch.object(_rows, "split", wraps=_rows.split) as split:
        assert (broker.call(request, 12), split.call_count) == (first, 0)


def test_a_denied_user_learns_nothing_from_the_reads_of_others(broker, topic):
    Consumer(broker, topic).fetch()
    found = {(each.error_code, each.high_watermark) for each in Consumer(broker, topic, user="User:eve").fetch()}
    assert found == {(ErrorCode.TOPIC_AUTHORIZATION_FAILED, -1)}
