"""The topics and partitions that a reader's requests have named."""

from __future__ import annotations

from typing import Any, Final

from odradek.broker.replication.results import FetchPartitionData, LogReadResult
from odradek.broker.requests.fetch.subscriptions import Reader, Subscription
from odradek.broker.requests.fetch_session_cache import PartitionKey
from odradek.network.protocol.codec.rows import Row

_new: Final = tuple.__new__


class Topic:
    """A reader's partitions of one topic. The name is None while its id is unknown."""

    __slots__ = ("by_row", "id", "name", "readable", "standing", "wanted")

    def __init__(self, name: str | None, topic_id: bytes) -> None:
        self.name, self.id = name, topic_id
        self.wanted: dict[int, CachedPartition] = {}
        self.by_row: dict[Row, CachedPartition] = {}
        """Only a connection's reader uses it."""
        self.standing: object = None
        """What decided which of the partitions may be read."""
        self.readable = 0


class CachedPartition(Subscription):
    """A subscription with what its requests ask for, and what its responses have said."""

    __slots__ = ("data", "encoded", "high_watermark", "key", "log_start_offset", "result", "row", "topic")

    row: Row
    """As the request has it. `data` has the same in the form that a read takes."""
    data: FetchPartitionData
    result: LogReadResult
    """Of a connection's reader: the last result without records. `encoded` is its part of a response."""

    def __init__(self, reader: Reader[Any], rank: int, topic: Topic, number: int) -> None:
        super().__init__(reader, rank)
        self.topic = topic
        self.key = _new(PartitionKey, (topic.name, topic.id, number))
        self.high_watermark = self.log_start_offset = -1
        self.row, self.encoded = (), b""
