"""A turn's Produce requests get the responses and leave the logs that they do one by one in the handler pool."""

import re
from collections import Counter
from random import Random

import pytest

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, decode_response, encode_request
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from tests import sized
from tests.support.kafka4 import KAFKA4
from tests.support.polling import eventually
from tests.unit.broker.requests.driven import driven_broker
from tests.unit.broker.requests.produce.producing import TOPICS, Producer, allow_writes, create_topic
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
