"""Reading an OffsetCommit request into columns, and encoding the response to one that succeeds. No rule lives here.

The protocol codec spends most of a commit's time on an object for each partition. `parse_commit` unpacks a topic's
partitions in one call instead, which needs them to be equally long. It leaves every other request, and with that every
malformed one, to the codec.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import repeat
from struct import Struct
from struct import error as StructError
from typing import Any, Final, NamedTuple

from odradek.broker.coordinators.groups.group_offsets import Committer
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitRequestTopic
from odradek.network.server.requests.request import Request

FIRST_VERSION_WITH_TOPIC_IDS: Final = 10

Topic = tuple[Any, Sequence[int], Sequence[int], Iterable[int], Iterable[str], Iterable[int]]
"""The name (from version 10 the id), and the partitions' indexes, offsets, leader epochs, metadata and timestamps."""
_Rows = Callable[[bytes], Iterator[tuple[Any, ...]]]

_FLEXIBLE: Final = OffsetCommitRequest.FLEXIBLE_VERSION
_MAX_CACHED_BYTES: Final = 512
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor
_ABSENT: Final = repeat(-1)
_INT16: Final = Struct(">h").unpack_from
_UINT16: Final = Struct(">H").unpack_from
_INT32: Final = Struct(">i").unpack_from
_RESULT: Final = Struct(">i2x").pack
_FLEXIBLE_RESULT: Final = Struct(">i3x").pack
_NO_METADATA: Final = repeat("")
_EMPTY: Final = {False: (b"\0\0", b"\xff\xff"), True: (b"\1\0", b"\0\0")}
"""The end of a partition whose metadata is empty or null, by whether the version is flexible."""


class ParsedCommit(NamedTuple):
    committer: Committer
    retention_ms: int
    topics: list[Topic]
    response: bytes | None
    """The response without errors, from the correlation id's end on; None if the codec has to encode it."""
    positions: Sequence[range] = ()
    """Of each topic's offsets in the frame; empty if the codec has read the request."""
    frame: bytes = b""


class _IrregularError(Exception):
    """The request has tagged fields, repetitions, an empty list, or partitions of different lengths."""


def parse_commit(request: Request) -> ParsedCommit:
    """Raises ProtocolError for a malformed body."""
    frame, version = request.frame, request.header.api_version
    if version >= 2:
        try:
            unpack = _unpack_flexible if version >= _FLEXIBLE else _unpack_classic
            return unpack(frame if type(frame) is bytes else bytes(frame), request.body_offset, version)
        except (_IrregularError, IndexError, UnicodeError, StructError, ProtocolError):
            pass
    return from_message(request.message, version)


def from_message(message: OffsetCommitRequest, version: int) -> ParsedCommit:
    """The columns of a request that the codec has decoded."""
    committer = Committer(
        message.group_id,
        message.member_id,
        message.group_instance_id,
        message.generation_id_or_member_epoch,
        knows_epochs=version >= 9,
    )
    topics = [_columns(topic, version) for topic in message.topics]
    return ParsedCommit(committer, message.retention_time_ms, topics, None)


def layout_of(parsed: ParsedCommit, start: int) -> Struct:
    """Cuts the body of a request with `positions` into its offsets and, around each, the other bytes."""
    fields = f">{start}x"
    for each in parsed.positions:
        fields += f"{each.start - start}sq" + f"{each.step - 8}sq" * (len(each) - 1)
        start = each[-1] + 8
    return Struct(f"{fields}{len(parsed.frame) - start}s")


def _columns(topic: OffsetCommitRequestTopic, version: int) -> Topic:
    partitions = topic.partitions
    return (
        topic.topic_id if version >= FIRST_VERSION_WITH_TOPIC_IDS else topic.name,
        [each.partition_index for each in partitions],
        [each.committed_offset for each in partitions],
        [each.committed_leader_epoch for each in partitions],
        [each.committed_metadata or "" for each in partitions],
        [each.commit_timestamp for each in partitions],
    )


def _unpack_flexible(frame: bytes, start: int, version: int) -> ParsedCommit:
    at = start + frame[start] + 4
    at += frame[at]
    at += frame[at] or 1
    count, end = frame[at] - 1, at + 1
    if at - start > _MAX_CACHED_BYTES or not 0 < count < 127:
        raise _IrregularError
    committer, _ = _committer(frame[start:at], version)
    response = b"\0\0\0\0\0" + frame[at:end]  # after the header's tagged fields and the throttle time
    topics: list[Topic] = []
    positions = []
    name: str | bytes
    while count:
        start = end
        if version >= FIRST_VERSION_WITH_TOPIC_IDS:
            at = start + 16
            name = frame[start:at]
        elif 0 < frame[start] < 128:
            at = start + frame[start]
            name = frame[start + 1 : at].decode()
        else:
            raise _IrregularError
        size, at = frame[at] - 1, at + 1
        if size >= 127:
            if not 0 < frame[at] < 128:
                raise _IrregularError
            size, at = size - 128 + (frame[at] << 7), at + 1
        width = 17 + (frame[at + 16] or 1)
        end = at + size * width
        if size <= 0 or frame[end]:
            raise _IrregularError
        topic = _topic(name, frame[at:end], size, _rows(width, True), True)
        topics.append(topic)
        positions.append(range(at + 4, end, width))
        response += frame[start:at] + b"".join(map(_FLEXIBLE_RESULT, topic[1])) + b"\0"
        count, end = count - 1, end + 1
    if frame[end] or (len(topics) > 1 and _repeats_a_topic(topics)):
        raise _IrregularError
    return _new(ParsedCommit, (committer, -1, topics, response + b"\0", positions, frame))


def _unpack_classic(frame: bytes, start: int, version: int) -> ParsedCommit:
    at = start + _UINT16(frame, start)[0] + 6
    at += _UINT16(frame, at)[0] + (10 if version <= 4 else 2)
    if version == 7:
        at += max(_INT16(frame, at)[0], 0) + 2
    (count,), end = _INT32(frame, at), at + 4
    if at - start > _MAX_CACHED_BYTES or count <= 0:
        raise _IrregularError
    committer, retention_ms = _committer(frame[start:at], version)
    response = (b"\0\0\0\0" if version >= 3 else b"") + frame[at:end]
    topics: list[Topic] = []
    positions = []
    has_epochs = version >= 6
    fixed = 18 if has_epochs else 14
    while count:
        start, (length,) = end, _INT16(frame, end)
        at = start + length + 6
        if length < 0 or (size := _INT32(frame, at - 4)[0]) <= 0:
            raise _IrregularError
        width = fixed + max(_INT16(frame, at + fixed - 2)[0], 0)
        end = at + size * width
        topic = _topic(frame[start + 2 : at - 4].decode(), frame[at:end], size, _rows(width, has_epochs), False)
        topics.append(topic if has_epochs else (*topic[:3], _ABSENT, *topic[4:]))
        positions.append(range(at + 4, end, width))
        response += frame[start:at] + b"".join(map(_RESULT, topic[1]))
        count -= 1
    if len(topics) > 1 and _repeats_a_topic(topics):
        raise _IrregularError
    return _new(ParsedCommit, (committer, retention_ms, topics, response, positions, frame))


@lru_cache(maxsize=8192)
def _committer(start: bytes, version: int) -> tuple[Committer, int]:
    """The committer and the retention time, from the bytes that precede a request's topics."""
    body = start + (b"\1\0" if version >= _FLEXIBLE else b"\0\0\0\0")
    message, end = OffsetCommitRequest.decode_from(body, 0, version)
    if end != len(body) or message.topics or message.unknown_tags:
        raise _IrregularError
    parsed = from_message(message, version)
    return parsed.committer, parsed.retention_ms


@lru_cache(maxsize=256)
def _rows(width: int, has_epochs: bool) -> _Rows:
    """Unpacks partitions of `width` bytes into the index, the offset, the leader epoch and the remaining bytes."""
    return Struct(f">iqi{width - 16}s" if has_epochs else f">iq0s{width - 12}s").iter_unpack


def _topic(name: str | bytes, partitions: bytes, size: int, rows: _Rows, is_flexible: bool) -> Topic:
    if not partitions:
        raise _IrregularError
    indexes, offsets, epochs, ends = zip(*rows(partitions))  # noqa: B905  (the keyword makes the call slower)
    if len(set(indexes)) != size:
        raise _IrregularError
    metadata: Iterable[str] = _NO_METADATA
    if ends[0] not in _EMPTY[is_flexible] or ends.count(ends[0]) != size:
        metadata = [_metadata(end, is_flexible) for end in ends]
    return name, indexes, offsets, epochs, metadata, _ABSENT


def _metadata(end: bytes, is_flexible: bool) -> str:
    """The metadata, which must fill the end of its partition exactly."""
    if end in _EMPTY[is_flexible]:
        return ""
    if is_flexible and end[0] == len(end) - 1 < 128 and not end[-1]:
        return end[1:-1].decode()
    if not is_flexible and _INT16(end)[0] == len(end) - 2:
        return end[2:].decode()
    raise _IrregularError


def _repeats_a_topic(topics: list[Topic]) -> bool:
    return len({topic[0] for topic in topics}) != len(topics)
