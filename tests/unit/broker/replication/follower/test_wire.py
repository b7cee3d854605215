"""A follower's hand-written requests and its parser of responses agree with the protocol codec."""

from random import Random

import pytest

from odradek.broker.replication.follower import quick_leader
from odradek.broker.replication.follower.session import FetchSessionClient
from odradek.broker.replication.results import FetchPartitionData
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.header import RequestHeader, decode_response, encode_response
from odradek.network.protocol.messages import fetch
from tests import sized
from tests.support.versions import versions_of

NAMES = {bytes([number]) * 16: f"t{number}" for number in range(1, 4)}
VERSIONS = versions_of(fetch.FetchRequest, quick_leader.FIRST_VERSION)


def some_partitions(random):
    topics = random.sample(sorted(NAMES), random.randrange(4))
    return [(topic_id, range(random.choice((1, 1, 2, 126, 127, 130)))) for topic_id in topics]


@pytest.mark.parametrize("version", VERSIONS)
def test_a_request_has_the_bytes_of_its_message(version):
    random = Random(version)
    for _ in range(sized.count(30)):
        session, numbers = FetchSessionClient("follower"), [random.randrange(-1, 1 << 31) for _ in range(7)]
        session.id, session.epoch = numbers[3:5]
        wanted = {
            TopicPartition(NAMES[topic_id], n): FetchPartitionData(topic_id, *random.sample(numbers, 5))
            for topic_id, partitions in some_partitions(random)
            for n in partitions
        }
        message = session.message(wanted, {})
        message.max_wait_ms, message.min_bytes, message.max_bytes = numbers[:3]
        message.replica_state = fetch.ReplicaState(replica_id=abs(numbers[5]), replica_epoch=numbers[6])
        encoded = quick_leader.encode_request(numbers[:3], numbers[3:5], (abs(numbers[5]), numbers[6]), wanted)
        assert encoded == message.encode(version)


def a_response(random):
    def partition(number):
        return fetch.PartitionData(
            partition_index=number, error_code=random.choice((0, 0, 1)), high_watermark=random.randrange(1 << 62),
            log_start_offset=random.randrange(-1, 1 << 40), aborted_transactions=random.choice((None, [])),
            records=random.randbytes(random.choice((0, 0, 1, 126, 127, 128, 16_382, 16_383) if number < 2 else (0,))),
        )  # fmt: skip

    topics = [
        fetch.FetchableTopicResponse(topic_id=topic_id, partitions=list(map(partition, numbers)))
        for topic_id, numbers in some_partitions(random)
    ]
    return fetch.FetchResponse(session_id=random.randrange(1 << 31), responses=topics)


def fields(answer):
    diverging = answer.diverging_epoch.epoch, answer.diverging_epoch.end_offset
    return answer.error_code, answer.high_watermark, answer.log_start_offset, answer.records, diverging


@pytest.mark.parametrize("version", VERSIONS)
def test_a_response_is_read_as_the_codec_reads_it_or_is_left_to_the_codec(version):
    random, header = Random(version), RequestHeader(1, version, 7)
    for _ in range(sized.count(300)):
        frame = bytearray(encode_response(header, a_response(random))[4:])
        if is_damaged := random.random() < 0.6:
            frame[random.choice((random.randrange(min(len(frame), 80)), -1, -2))] = random.choice((0, 1, 2, 128, 255))
            del frame[len(frame) - random.choice((0, 0, 0, 1, 3)) :]
        parsed = quick_leader.parse_response(memoryview(frame), 7, NAMES)
        assert parsed is not None or is_damaged
        if parsed is not None:
            response = decode_response(header, frame)
            expected = {
                (NAMES[topic.topic_id], each.partition_index): fields(each)
                for topic in response.responses
                for each in topic.partitions
            }
            assert (response.error_code, response.session_id) == (0, parsed[0])
            assert {tp: fields(answer) for tp, answer in parsed[1].items()} == expected


def test_a_divergence_is_left_to_the_codec():
    data = fetch.PartitionData(records=b"", diverging_epoch=fetch.EpochEndOffset(epoch=1, end_offset=2))
    response = fetch.FetchResponse(responses=[fetch.FetchableTopicResponse(topic_id=min(NAMES), partitions=[data])])
    assert (
        quick_leader.parse_response(memoryview(encode_response(RequestHeader(1, 17, 7), response))[4:], 7, NAMES)
        is None
    )
