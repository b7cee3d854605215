"""The leader as a broker's fetchers see it: an ordinary round needs no message objects, and so no protocol codec."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from struct import Struct
from struct import error as struct_error
from typing import Any, Final, NamedTuple

from odradek.broker.replication.follower.leader_endpoint import RemoteLeader
from odradek.broker.replication.results import FetchPartitionData
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.codec.primitives import decode_unsigned_varint, encode_unsigned_varint
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.header import RequestHeader, decode_response
from odradek.network.protocol.messages.fetch import FetchResponse, PartitionData

FIRST_VERSION: Final = 15
"""From this version on, topics have ids, and the replica is named in a tagged field."""
_START: Final = Struct(">iiixii").pack  # wait, minimum and maximum bytes, no isolation, session id and epoch
_ROW: Final = Struct(">iiqiqix").pack
_END: Final = Struct(">5siqx").pack
_ONLY_REPLICA_STATE: Final = b"\x01\x01\x01\x01\x0d"  # nothing forgotten, no rack, and one field: tag 1, of 13 bytes
_RESPONSE_START: Final = Struct(">iBihi").unpack_from  # correlation id, tags, throttle time, error, session id
_HEAD: Final = Struct(">ihq8xqB4x")  # partition, error, high watermark, log start offset, aborted transactions
_new: Final = tuple.__new__


class _Divergence(NamedTuple):
    epoch: int
    end_offset: int


_NO_DIVERGENCE: Final = _Divergence(-1, -1)


class Answer(NamedTuple):
    """What a fetcher reads of a `PartitionData`."""

    error_code: int
    high_watermark: int
    log_start_offset: int
    records: Any
    diverging_epoch: _Divergence


def encode_request(
    limits: tuple[int, int, int],
    session: tuple[int, int],
    replica: tuple[int, int],
    partitions: Mapping[TopicPartition, FetchPartitionData],
) -> bytes:
    """The body of a request that forgets nothing. The `limits` are its wait, and its minimum and maximum bytes."""
    topics: dict[bytes, list[bytes]] = {}
    for tp, (topic_id, offset, log_start, max_bytes, leader_epoch, last_epoch) in partitions.items():
        topics.setdefault(topic_id, []).append(_ROW(tp[1], leader_epoch, offset, last_epoch, log_start, max_bytes))
    parts = [_START(*limits, *session), encode_unsigned_varint(len(topics) + 1)]
    for topic_id, rows in topics.items():
        parts += topic_id, encode_unsigned_varint(len(rows) + 1), *rows, b"\0"
    parts.append(_END(_ONLY_REPLICA_STATE, *replica))
    return b"".join(parts)


def parse_response(
    frame: memoryview, correlation_id: int, names: Mapping[bytes, str]
) -> tuple[int, dict[TopicPartition, Any]] | None:
    """The session id and each partition's `Answer`. None for a response with anything else, or with malformed bytes."""
    answers: dict[TopicPartition, Any] = {}
    try:
        found_id, tags, throttle_ms, error, session_id = _RESPONSE_START(frame)
        if found_id != correlation_id or tags or throttle_ms or error:
            return None
        topics, at = _length(frame, 15)
        for _ in range(topics):
            name = names[frame[at : at + 16].tobytes()]
            count, at = _length(frame, at + 16)
            for _ in range(count):
                number, error, mark, start, aborted = _HEAD.unpack_from(frame, at)
                size, at = _length(frame, at + _HEAD.size)
                if aborted > 1 or frame[at + size]:
                    return None
                answer = error, mark, start, frame[at : at + size], _NO_DIVERGENCE
                answers[_new(TopicPartition, (name, number))] = _new(Answer, answer)
                at += size + 1
            if frame[at]:
                return None
            at += 1
        return None if frame[at] or at + 1 != len(frame) else (session_id, answers)
    except (IndexError, KeyError, ValueError, struct_error, ProtocolError):
        return None


def _length(frame: memoryview, at: int) -> tuple[int, int]:
    low, high = frame[at], frame[at + 1]
    if 0 < low < 0x80:
        return low - 1, at + 1
    length, at = (low - 0x80 + (high << 7), at + 2) if low and high < 0x80 else decode_unsigned_varint(frame, at)
    if not length:
        raise ValueError("null")
    return length - 1, at


class QuickLeader(RemoteLeader):
    def fetch(
        self, wanted: Mapping[TopicPartition, FetchPartitionData], changed: Collection[TopicPartition]
    ) -> dict[TopicPartition, PartitionData]:
        """An ordinary response has an `Answer` in place of each `PartitionData`."""
        session = self._session
        to_send, forgotten, version = session.advance(wanted, changed, self._fetch_version)
        if forgotten or version < FIRST_VERSION:
            return self._fetch_message(session.message(to_send, forgotten), version)
        try:
            replica, connection = (self._broker_id, self._broker_epoch()), self._connected()
            body = encode_request(self._limits(), (session.id, session.epoch), replica, to_send)
            correlation_id, frame = connection.fetch(body, version)
            if (parsed := parse_response(frame, correlation_id, session.names)) is not None:
                return parsed[1] if session.follow(*parsed, False) else {}
            try:
                response = decode_response(RequestHeader(ApiKey.FETCH, version, correlation_id), frame)
            except ProtocolError:
                connection.close()
                raise
        except BaseException:
            session.on_failure()
            raise
        assert isinstance(response, FetchResponse)
        return self._answers_of(response, version)
