"""A producer, a committer and a fetcher that cost little CPU, each with one connection and one request in flight.

A request is encoded once. Before each send, only the fields that a real client advances are overwritten: correlation
id, timestamps, sequence, CRC, offset and session epoch. A response is checked at fixed positions, and is decoded only
when it does not look like a success. Errors are raised as RuntimeError.
"""

from __future__ import annotations

import socket
import ssl
import struct
from dataclasses import dataclass
from typing import Any

from crc32c import crc32c

from odradek.log.records.batch import HEADER_SIZE
from odradek.network.protocol.header import RequestHeader, decode_response, encode_request, encode_response
from odradek.network.protocol.message import Request, Response
from odradek.network.protocol.messages import fetch, offset_commit, produce

WAIT_S = 30
CLIENT_ID = "benchmark"
FETCH_WAIT_MS = 500
FETCH_BYTES = 1024 * 1024
"""The defaults of fetch.max.wait.ms and max.partition.fetch.bytes."""

_FIRST_FLEXIBLE_FETCH = 12
_MARK = b"\x7a\x5b\x3c\x1d\x6e\x4f\x20\x71"
"""Encoded in a field to find the field's position."""
_MARK_16, _MARK_32, _MARK_64 = (int.from_bytes(_MARK[:size], "big") for size in (2, 4, 8))

_CORRELATION_AT = 8
_CRC_AT, _ATTRIBUTES_AT, _TIMESTAMPS_AT, _COUNT_AT = 17, 21, 27, 57
"""Positions in a record batch."""

_put_int = struct.Struct(">i").pack_into
_put_long = struct.Struct(">q").pack_into
_put_crc = struct.Struct(">I").pack_into
_put_stamp = struct.Struct(">qqqhi").pack_into  # first and maximum timestamp, producer id, epoch, base sequence
_get_int = struct.Struct(">i").unpack_from
_get_long = struct.Struct(">q").unpack_from


@dataclass(frozen=True)
class Versions:
    """The request versions of a client."""

    produce: int
    offset_commit: int
    fetch: int


CLASSIC = Versions(produce=7, offset_commit=7, fetch=11)
"""Without flexible fields."""
MODERN = Versions(produce=11, offset_commit=9, fetch=17)
"""The newest that Odradek and Kafka 3.9.1 both serve."""


def connect(host: str, port: int, tls: ssl.SSLContext | None = None) -> socket.socket:
    """A blocking socket with timeouts in the kernel: Python's own cost a poll for every call."""
    sock = socket.create_connection((host, port), WAIT_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
        sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", WAIT_S, 0))
    if tls is not None:
        sock = tls.wrap_socket(sock, server_hostname=host)
    sock.settimeout(None)
    return sock


def records_in(batch: bytes) -> int:
    count: int = _get_int(batch, _COUNT_AT)[0]
    return count


class Client:
    """One connection and its request."""

    def __init__(self, sock: socket.socket, request: Request, version: int) -> None:
        self.socket = sock
        self._header = RequestHeader(request.API_KEY, version, 0, CLIENT_ID)
        self._frame = bytearray(encode_request(self._header, request))
        self._correlation = 0

    def _decode(self, data: bytes | memoryview) -> Any:
        self._header.correlation_id = self._correlation
        return decode_response(self._header, data[4:])


class Writer(Client):
    """A client whose successful responses have a fixed size. `acknowledged` counts them."""

    def __init__(self, sock: socket.socket, request: Request, version: int, marked: Response) -> None:
        """`marked` is a successful response with `_MARK_16` as its error code."""
        super().__init__(sock, request, version)
        self.acknowledged = 0
        encoded = encode_response(self._header, marked)
        self._size = len(encoded)
        self._fields = struct.Struct(f">ii{encoded.rindex(_MARK[:2]) - 8}xh").unpack_from

    def send(self, now_ms: int) -> None:
        raise NotImplementedError

    def receive(self) -> None:
        """Read one response and check it."""
        data = self.socket.recv(400)
        size = self._size
        if len(data) != size or self._fields(data) != (size - 4, self._correlation, 0):
            self._receive_rest(data)
        self.acknowledged += 1

    def _receive_rest(self, data: bytes) -> None:
        while len(data) < 4 or len(data) < 4 + _get_int(data)[0]:
            if not (more := self.socket.recv(65536)):
                raise RuntimeError("the broker closed a connection")
            data += more
        if len(data) != self._size or self._fields(data) != (self._size - 4, self._correlation, 0):
            raise RuntimeError(f"an error response: {self._decode(data)}")


class Producer(Writer):
    """Sends one batch to one partition again and again. With a producer id it is idempotent."""

    def __init__(
        self,
        sock: socket.socket,
        version: int,
        topic: str,
        partition: int,
        batch: bytes,
        acks: int,
        producer: tuple[int, int] = (-1, -1),
    ) -> None:
        """`producer` is the id and epoch from InitProducerId."""
        data = produce.TopicProduceData(
            name=topic, partition_data=[produce.PartitionProduceData(index=partition, records=batch)]
        )
        result = produce.PartitionProduceResponse(index=partition, error_code=_MARK_16, base_offset=0)
        marked = produce.ProduceResponse(
            responses=[produce.TopicProduceResponse(name=topic, partition_responses=[result])]
        )
        request = produce.ProduceRequest(acks=acks, timeout_ms=WAIT_S * 1000, topic_data=[data])
        super().__init__(sock, request, version, marked)
        self.partition = partition
        start = self._frame.index(batch[:HEADER_SIZE])
        self._batch = memoryview(self._frame)[start : start + len(batch)]
        self._checked = self._batch[_ATTRIBUTES_AT:]
        self._id, self._epoch = producer
        self._sequence, self._step = (0, records_in(batch)) if self._id >= 0 else (-1, 0)

    def send(self, now_ms: int) -> None:
        self._correlation += 1
        _put_int(self._frame, _CORRELATION_AT, self._correlation)
        _put_stamp(self._batch, _TIMESTAMPS_AT, now_ms, now_ms, self._id, self._epoch, self._sequence)
        _put_crc(self._batch, _CRC_AT, crc32c(self._checked))
        self._sequence += self._step
        self.socket.sendall(self._frame)


class Committer(Writer):
    """Commits the offsets 1, 2, 3 and so on of partition 0, as a consumer with a manual assignment."""

    def __init__(self, sock: socket.socket, version: int, group: str, topic: str) -> None:
        entry = offset_commit.OffsetCommitRequestPartition(
            partition_index=0, committed_offset=_MARK_64, committed_metadata=""
        )
        topics = [offset_commit.OffsetCommitRequestTopic(name=topic, partitions=[entry])]
        result = offset_commit.OffsetCommitResponsePartition(partition_index=0, error_code=_MARK_16)
        marked = offset_commit.OffsetCommitResponse(
            topics=[offset_commit.OffsetCommitResponseTopic(name=topic, partitions=[result])]
        )
        super().__init__(sock, offset_commit.OffsetCommitRequest(group_id=group, topics=topics), version, marked)
        self.group = group
        self._offset_at = self._frame.rindex(_MARK)

    def send(self, now_ms: int) -> None:
        self._correlation += 1
        _put_int(self._frame, _CORRELATION_AT, self._correlation)
        _put_long(self._frame, self._offset_at, self._correlation)
        self.socket.sendall(self._frame)


class Fetcher(Client):
    """Reads one partition in which every batch has the size and record count of `batch`. `offset` is its position.

    With flexible versions it uses a fetch session. It checks the offsets of the first and last batch of a response.
    """

    def __init__(
        self, sock: socket.socket, version: int, topic: str, topic_id: bytes, partition: int, batch: bytes
    ) -> None:
        self._is_flexible = version >= _FIRST_FLEXIBLE_FETCH
        entry = fetch.FetchPartition(partition=partition, fetch_offset=_MARK_64, partition_max_bytes=FETCH_BYTES)
        request = fetch.FetchRequest(
            max_wait_ms=FETCH_WAIT_MS,
            min_bytes=1,
            session_id=_MARK_32,
            topics=[fetch.FetchTopic(topic=topic, topic_id=topic_id, partitions=[entry])],
        )
        super().__init__(sock, request, version)
        self.partition = partition
        self.offset = 0
        self._session_at, self._offset_at = self._frame.index(_MARK[:4]), self._frame.rindex(_MARK)
        self._session, self._epoch = (0, 0) if self._is_flexible else (0, -1)
        self._batch_bytes, self._batch_records = len(batch), records_in(batch)
        self._buffer = memoryview(bytearray(max(FETCH_BYTES, len(batch)) + 1024))
        data = fetch.PartitionData(partition_index=partition, error_code=_MARK_16, high_watermark=0, records=_MARK)
        topics = [fetch.FetchableTopicResponse(topic=topic, topic_id=bytes(16), partitions=[data])]
        encoded = encode_response(self._header, fetch.FetchResponse(session_id=0, responses=topics))
        self._length_at = encoded.rindex(_MARK) - (1 if self._is_flexible else 4)
        start = struct.Struct(">4xi5xhi" if self._is_flexible else ">4xi4xhi")
        self._fields = struct.Struct(f"{start.format}{encoded.index(_MARK[:2]) - start.size}xh").unpack_from

    def send(self) -> None:
        self._correlation += 1
        frame = self._frame
        _put_int(frame, _CORRELATION_AT, self._correlation)
        _put_int(frame, self._session_at, self._session)
        _put_int(frame, self._session_at + 4, self._epoch)
        _put_long(frame, self._offset_at, self.offset)
        self.socket.sendall(frame)

    def receive(self) -> int:
        """Read one response, check it and advance `offset`. Returns the number of records."""
        buffer = self._buffer
        size = 0
        while size < 4 or size < 4 + _get_int(buffer)[0]:
            if not (count := self.socket.recv_into(buffer[size:])):
                raise RuntimeError("the broker closed a connection")
            size += count
        has_partition = size > self._length_at
        if self._epoch == 0 or not has_partition or self._fields(buffer) != (self._correlation, 0, self._session, 0):
            self._check(size)
        if self._is_flexible:
            self._epoch += 1
        return self._advance(size) if has_partition else 0

    def _check(self, size: int) -> None:
        response = self._decode(self._buffer[:size])
        codes = [response.error_code, *(each.error_code for topic in response.responses for each in topic.partitions)]
        if any(codes):
            raise RuntimeError(f"a fetch response with the error codes {codes}")
        if self._is_flexible and not response.session_id:
            raise RuntimeError("the broker created no fetch session")
        self._session = response.session_id

    def _advance(self, size: int) -> int:
        buffer, start = self._buffer, self._length_at
        if self._is_flexible:
            while buffer[start] & 0x80:
                start += 1
            start += 1
        else:
            start += 4
        # What follows the last whole batch is a partial batch, three empty tag sections, or both.
        batches = (size - start - (3 if self._is_flexible else 0)) // self._batch_bytes
        if batches <= 0:
            return 0
        records = batches * self._batch_records
        (first,), (last,) = _get_long(buffer, start), _get_long(buffer, start + (batches - 1) * self._batch_bytes)
        if first != self.offset or last != first + records - self._batch_records:
            raise RuntimeError(f"a fetch at {self.offset} returned {batches} batches from {first} to {last}")
        self.offset += records
        return records
