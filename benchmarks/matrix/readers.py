"""Consumers that cost little CPU: Fetch 17 with an incremental session, encoded and parsed by hand.

As with real clients, a request names only the partitions whose position has changed. Every error code and the offset
of every batch is checked. Errors are raised as RuntimeError.
"""

from __future__ import annotations

import socket
import struct
from collections import deque
from collections.abc import Collection, Mapping, Sequence

from benchmarks.matrix.loop import Loop
from benchmarks.matrix.writers import Producer
from benchmarks.method.raw_clients import CLIENT_ID, FETCH_BYTES, FETCH_WAIT_MS, MODERN
from odradek.log.records.batch import HEADER_SIZE, LOG_OVERHEAD
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.messages.fetch import FetchRequest

_MAX_BYTES = 50 * 1024 * 1024
"""The default of fetch.max.bytes."""
_CLIENT = CLIENT_ID.encode()
_REQUEST = struct.Struct(f">ihhih{len(_CLIENT)}sxiiibii")
"""Size, header, wait, minimum and maximum bytes, isolation level, session id and epoch."""
_END = b"\x01\x01\x00"
"""No forgotten topics, no rack and no tags."""
_entry = struct.Struct(">iiqiqix").pack
_response = struct.Struct(">4xixihiB").unpack_from  # correlation id, throttle time, error, session id, topics + 1
_partition = struct.Struct(">ih24xB4xB").unpack_from  # index, error, aborted transactions + 1, start of the length
_batch = struct.Struct(">qi").unpack_from
_size = struct.Struct(">i").unpack_from


def _varint(data: memoryview, position: int) -> tuple[int, int]:
    value = shift = 0
    while (byte := data[position]) > 127:
        value, shift, position = value | (byte & 127) << shift, shift + 7, position + 1
    return value | byte << shift, position + 1


class Fetcher:
    """Reads partitions of one leader, in which every batch has `records` records."""

    _buffer = memoryview(bytearray(0))
    """Shared, because a response is read and parsed in one step."""

    def __init__(self, sock: socket.socket, topic: TopicMetadata, positions: Mapping[int, int], records: int) -> None:
        self.sockets = (sock,)
        self.positions = dict(positions)
        self.responses = self.received_bytes = 0
        self.payloads: Collection[bytes] | None = None
        """If set, the records of every batch must be one of these."""
        self._socket = sock
        self._topic_id = topic.topic_id
        self._epochs = {partition: topic.partitions[partition].leader_epoch for partition in positions}
        self._records = records
        self._changed = list(positions)
        self._session = 0

    def send(self) -> None:
        changed, positions, epochs = self._changed, self.positions, self._epochs
        topics = b"\x01"
        if changed:
            entries = [_entry(each, epochs[each], positions[each], -1, -1, FETCH_BYTES) for each in changed]
            count = len(changed) + 1
            length = bytes((count,) if count < 128 else (count & 127 | 128, count >> 7))
            topics = b"".join((b"\x02", self._topic_id, length, *entries, b"\x00"))
        size, number = _REQUEST.size + len(topics) + len(_END) - 4, self.responses
        start = _REQUEST.pack(
            size, FetchRequest.API_KEY, MODERN.fetch, number, len(_CLIENT), _CLIENT,
            FETCH_WAIT_MS, 1, _MAX_BYTES, 0, self._session, number,
        )  # fmt: skip
        self._socket.sendall(start + topics + _END)

    def receive(self) -> int:
        """Read one response, check it and advance `positions`. Returns the number of records."""
        data = self._read()
        correlation, throttle_ms, error, session, topics = _response(data)
        if error or throttle_ms or not session or correlation != self.responses:
            raise RuntimeError(f"a fetch response with error {error}, throttle time {throttle_ms}, session {session}")
        self._session = session
        self.responses += 1
        changed = self._changed = []
        positions, records, payloads = self.positions, self._records, self.payloads
        at, total, taken = 20, 0, 0
        for _ in range(topics - 1):
            partitions, at = _varint(data, at + 16)
            for _ in range(partitions - 1):
                partition, error, aborted, length = _partition(data, at)
                if error or aborted > 1:
                    raise RuntimeError(f"a fetch of partition {partition} with error {error} or aborted transactions")
                length, at = _varint(data, at + 35) if length > 127 else (length, at + 36)
                start, end = at, at + length - 1 if length else at
                position = first = positions[partition]
                while at + HEADER_SIZE <= end:
                    offset, size = _batch(data, at)
                    if (after := at + LOG_OVERHEAD + size) > end:
                        break  # a partial batch
                    if offset != position:
                        raise RuntimeError(f"partition {partition} returned offset {offset} instead of {position}")
                    if payloads is not None and bytes(data[at + HEADER_SIZE : after]) not in payloads:
                        raise RuntimeError(f"partition {partition} has records at {offset} that nobody wrote")
                    position += records
                    at = after
                if position != first:
                    positions[partition] = position
                    changed.append(partition)
                    total += position - first
                    taken += at - start
                at = end + 1
            at += 1
        self.received_bytes += taken
        return total

    def _read(self) -> memoryview:
        data, size, wanted = Fetcher._buffer, 0, 4
        while size < wanted:
            if wanted > len(data):
                larger = Fetcher._buffer = memoryview(bytearray(max(2 * wanted, FETCH_BYTES)))
                larger[:size], data = data[:size], larger
            if not (count := self._socket.recv_into(data[size:])):
                raise RuntimeError("the broker closed a connection")
            size += count
            if size >= 4:
                wanted = 4 + _size(data)[0]
        return data[:size]


class Rereader(Fetcher):
    """Reads from offset 0 to `end`, again and again."""

    def __init__(
        self, sock: socket.socket, topic: TopicMetadata, partitions: Sequence[int], records: int, end: int
    ) -> None:
        super().__init__(sock, topic, dict.fromkeys(partitions, 0), records)
        self._end = end

    def step(self, loop: Loop) -> None:
        if not self.receive():
            raise RuntimeError(f"a fetch at {self.positions} returned no records, though the end is {self._end}")
        for partition in self._changed:
            if self.positions[partition] == self._end:
                self.positions[partition] = 0
        if loop.continues:
            self.send()
        else:
            loop.active -= 1


class Lag:
    """Holds producers back while consumers are behind, so that a broker gains nothing by neglecting fetches."""

    def __init__(self, deliveries: int, requests: int) -> None:
        """One request causes `deliveries` deliveries of a record; consumers may be `requests` requests behind."""
        self.deliveries = deliveries
        self.limit = deliveries * requests
        self.undelivered = 0
        self.held: deque[Producer] = deque()


class PacedProducer(Producer):
    """A producer that waits for the consumers."""

    lag: Lag

    def step(self, loop: Loop) -> None:
        if not self._receive(loop):
            return
        lag = self.lag
        lag.undelivered += lag.deliveries
        if not loop.continues:
            loop.active -= 1
        elif lag.undelivered > lag.limit:
            lag.held.append(self)
        else:
            self.send()


class Tailer(Fetcher):
    """A consumer at the end of its partitions, which always has a fetch in flight."""

    lag: Lag

    def step(self, loop: Loop) -> None:
        lag = self.lag
        lag.undelivered -= self.receive()
        self.send()
        while lag.held and lag.undelivered <= lag.limit:
            lag.held.popleft().send()
