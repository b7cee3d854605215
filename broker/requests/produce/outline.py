"""How much a Produce holds, told without decoding it.

A decoded request has an object for each topic and partition. Who only wants to know whether there are very many walks
over the lengths instead, and stops at the bound.
"""

from __future__ import annotations

from odradek.broker.requests.produce.topic_ids import TOPIC_ID_BYTES, TOPIC_IDS_VERSION
from odradek.network.protocol.codec.primitives import decode_unsigned_varint, tag_header
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.produce import ProduceRequest

_FIRST_WITH_TRANSACTIONAL_ID = 3
_ACKS_AND_TIMEOUT = 2 + 4
_INDEX = 4
_STRING, _ARRAY = 2, 4
"""The bytes of a length, unless the version is flexible. Records have that of an array."""
MAX_TAGS = 100
"""In one place. None is defined; a request with more is not looked into further."""


def has_more_than(count: int, body: memoryview, version: int) -> bool:
    """Whether the topics, partitions and tagged fields of a Produce request are more than `count` together.

    `body` is what follows the header, in the layout of `version`. Little more than `count` of them are looked at.
    Raises ProtocolError or IndexError when a length leads beyond the end, or tagged fields are more than `MAX_TAGS`.
    """
    outline = _Outline(body, flexible=version >= ProduceRequest.FLEXIBLE_VERSION)
    if version >= _FIRST_WITH_TRANSACTIONAL_ID:
        outline.pass_bytes(outline.length(_STRING))
    outline.pass_bytes(_ACKS_AND_TIMEOUT)
    topics = outline.length(_ARRAY)
    left = count - topics
    for _ in range(topics):
        if left < 0:
            return True
        if version >= TOPIC_IDS_VERSION:
            outline.pass_bytes(TOPIC_ID_BYTES)
        else:
            outline.pass_bytes(outline.length(_STRING))
        partitions = outline.length(_ARRAY)
        left -= partitions
        if left < 0:
            return True
        for _ in range(partitions):
            outline.pass_bytes(_INDEX)
            outline.pass_bytes(outline.length(_ARRAY))
            left -= outline.pass_tags()
            if left < 0:
                return True
        left -= outline.pass_tags()
    return left < 0


class _Outline:
    """A position in a message of which only the lengths are read."""

    __slots__ = ("at", "body", "flexible")

    def __init__(self, body: memoryview, flexible: bool) -> None:
        self.body = body
        self.flexible = flexible
        self.at = 0

    def pass_bytes(self, size: int) -> None:
        self.at += size
        if self.at > len(self.body):
            raise ProtocolError("the Produce request is truncated")

    def length(self, size: int) -> int:
        """Of a string, an array or records; 0 for null."""
        if self.flexible:
            length, self.at = decode_unsigned_varint(self.body, self.at)
            return max(length - 1, 0)
        at = self.at
        self.pass_bytes(size)
        return max(int.from_bytes(self.body[at : self.at], signed=True), 0)

    def pass_tags(self) -> int:
        """How many there are; Kafka's clients send none."""
        if not self.flexible:
            return 0
        tags, self.at = decode_unsigned_varint(self.body, self.at)
        if tags > MAX_TAGS:
            raise ProtocolError(f"too many tagged fields: {tags}")
        for _ in range(tags):
            _, _, self.at = tag_header(self.body, self.at, len(self.body))
        return tags
