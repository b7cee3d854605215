"""A broker with group handlers responds, byte for byte, as one that handles each request by itself."""

from functools import partial
from random import Random

import pytest

from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from tests import sized
from tests.support.kafka4 import KAFKA4
from tests.support.versions import versions_of
from tests.support.wire import batch, produce_request
from tests.unit.broker.requests.driven import driven_broker

TOPICS = ("a", "b" * 126, "c" * 200)
CLIENTS = 6
UNKNOWN_ID = b"?" * 16


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    directory = tmp_path_factory.mktemp("turns")
    with (
        driven_broker(directory / "grouped", KAFKA4) as one,
        driven_broker(directory / "alone", KAFKA4, has_groups=False) as other,
    ):
        for broker in (one, other):
            for topic in TOPICS:
                broker.create_topic(topic, CLIENTS)
        yield one, other


def topic_ids(broker):
    return broker.context.metadata_cache.snapshot.topic_ids


def translated(frame, source, target):
    """The frame with the topic ids of one broker replaced by those of the other."""
    for name, topic_id in topic_ids(source).items():
        frame = frame.replace(topic_id, topic_ids(target)[name])
    return frame


def a_topic(random):
    return random.choice(TOPICS) if random.random() < 0.9 else random.choice(("unknown", "__consumer_offsets", "é"))


def produce(ids, random, number):
    """Each client has its own partitions: the order among the requests of a turn is the broker's choice."""

    def topic():
        values = [bytes(random.choice((0, 50, 64, 300, 9000)))] * random.choice((1, 1, 2))
        records = batch(values, timestamps=[1_700_000_000_000] * len(values)) if random.random() < 0.97 else None
        index = number if random.random() < 0.95 else 99
        return TopicProduceData(
            name=(name := a_topic(random)),
            topic_id=ids.get(name, UNKNOWN_ID),
            partition_data=[PartitionProduceData(index=index, records=records)],
        )

    topics = [topic() for _ in range(random.choice((1, 1, 1, 1, 2)))]
    acks = random.choice((1, 1, -1, -1, 2))
    return ProduceRequest(acks=acks, timeout_ms=1000, topic_data=topics), random.choice(versions_of(ProduceRequest, 3))


def commit(ids, random, number):
    version = random.choice((*versions_of(OffsetCommitRequest, 2), *versions_of(OffsetCommitRequest, 7)))
    partitions = [
        OffsetCommitRequestPartition(
            partition_index=index, committed_offset=random.randrange(1 << 40),
            committed_metadata=random.choice((None, "", "", "note")),
        )
        for index in random.choice(((0,), (0,), (0, 1), (1, 1), (0, 99), ()))
    ]  # fmt: skip
    names = [a_topic(random) for _ in range(random.choice((1, 1, 1, 2)))]
    topics = [OffsetCommitRequestTopic(name=n, topic_id=ids.get(n, UNKNOWN_ID), partitions=partitions) for n in names]
    generation, member = random.choice(((-1, ""),) * 5 + ((3, "stranger"),))
    return OffsetCommitRequest(
        group_id=f"group-{number}", generation_id_or_member_epoch=generation, member_id=member, topics=topics
    ), version


def fetch(ids, random, number):
    partition = FetchPartition(
        partition=random.choice((0, 0, 1, 99)), fetch_offset=random.choice((0, 0, 0, 1, 1 << 30)),
        current_leader_epoch=random.choice((-1, 0, 0, 5)), partition_max_bytes=random.choice((10, 1000, 1 << 20)),
    )  # fmt: skip
    name = random.choice((*TOPICS, "unknown"))
    topics = [FetchTopic(topic=name, topic_id=ids.get(name, UNKNOWN_ID), partitions=[partition])]
    version = random.choice(versions_of(FetchRequest, 10))
    return FetchRequest(min_bytes=1, isolation_level=random.randrange(2), topics=topics), version


def run(brokers, random, make, damage):
    """Turns in which each client mostly repeats its last request; returns how many responses were compared."""
    clients = [[broker.client() for broker in brokers] for _ in range(CLIENTS)]
    last, compared = {}, 0
    for correlation_id in range(50):
        for number, pair in enumerate(clients):
            if number not in last or random.random() < 0.5:
                last[number] = make(random, number)
            message, version = last[number]
            frame = bytearray(encode_request(RequestHeader(message.API_KEY, version, correlation_id, "c"), message))
            damage(random, frame)
            pair[0].send_frame(frame)
            pair[1].send_frame(translated(frame, *brokers))
        for side, broker in enumerate(brokers):
            broker.turn(*(pair[side] for pair in clients))
        for number, (grouped, alone) in enumerate(clients):
            frame = grouped.frame()
            assert translated(frame, *brokers) == alone.frame(), last[number]
            compared += bool(frame)
            if not frame:
                clients[number] = [broker.client() for broker in brokers]
    return compared


def damage_the_end(random, frame):
    """Records, tagged fields and lengths; not what would change the partition, or whether a response comes."""
    how = random.random()
    if how < 0.03:
        frame += b"\0"
    elif how < 0.06:
        del frame[-random.randrange(1, 5) :]
    elif how < 0.15 and len(frame) > 110:
        frame[-random.randrange(1, 40)] ^= 1 << random.randrange(8)
    frame[:4] = (len(frame) - 4).to_bytes(4)


def cut_or_extend(random, frame):
    if random.random() < 0.06:
        frame[-1:] = random.choice((b"", frame[-1:] + b"\0"))
        frame[:4] = (len(frame) - 4).to_bytes(4)


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_produce_and_fetch(brokers, seed):
    assert run(brokers, Random(seed), partial(produce, topic_ids(brokers[0])), damage_the_end) > 250
    assert run(brokers, Random(seed), partial(fetch, topic_ids(brokers[0])), cut_or_extend) > 250
    assert brokers[0].partition("a", 0).log.log_end_offset > 0


@pytest.mark.parametrize("version", versions_of(ProduceRequest, 11))
def test_a_repeated_produce_is_not_decoded(brokers, version, monkeypatch):
    broker = brokers[0]
    request = produce_request("a", batch([b"x"]))
    request.topic_data[0].topic_id = broker.context.metadata_cache.topic_id("a")
    first = broker.call(request, version).responses[0].partition_responses[0]
    monkeypatch.setattr(ProduceRequest, "decode_from", None)
    second = broker.call(request, version).responses[0].partition_responses[0]
    assert (second.error_code, second.base_offset) == (0, first.base_offset + 1)


def test_produce_12_and_13_need_the_feature_in_a_group_too(tmp_path):
    with driven_broker(tmp_path) as broker:
        broker.create_topic("a")
        request = produce_request("a", batch([b"x"]))
        request.topic_data[0].topic_id = broker.context.metadata_cache.topic_id("a")
        for version in (12, 13):
            client = broker.client()
            client.send(request, version)
            broker.turn(client)
            assert client.frame() == b""
        assert broker.partition("a").log.log_end_offset == 0


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_offset_commit(brokers, seed):
    assert run(brokers, Random(seed), partial(commit, topic_ids(brokers[0])), cut_or_extend) > 250
    for number in range(CLIENTS):
        grouped, alone = (each.call(OffsetFetchRequest(group_id=f"group-{number}", topics=None), 7) for each in brokers)
        assert grouped == alone
        assert grouped.topics
