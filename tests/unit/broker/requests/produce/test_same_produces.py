"""A turn's Produce requests get the responses and leave the logs that they do one by one in the handler pool."""

import re
from collections import Counter
from random import Random

import pytest

from odradek.broker.requests.produce import wire
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.header import RequestHeader, decode_response, encode_request
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.network.protocol.messages.produce import ProduceRequest
from tests import sized
from tests.support.kafka4 import KAFKA4
from tests.support.native_walk import compiled
from tests.support.polling import eventually
from tests.support.versions import versions_of
from tests.support.wire import produce_request
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import TOPICS, VERSIONS, Producer, allow_writes, create_topic
from tests.unit.broker.requests.test_same_responses import topic_ids, translated

CLIENTS, OWN_PARTITIONS = 4, 3
REPLICATED = ("plain", "compacted")
ALLOWED_TIMES = re.compile(rb"(?<=must lie within )\[\d+, \d+\]")
"""The part of an error message that depends on the clock."""
SETTINGS = {
    **KAFKA4,
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
    "replica.lag.time.max.ms": "3600000",
    "log.retention.ms": "-1",
}


def prepare(broker):
    for name, configs in TOPICS.items():
        create_topic(broker, name, CLIENTS * OWN_PARTITIONS, configs)
        if name != "secret":
            allow_writes(broker, "User:ann", name)
    allow_writes(broker, "User:ann", "__consumer_offsets")
    allow_writes(broker, "User:ann", "unknown")
    broker.context.quotas.on_client("<default>", {"producer_byte_rate": "1e12", "request_percentage": "1e9"})
    for name in REPLICATED:
        for number in range(CLIENTS * OWN_PARTITIONS):
            broker.set_leader(name, number, *((2, [2]) if number == 1 else (1, [1, 2])))


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    directory = tmp_path_factory.mktemp("produces")
    with (
        driven_broker(directory / "grouped", SETTINGS) as one,
        driven_broker(directory / "alone", SETTINGS, has_groups=False) as other,
    ):
        prepare(one)
        prepare(other)
        yield one, other


@pytest.fixture(scope="module")
def native_split(tmp_path_factory):
    return compiled(tmp_path_factory).split


@pytest.fixture(params=["c", "python"])
def split(request, monkeypatch):
    chosen = request.getfixturevalue("native_split") if request.param == "c" else wire.split_in_python
    monkeypatch.setattr(wire, "_split", chosen)
    return chosen


def response_after_replication(broker, client):
    """Broker 2 fetches from the end of every replicated partition until the client has its response."""

    def follow():
        topics = [
            FetchTopic(topic=name, partitions=[
                FetchPartition(partition=number, fetch_offset=broker.partition(name, number).log.log_end_offset)
                for number in range(CLIENTS * OWN_PARTITIONS)
            ])
            for name in REPLICATED
        ]  # fmt: skip
        broker.call(FetchRequest(replica_id=2, max_wait_ms=0, topics=topics), 12)
        return client.has_response

    eventually(lambda: client.has_response or follow(), "a response")
    return client.frame()


def turns(brokers, seed):
    """Yields each request's header with the response of each broker, in the topic ids of the last one."""
    random = Random(seed)
    own = [list(range(number * OWN_PARTITIONS, (number + 1) * OWN_PARTITIONS)) for number in range(CLIENTS)]
    producers = [Producer(random, seed * 1000 + number, own[number]) for number in range(CLIENTS)]
    clients = [[broker.client("User:ann") for broker in brokers] for _ in producers]
    for correlation_id in range(40):
        headers = []
        for producer, ends in zip(producers, clients, strict=True):
            message, version = producer.request(topic_ids(brokers[0]))
            headers.append(RequestHeader(message.API_KEY, version, correlation_id, "c"))
            for broker, end in zip(brokers, ends, strict=True):
                end.send_frame(translated(encode_request(headers[-1], message), brokers[0], broker))
        for side, broker in enumerate(brokers):
            for _ in range(8):  # a large request takes several reads
                broker.turn(*(ends[side] for ends in clients))
        for header, ends in zip(headers, clients, strict=True):
            frames = [response_after_replication(broker, end) for broker, end in zip(brokers, ends, strict=True)]
            if not any(frames):  # a batch would have overtaken a refused one
                ends[:] = [broker.client("User:ann") for broker in brokers]
                continue
            yield header, [translated(frame, each, brokers[-1]) for frame, each in zip(frames, brokers, strict=True)]


def stored(broker):
    logs = [broker.partition(name, number).log for name in TOPICS for number in range(CLIENTS * OWN_PARTITIONS)]
    return [[(each.base_offset, open(each.path, "rb").read()) for each in log.segments] for log in logs]


@pytest.mark.parametrize("seed", sized.seeds(3))
def test_generated_requests(brokers, seed):
    errors = Counter()
    for header, (grouped, alone) in turns(brokers, seed):
        assert ALLOWED_TIMES.sub(b"", grouped) == ALLOWED_TIMES.sub(b"", alone)
        response = decode_response(header, grouped[4:])
        errors.update(each.error_code for topic in response.responses for each in topic.partition_responses)
    assert stored(brokers[0]) == stored(brokers[1])
    assert errors[ErrorCode.NONE] > 100
    assert errors[ErrorCode.TOPIC_AUTHORIZATION_FAILED]
    assert len(errors) >= 8


@pytest.mark.parametrize("version", versions_of(ProduceRequest, wire.FIRST_VERSION))
def test_the_parser_takes_a_plain_request_without_the_codec(version, split):
    assert wire.parse(bytes(produce_request("t", b"records").encode(version)), 0, version, 2) is not None
    assert version in wire.SUCCESS_LAYOUTS


@pytest.mark.parametrize("seed", sized.seeds(4))
def test_the_parser_reads_what_the_codec_reads_or_leaves_it_to_the_codec(seed, split):
    random = Random(seed)
    producer, parsed_count = Producer(random, 0, list(range(random.choice((3, 130))))), 0
    for version in VERSIONS * 3:
        message, _ = producer.request({name: random.randbytes(16) for name in TOPICS}, version)
        intact = bytes(message.encode(version))
        for attempt in range(25):
            body = bytearray(intact)
            if attempt % 3 == 1:
                del body[random.randrange(len(body)) :]
            elif attempt:
                near_the_start = random.randrange(min(len(body), 40))
                at = random.choice((near_the_start, -random.randrange(1, 5), random.randrange(len(body))))
                body[at] = random.choice((0, 1, 2, 0x7F, 0x80, 0x81, 0xFF))
            parsed = wire.parse(random.choice((bytes, memoryview))(b"head" + body), 4, version, 1 << 40)
            if not attempt:  # both parsers take what clients send
                flags = version >= ProduceRequest.FLEXIBLE_VERSION, version >= 13
                for limit in (2, 1 << 40) if version >= wire.FIRST_VERSION else ():
                    assert split(intact, 0, *flags, limit) == wire.split_in_python(intact, 0, *flags, limit)
            if parsed is None:
                continue
            parsed_count += 1
            try:
                expected = wire.of_message(ProduceRequest.decode_from(bytes(body), 0, version)[0], version)
            except ProtocolError:
                pytest.fail(f"version {version}: the codec refuses {bytes(body[:80])!r}")
            assert parsed[:3] == expected[:3]
            assert [(key, batches) for key, _, batches in parsed[3]] == [(key, each) for key, _, each in expected[3]]
    assert parsed_count > 200
