"""The part of a single-partition Produce request that a producer repeats, decoded once.

The body of such a request is a prefix (acks, timeout, topic), the partition index and one batch. A route holds what the
prefix means and the constant parts of a successful response. It depends on those bytes alone, so it never gets stale.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct
from typing import Final, NamedTuple

from odradek.broker.internal_topic_names import INTERNAL_TOPICS
from odradek.broker.requests.produce_topics import TOPIC_ID_BYTES, TOPIC_IDS_VERSION
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.header import RequestHeader, encode_response
from odradek.network.protocol.messages.produce import (
    PartitionProduceData,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)
from odradek.network.server.request import Request

MAX_ROUTES: Final = 4096
"""For each version; when there are more, all are dropped."""

_FIRST_VERSION: Final = 5  # from which every response has a log start offset
_LAST_VERSION: Final = 13
_FLEXIBLE: Final = ProduceRequest.FLEXIBLE_VERSION
# Position of the (last) byte of the topic name's length; the prefix ends so many bytes after that, plus its value.
_FLEXIBLE_LAYOUT: Final = 8, 1
_FIXED_LAYOUT: Final = 13, 5
_ID_LAYOUT: Final = 0, 8 + TOPIC_ID_BYTES + 1  # no name: the byte is that of the null transactional id, which is 0
_INDEX_AND_LENGTH: Final = Struct(">ii").unpack_from
_INDEX_AND_VARINT: Final = Struct(">iBB").unpack_from
_BATCH_START: Final = Struct(">8xi4xb4xh").unpack_from  # length, magic, attributes
_NO_TAGS: Final = b"\0\0\0"
_MIN_REST: Final = 4 + 1 + 61  # partition index, length, batch header
_PARTITION_FIELDS: Final = Struct(">ihqqq")  # index, error, base offset, log append time, log start offset
_MARKER: Final = 0x7FFEFDFC, 0, 0x7FFBFAF9F8F7F6F5, -1, -1  # as bytes it is not UTF-8, so no topic name contains it


class Route(NamedTuple):
    """A successful response is `pack(size, correlation id, head, index, 0, base offset, -1, log start, tail)`."""

    topic: str | bytes
    """Its name or, from version 13, its id."""
    acks: int
    timeout_ms: int
    pack: Callable[..., bytes]
    size: int
    head: bytes
    tail: bytes


class ProduceRoutes:
    """Safe from any thread: a route that two threads learn at once is stored twice."""

    def __init__(self, is_served: Callable[[int], bool] = lambda version: True) -> None:
        """A version that `is_served` once must stay so."""
        self._is_served = is_served
        self._versions: dict[int, tuple[dict[bytes, Route | None], bool, int, int]] = {
            version: ({}, version >= _FLEXIBLE, *_layout(version))
            for version in range(_FIRST_VERSION, _LAST_VERSION + 1)
        }

    def parse(self, request: Request) -> tuple[Route, int, bytes] | None:
        """Route, partition index and batch of a request of at most 16 KiB.

        None unless it has exactly one uncompressed, non-transactional batch of format 2 and no tagged fields.
        """
        frame, at, version = request.frame, request.body_offset, request.header.api_version
        if version not in self._versions:
            return None
        routes, is_flexible, name_at, behind = self._versions[version]
        if type(frame) is not bytes:
            frame = bytes(frame)
        size = len(frame)
        name_at += at
        if name_at >= size:
            return None
        end = name_at + frame[name_at] + behind
        try:
            route = routes[frame[at:end]]
        except KeyError:
            route = _learn(routes, request, frame[at:end]) if self._is_served(version) else None
        if route is None or end + _MIN_REST > size:
            return None
        if is_flexible:
            index, low, high = _INDEX_AND_VARINT(frame, end)
            if low < 0x80:
                start, length = end + 5, low - 1
            else:  # a longer varint announces more than the frame has
                start, length = end + 6, (high << 7) + low - 0x81
            if frame[start + length :] != _NO_TAGS:
                return None
        else:
            index, length = _INDEX_AND_LENGTH(frame, end)
            start = end + 8
            if start + length != size:
                return None
        if length < 61 or _BATCH_START(frame, start) != (length - 12, 2, 0):
            return None
        return route, index, frame[start : start + length]


def _layout(version: int) -> tuple[int, int]:
    if version >= TOPIC_IDS_VERSION:
        return _ID_LAYOUT
    return _FLEXIBLE_LAYOUT if version >= _FLEXIBLE else _FIXED_LAYOUT


def _learn(routes: dict[bytes, Route | None], request: Request, prefix: bytes) -> Route | None:
    try:
        message: ProduceRequest = request.message
    except ProtocolError:
        return None  # not stored: the fault may lie after the prefix
    if len(routes) >= MAX_ROUTES:
        routes.clear()
    route = routes[prefix] = _route(message, request.header, prefix)
    return route


def _route(message: ProduceRequest, header: RequestHeader, prefix: bytes) -> Route | None:
    if message.transactional_id is not None or message.acks not in (-1, 0, 1) or len(message.topic_data) != 1:
        return None
    (topic,) = message.topic_data
    if len(topic.partition_data) != 1 or topic.name in INTERNAL_TOPICS or not topic.name.isascii():
        return None
    # The prefix must be what the codec writes before the partition index: then its layout is as assumed.
    version = header.api_version
    index, _, base_offset, _, _ = _MARKER
    sample = ProduceRequest(acks=message.acks, timeout_ms=message.timeout_ms, topic_data=[
        type(topic)(name=topic.name, topic_id=topic.topic_id, partition_data=[PartitionProduceData(index=index)])
    ])  # fmt: skip
    if not sample.encode(version).startswith(prefix + index.to_bytes(4)):
        return None
    partition = PartitionProduceResponse(index=index, base_offset=base_offset)
    answer = TopicProduceResponse(name=topic.name, topic_id=topic.topic_id, partition_responses=[partition])
    response = ProduceResponse(responses=[answer])
    frame = encode_response(header, response)
    head, _, tail = frame[8:].partition(_PARTITION_FIELDS.pack(*_MARKER))
    pack = Struct(f">ii{len(head)}s{_PARTITION_FIELDS.format[1:]}{len(tail)}s").pack
    key = topic.topic_id if version >= TOPIC_IDS_VERSION else topic.name
    return Route(key, message.acks, message.timeout_ms, pack, len(frame) - 4, head, tail)
