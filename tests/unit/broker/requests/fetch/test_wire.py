"""The hand-written parser and encoder of Fetch agree with the protocol codec."""

import os
from random import Random
from types import SimpleNamespace

import pytest

from odradek.broker.replication.results import EpochEndOffset, LogReadResult
from odradek.broker.requests.fetch.responses import partition_answer
from odradek.broker.requests.fetch.wire import (
    FIRST_ENCODED_VERSION,
    FIRST_PARSED_VERSION,
    Asked,
    encode_topics,
    frame_start,
    of_message,
    parse,
    session_position,
)
from odradek.broker.requests.fetch_session_cache import PartitionKey
from odradek.log.files.file_range import LogFileRange, OpenFile
from odradek.log.segments.txn_index import AbortedTxn
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, encode_response
from odradek.network.protocol.messages.fetch import (
    FetchableTopicResponse,
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    ForgottenTopic,
    ReplicaState,
)
from tests import sized
from tests.support.versions import versions_of

NAMES = {bytes([number]) * 16: name for number, name in enumerate(("a", "é", "b" * 126, "c" * 127, ""), 1)}
BEFORE = b"header"


def number(random, bits):
    return random.choice((-1, 0, 1, random.randrange(-(1 << bits - 1), 1 << bits - 1)))


def a_request(random, version):
    def partition():
        return FetchPartition(
            partition=number(random, 32), current_leader_epoch=number(random, 32), fetch_offset=number(random, 64),
            last_fetched_epoch=number(random, 32) if version >= 12 else -1, log_start_offset=number(random, 64),
            partition_max_bytes=number(random, 32),
        )  # fmt: skip

    def topics(make, partition):
        counts = [random.choice((0, 1, 1, 1, 2, 3, 3, 130)) for _ in range(random.choice((0, 1, 1, 3)))]
        named = [random.choice([*NAMES.items(), (b"?" * 16, "unknown")]) for _ in counts]
        return [
            make(topic=name, topic_id=topic_id, partitions=[partition() for _ in range(count)])
            for (topic_id, name), count in zip(named, counts, strict=True)
        ]

    request = FetchRequest(
        max_wait_ms=number(random, 32), min_bytes=number(random, 32), max_bytes=number(random, 32),
        isolation_level=number(random, 8), session_id=number(random, 32), session_epoch=number(random, 32),
        topics=topics(FetchTopic, partition), rack_id=random.choice(("", "", "é", "r" * 200)),
        forgotten_topics_data=topics(ForgottenTopic, lambda: number(random, 32)),
    )  # fmt: skip
    if version >= 15:
        request.replica_state = ReplicaState(replica_id=number(random, 32), replica_epoch=number(random, 64))
    else:
        request.replica_id = number(random, 32)
    return request


def fields(parsed):
    return [getattr(parsed[0], name) for name in Asked.__slots__], parsed[1:]


def by_codec(frame, version):
    return fields(of_message(FetchRequest.decode_from(frame, len(BEFORE), version)[0], version, NAMES))


@pytest.mark.parametrize("version", versions_of(FetchRequest, FIRST_PARSED_VERSION))
def test_what_is_parsed_is_what_the_codec_decodes(version):
    """Also of damaged frames: the codec must not raise for one that is parsed."""
    random, parsed_despite_damage, left_to_codec = Random(version), 0, 0
    for _ in range(sized.count(60)):
        frame = BEFORE + a_request(random, version).encode(version)
        assert fields(parse(frame, len(BEFORE), version, NAMES)) == by_codec(frame, version)
        for _ in range(40):
            at = random.choice((random.randrange(len(BEFORE), len(frame)), len(frame) - random.randrange(1, 20)))
            byte = bytes([random.choice((0, 1, 2, 0x7F, 0x80, 0xFF, frame[at] ^ 1 << random.randrange(8)))])
            damaged = frame[:at] + random.choice((b"", byte + frame[at + 1 :], byte + frame[at:], frame[at + 1 :]))
            parsed = parse(damaged, len(BEFORE), version, NAMES)
            if parsed is None:
                left_to_codec += 1
            else:
                assert fields(parsed) == by_codec(damaged, version)
                parsed_despite_damage += 1
    assert min(parsed_despite_damage, left_to_codec) > sized.count(300)


def test_rare_tagged_fields_are_left_to_the_codec():
    topics = [FetchTopic(partitions=[FetchPartition(replica_directory_id=b"d" * 16)])]
    for request in (FetchRequest(cluster_id="cluster"), FetchRequest(topics=topics)):
        assert parse(request.encode(17), 0, 17, NAMES) is None


@pytest.mark.parametrize("version", versions_of(FetchRequest, 7))
def test_the_position_of_the_session(version):
    body = FetchRequest(session_id=0x01020304, session_epoch=0x05060708).encode(version)
    assert body.index(bytes(range(1, 9))) == session_position(version)


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    path = tmp_path_factory.mktemp("wire") / "records"
    path.write_bytes(Random(0).randbytes(80_000))
    return OpenFile(os.open(path, os.O_RDONLY))


def a_result(random, version, file):
    size = random.choice((0, 0, 1, 126, 127, 128, 16_382, 16_383, 16_384, 70_000, random.randrange(3000)))
    aborted = [AbortedTxn(number(random, 64), number(random, 64), 0, 0) for _ in range(random.choice((0, 0, 1, 130)))]
    return LogReadResult(
        records=LogFileRange(file, random.randrange(1000), size) if size else None,
        high_watermark=number(random, 64), last_stable_offset=number(random, 64), log_start_offset=number(random, 64),
        aborted_transactions=random.choice((None, aborted)),
        preferred_read_replica=number(random, 32) if version >= 11 else -1,
    )  # fmt: skip


@pytest.mark.parametrize("version", versions_of(FetchRequest, FIRST_ENCODED_VERSION))
def test_what_is_encoded_is_what_the_codec_encodes(version, file):
    random = Random(version)
    for _ in range(sized.count(40)):
        response, outcomes = FetchResponse(session_id=number(random, 32) if version >= 7 else 0, responses=[]), []
        for topic_id, name in random.sample(sorted(NAMES.items()), random.choice((0, 1, 1, 3))):
            response.responses.append(FetchableTopicResponse(topic=name, topic_id=topic_id, partitions=[]))
            for _ in range(random.choice((1,) * 10 + (2, 3, 4, 130))):
                key, result = PartitionKey(name, topic_id, number(random, 32)), a_result(random, version, file)
                outcomes.append((SimpleNamespace(key=key), result))
                response.responses[-1].partitions.append(partition_answer(TopicPartition(name, key.partition), result))
        header, copy_bytes = RequestHeader(1, version, number(random, 32)), random.choice((0, 20_000, 1 << 20))
        parts = encode_topics(version, outcomes, copy_bytes)
        ranges = [part for part in parts if isinstance(part, LogFileRange)]
        assert sum(result.size for _, result in outcomes) - sum(map(len, ranges)) <= copy_bytes
        topics = b"".join(part.read() if part in ranges else part for part in parts)
        frame = frame_start(version, len(topics), header.correlation_id, response.session_id) + topics
        assert frame == encode_response(header, response)


@pytest.mark.parametrize(
    "result", [LogReadResult(ErrorCode.OFFSET_OUT_OF_RANGE), LogReadResult(diverging_epoch=EpochEndOffset(1, 2))]
)
def test_errors_and_divergence_are_left_to_the_codec(result):
    assert encode_topics(17, [(SimpleNamespace(key=PartitionKey("a", bytes(16), 0)), result)], 0) is None
