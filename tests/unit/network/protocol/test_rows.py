"""Flat rows hold the same values as objects, have the same bytes, and refuse the same input."""

import random
from contextlib import suppress

import pytest

from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.codec.rows import PartlyEncoded, element_encoder
from odradek.network.protocol.errors import ProtocolError, TooManyEntriesError
from odradek.network.protocol.header import RequestHeader, encode_response
from odradek.network.protocol.message import Struct
from odradek.network.protocol.messages.fetch import FetchRequest, FetchResponse, PartitionData
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from odradek.network.protocol.messages.offset_commit_value import OffsetCommitValue
from odradek.network.protocol.messages.produce import ProduceRequest, ProduceResponse
from odradek.network.protocol.messages.transaction_log_key import TransactionLogKey
from odradek.network.protocol.messages.transaction_log_value import TransactionLogValue
from odradek.network.protocol.uuids import ZERO_UUID
from tests import sized
from tests.fuzz import values
from tests.support.rows import UNBOUNDED, comparable, decode_both, row_of

USED = [API[key] for key in (ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.OFFSET_COMMIT, ApiKey.SHARE_FETCH)]
CLASSES = [cls for spec in USED for cls in (spec.request, spec.response)]


def versions(cls):
    return range(cls.MIN_VERSION, cls.MAX_VERSION + 1)


def structs_in(value):
    if isinstance(value, list):
        for each in value:
            yield from structs_in(each)
    elif isinstance(value, Struct):
        yield value
        for field in value.FIELDS:
            yield from structs_in(getattr(value, field.slot))


def drawn(cls, version, rng):
    """A random message. In most, some kinds of field have their defaults throughout, as in real traffic."""
    message, share = values.message(cls, version, rng), rng.choice((0, 0.8, 1))
    for struct in structs_in(message):
        blank = type(struct)()
        for field in struct.FIELDS:
            is_optional = field.tag is not None or field.ignorable or (field.nullable and field.kind == "string")
            if is_optional and rng.random() < share:
                setattr(struct, field.slot, getattr(blank, field.slot))
    return message


def damaged(data, rng):
    data = bytearray(data)
    for _ in range(rng.randint(1, 2)):
        data[rng.randrange(len(data))] = rng.choice((0, 1, 2, 0x7F, 0x80, 0xFF, rng.randrange(256)))
    return bytes(data[: rng.randrange(len(data))] if rng.random() < 0.3 else data)


def assert_same_bytes(message, version):
    cls = type(message)
    for struct in structs_in(message):
        struct.unknown_tags = None
    assert cls.encode_rows[version](row_of(message)) == message.encode(version)
    if cls is API[cls.API_KEY].response:
        frame = encode_response(RequestHeader(cls.API_KEY, version, 7), message)
        assert b"".join(cls.frame_rows[version](7, row_of(message))) == frame


@pytest.mark.parametrize("cls", CLASSES, ids=lambda cls: cls.__name__)
def test_rows_agree_with_objects_on_valid_and_damaged_bytes(cls):
    rng, refused = random.Random(cls.__name__), 0
    for version in versions(cls):
        for _ in range(sized.count(20)):
            message = drawn(cls, version, rng)
            data = message.encode(version)
            decode_both(cls, rng.choice((bytes, bytearray, memoryview))(b"head" + data + b"tail"), version, 4)
            assert_same_bytes(message, version)
            for _ in range(8):
                refused += 1
                with suppress(ProtocolError):
                    decode_both(cls, rng.choice((bytes, memoryview))(damaged(data, rng)), version)
                    refused -= 1
    assert refused


def test_every_response_and_request_has_rows():
    rng = random.Random(1)
    for spec in API.values():
        for cls in (spec.request, spec.response):
            for version in sized.points(versions(cls)):
                message = drawn(cls, version, rng)
                decode_both(cls, message.encode(version), version)
                assert_same_bytes(message, version)


def produce(version, partitions, records=b"batch"):
    return ProduceRequest.encode_rows[version]((None, -1, 9, [("t", ZERO_UUID, [(0, records)] * partitions)]))


def test_a_row_has_one_shape_in_every_version():
    for version in versions(ProduceRequest):
        topics = [("t" if version < 13 else "", ZERO_UUID, [(0, b"batch")])]
        assert ProduceRequest.decode_rows[version](produce(version, 1), 0, 2) == (None, -1, 9, topics)


@pytest.mark.parametrize("size", [0, 126, 127, 128, 16382, 16383, 16384, 1 << 21])
def test_records_are_views_of_the_frame(size):
    frame = produce(12, 2, bytes(size))
    [(_, _, partitions)] = ProduceRequest.decode_rows[12](memoryview(frame), 0, 3)[3]
    assert [(records.obj is frame, len(records)) for _, records in partitions] == [(True, size)] * 2


@pytest.mark.parametrize("version", [3, 9])
def test_the_bound_counts_topics_and_partitions_before_they_are_read(version):
    decode, data = ProduceRequest.decode_rows[version], produce(version, 200)
    assert len(decode(data, 0, 201)[3][0][2]) == 200
    for frame in (data, data[:-3]):
        with pytest.raises(TooManyEntriesError):
            decode(frame, 0, 200)


@pytest.mark.parametrize("cls", [ProduceRequest, FetchRequest], ids=["no tag is known", "some tags are known"])
def test_the_bound_counts_tagged_fields(cls):
    data = cls(unknown_tags=dict.fromkeys(range(10, 210), b"")).encode(12)
    assert cls.decode_rows[12](data, 0, 200) == cls.decode_rows[12](cls().encode(12), 0, 0)
    with pytest.raises(TooManyEntriesError):
        cls.decode_rows[12](data, 0, 199)


@pytest.mark.parametrize("cls", [OffsetCommitRequest, FetchResponse], ids=["no tag is known", "some tags are known"])
def test_tags_that_are_only_announced_are_malformed_and_not_too_many(cls):
    data = cls().encode(cls.MAX_VERSION)[:-1] + b"\xff\x7f"
    with pytest.raises(ProtocolError, match="ends too early"):
        cls.decode_rows[cls.MAX_VERSION](data, 0, len(data))


@pytest.mark.parametrize("version", versions(OffsetCommitRequest))
def test_one_unusual_partition_among_many_is_read(version):
    for odd in ("", None, "x", "\0\0"):
        for place in (0, 20, 39):
            partitions = [(index, 5, -1, -1, odd if index == place else "") for index in range(40)]
            data = OffsetCommitRequest.encode_rows[version](("g", -1, "", None, -1, [("t", ZERO_UUID, partitions)]))
            assert OffsetCommitRequest.decode_rows[version](data, 0, UNBOUNDED)[5][0][2] == partitions


@pytest.mark.parametrize("version", versions(FetchResponse))
def test_rows_may_come_encoded(version):
    def response(partitions):
        return FetchResponse.frame_rows[version](7, (0, 0, 0, [("t", ZERO_UUID, partitions)], ()))

    encode = element_encoder(FetchResponse, PartitionData, version)
    rows = [(index, 0, 1, 1, 0, None, None, None, (), -1, bytes(index)) for index in range(9)]
    assert response(PartlyEncoded(encode(row) if row[0] % 3 else row for row in rows)) == response(rows)


class Range:
    size = 3

    def read(self):
        raise AssertionError("the encoder has read the disk")


def test_file_ranges_and_large_records_stay_parts_of_the_frame():
    def response(*records):
        partitions = [(0, 0, 1, 1, 0, None, None, None, (), -1, each) for each in records]
        return FetchResponse.frame_rows[12](7, (0, 0, 0, [("t", ZERO_UUID, partitions)], ()))

    on_disk, large = Range(), bytes(100_000)
    first, second, between, fourth, last = response(b"small", on_disk, large)
    assert second is on_disk
    assert fourth is large
    assert first + b"abc" + between + large + last == b"".join(response(b"small", b"abc", large))
    assert len(response(b"small", bytearray(60_000))) == 1


@pytest.mark.parametrize(
    "topic", [("t", ZERO_UUID, [(0, 1 << 15)]), ("t", ZERO_UUID, [(0,)]), (None, ZERO_UUID, []), ("t", ZERO_UUID, None)]
)
def test_a_wrong_value_is_refused(topic):
    with pytest.raises(ProtocolError, match="OffsetCommitResponse v8 cannot be encoded"):
        OffsetCommitResponse.frame_rows[8](7, (0, [topic]))


def test_a_field_or_version_that_does_not_exist_is_refused():
    topics = [("t", ZERO_UUID, [(0, 6, -1, -1, -1, (), None, (1, 2))])]
    with pytest.raises(ProtocolError, match=r"v9 has no responses\.partition_responses\.current_leader"):
        ProduceResponse.frame_rows[9](7, (topics, 0, ()))
    with pytest.raises(ProtocolError, match="has no version 99"):
        ProduceRequest.decode_rows[99]


@pytest.mark.parametrize(
    "cls", [OffsetCommitValue, TransactionLogKey, TransactionLogValue], ids=lambda cls: cls.__name__
)
def test_the_row_of_a_stored_payload_must_fill_its_bytes(cls):
    def outcome(decode, data):
        try:
            return comparable(decode(data))
        except ProtocolError as error:
            return str(error)

    rng = random.Random(2)
    for version in [*versions(cls)] * sized.count(20):
        whole = drawn(cls, version, rng).encode_versioned(version)
        for data in (whole, whole + b"\0", whole[:1], damaged(whole, rng)):
            assert outcome(cls.row_of_versioned, data) == outcome(lambda each: row_of(cls.decode_versioned(each)), data)
