"""Mixed requests that are sent ahead, cut at any byte, leave the same logs and responses at depth 1 and the default."""

import contextlib
import uuid
from pathlib import Path
from random import Random

import pytest

from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.network.protocol import uuids
from odradek.network.protocol.header import RequestHeader, encode_request
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest
from odradek.timer.clock import SystemClock
from tests import sized
from tests.support.polling import eventually
from tests.support.wire import batch, fetch_request, produce_request
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import T0, TOPICS, Producer, create_topic

PARTITIONS = [0, 1, 2]
ORDERS = "orders"
"""Only writes with acks=all go here, so what a read finds does not depend on the follower's pace."""
REPLICATED = [(OFFSETS_TOPIC, 0), *((name, number) for name in (ORDERS, *TOPICS) for number in PARTITIONS[:2])]
SETTINGS = {
    "log.cleaner.enable": "false",
    "log.retention.ms": "-1",
    "offsets.commit.timeout.ms": "600000",
    "offsets.topic.num.partitions": "1",
    "replica.lag.time.max.ms": "3600000",
}


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    directory = tmp_path_factory.mktemp("depths")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(SystemClock, "wall_ms", lambda _: T0)
        with (
            driven_broker(directory / "one", SETTINGS | {"odradek.max.in.flight.writes.per.connection": "1"}) as one,
            driven_broker(directory / "default", SETTINGS) as default,
        ):
            for broker in (one, default):
                for name in (ORDERS, *TOPICS):
                    with pytest.MonkeyPatch.context() as same_id:  # it is stored with the offsets
                        same_id.setattr(uuids, "random_uuid", lambda _, name=name: uuid.uuid5(uuid.NAMESPACE_OID, name))
                        create_topic(broker, name, len(PARTITIONS), TOPICS.get(name))
                for each in REPLICATED:
                    broker.set_leader(*each, 1, [1, 2])
            yield one, default


def drawn_requests(seed):
    """Yields runs of requests of one kind, each with its version."""
    random = Random(seed)
    producer = Producer(random, seed * 1000, PARTITIONS)

    def write():
        topic, acks = random.choice([(ORDERS, -1)] * 4 + [("plain", 0), ("plain", 1)])
        records = batch([random.randbytes(random.choice([10] * 20 + [70_000]))], timestamps=[T0])
        return produce_request(topic, records, partition=random.choice(PARTITIONS), acks=acks), random.choice((7, 9))

    def any_write():
        return producer.request({}, random.randrange(12)) if random.random() < 0.5 else write()

    def commit():
        index = random.choice([0] * 9 + [1, 99])
        offset = OffsetCommitRequestPartition(partition_index=index, committed_offset=random.randrange(100))
        topics = [OffsetCommitRequestTopic(name=ORDERS, partitions=[offset])]
        return OffsetCommitRequest(group_id=random.choice("aaab"), topics=topics), 8

    latest = ListOffsetsTopic(name=ORDERS, partitions=[ListOffsetsPartition(timestamp=-1)])
    reads = [
        (ListOffsetsRequest(replica_id=-1, topics=[latest]), 7),
        (OffsetFetchRequest(group_id="a", topics=None, require_stable=True), 7),
        (fetch_request(ORDERS, 0, partition=1, partition_max_bytes=100), 12),
    ]
    for kind in random.sample([write, any_write, commit] * 4, 12):
        yield from (kind() for _ in range(random.choice((1, 3, 10, 40))))
        yield from random.sample(reads, random.randrange(3))
    yield from reads


def follow(broker, partitions):
    ends = [(name, number, broker.partition(name, number).log.log_end_offset) for name, number in partitions]
    topics = [
        FetchTopic(topic=name, partitions=[FetchPartition(partition=number, fetch_offset=end)])
        for name, number, end in ends
    ]
    broker.call(FetchRequest(replica_id=2, max_wait_ms=0, topics=topics), 12)


def next_frame(client):
    with contextlib.suppress(ConnectionResetError):
        return client.frame()


def serve(broker, stream, count, random):
    """Returns the responses until the connection closes, and the most that were owed at once."""
    client, frames, most, left = broker.client(), [], 0, memoryview(stream)

    def is_done():
        nonlocal left, most
        for _ in range(100):
            if left and not (client.end.flow.pauses or client.end.closed):
                left = left[client.socket.send(left[: random.choice((1, 2, 5, random.randrange(1, 300), 20_000))]) :]
            broker.turn(client)
            most = max(most, len(client.end.flow.owed))
            if not left or client.end.flow.pauses or random.random() < 0.1:
                follow(broker, random.sample(REPLICATED, len(REPLICATED) // 2))
            while client.has_response and len(frames) < count:
                if not (frame := next_frame(client)):
                    return True
                frames.append(frame)
        return len(frames) == count

    eventually(is_done)
    return frames, most


def serve_all(broker, encoded, answered, random):
    """A batch that would overtake a refused one closes its connection. Its number then stands for its response."""
    frames, most, first = [], 0, 0
    while len(frames) < len(answered):
        more, owed = serve(broker, b"".join(encoded[first:]), len(answered) - len(frames), random)
        frames, most = frames + more, max(most, owed)
        if len(frames) < len(answered):
            first = answered[len(frames)] + 1
            frames.append((first - 1).to_bytes(8))
    return frames, most


def stored(broker):
    partitions = [(OFFSETS_TOPIC, 0), *((name, number) for name in (ORDERS, *TOPICS) for number in PARTITIONS)]
    return {tp: [Path(each.path).read_bytes() for each in broker.partition(*tp).log.segments] for tp in partitions}


@pytest.mark.parametrize("seed", sized.seeds(20))
def test_generated_requests(brokers, seed):
    requests = list(enumerate(drawn_requests(seed)))
    encoded = [
        encode_request(RequestHeader(message.API_KEY, version, number, "c"), message)
        for number, (message, version) in requests
    ]
    answered = [number for number, (message, _) in requests if getattr(message, "acks", 1)]
    (one, at_one), (default, at_default) = (serve_all(each, encoded, answered, Random(seed)) for each in brokers)
    assert [int.from_bytes(frame[4:8]) for frame in default] == answered
    assert default == one
    assert stored(brokers[1]) == stored(brokers[0])
    assert at_one == 1 < at_default
