"""Producers and committers that cost little CPU.

Requests are encoded in advance; only correlation ids, sequences, CRCs and offsets are overwritten. All error codes and
the throttle time of a response are read at fixed positions in one call. Errors are raised as RuntimeError.
"""

from __future__ import annotations

import itertools
import re
import socket
import struct
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from crc32c import crc32c

from benchmarks.matrix.groups import Member
from benchmarks.matrix.loop import Loop
from benchmarks.method.raw_clients import CLIENT_ID, MODERN, WAIT_S, records_in
from odradek.log.records.batch import ATTRIBUTES_OFFSET, CRC_OFFSET, HEADER_SIZE
from odradek.network.protocol.api import API
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader, decode_response, encode_request, encode_response
from odradek.network.protocol.message import Request, Response
from odradek.network.protocol.messages import add_partitions_to_txn, end_txn, offset_commit, produce

ADD_PARTITIONS_VERSION, END_TXN_VERSION = 3, 4
"""The newest that clients send to Kafka 3.9.1."""
NO_PRODUCER = (-1, -1)
Leaders = socket.socket | Mapping[int, socket.socket]
"""The connection to the leader of all partitions, or to that of each."""

_ERROR, _THROTTLE, _OFFSET = b"\x7a\x7b", b"\x7c\x7d\x7e\x7f", b"\x7a\x5b\x3c\x1d\x6e\x4f\x20\x71"
"""Encoded in a field to find the field's position."""
_ERROR_MARK, _THROTTLE_MARK, _OFFSET_MARK = (int.from_bytes(mark) for mark in (_ERROR, _THROTTLE, _OFFSET))
_CORRELATION_AT, _PRODUCER_AT, _SEQUENCE_AT = 8, 43, 53

_put_int = struct.Struct(">i").pack_into
_put_long = struct.Struct(">q").pack_into
_put_crc = struct.Struct(">I").pack_into


class ErrorResponse(RuntimeError):
    """A response with an error code or a throttle time."""

    def __init__(self, response: Any) -> None:
        self.codes = {ErrorCode.of(code) for code in API[response.API_KEY].error_codes(response)} - {ErrorCode.NONE}
        names = ", ".join(sorted(code.name for code in self.codes)) or "no error"
        super().__init__(
            f"{type(response).__name__} with {names} and a throttle time of {response.throttle_time_ms} ms"
        )


class Channel:
    """A connection for one type of request, whose successful responses all have the layout of `marked`."""

    def __init__(self, sock: socket.socket, version: int, marked: Response) -> None:
        self.socket = sock
        self._header = RequestHeader(marked.API_KEY, version, 0, CLIENT_ID)
        encoded = encode_response(self._header, marked)
        layout, end = ">ii", 8
        marks = list(re.finditer(re.escape(_THROTTLE) + b"|" + re.escape(_ERROR), encoded))
        for mark in marks:
            layout += f"{mark.start() - end}x{'h' if mark[0] == _ERROR else 'i'}"
            end = mark.end()
        self._fields = struct.Struct(layout).unpack_from
        self._size = len(encoded)
        self._zeros = (0,) * len(marks)
        self._correlation = 0

    def frame(self, request: Request) -> bytearray:
        return bytearray(encode_request(self._header, request))

    def send(self, frame: bytearray) -> None:
        self._correlation += 1
        _put_int(frame, _CORRELATION_AT, self._correlation)
        self.socket.sendall(frame)

    def receive(self) -> None:
        """Read one response. Raises ErrorResponse unless it is a success."""
        size = self._size
        data = self.socket.recv(size)
        if len(data) != size or self._fields(data) != (size - 4, self._correlation, *self._zeros):
            while len(data) < 4 or len(data) < 4 + int.from_bytes(data[:4]):
                if not (more := self.socket.recv(65536)):
                    raise RuntimeError("the broker closed a connection")
                data += more
            if len(data) != size or self._fields(data) != (size - 4, self._correlation, *self._zeros):
                self._header.correlation_id = self._correlation
                raise ErrorResponse(decode_response(self._header, data[4:]))


class Producer:
    """Sends its requests in rotation with acks=all. With a producer id it is idempotent.

    A request for several leaders is split. Its parts are sent together, and it counts when all are acknowledged.
    """

    def __init__(
        self,
        sock: Leaders,
        topic: str,
        requests: Sequence[Mapping[int, bytes]],
        identity: tuple[int, int] = NO_PRODUCER,
        transactional_id: str | None = None,
    ) -> None:
        """A request has a batch for each of its partitions. All have equally many, with equally many records."""
        self.acknowledged = 0
        self._requests = requests
        self._records = records_in(next(iter(requests[0].values())))
        self._sequences = dict.fromkeys(itertools.chain(*requests), 0)
        leaders = sock if isinstance(sock, Mapping) else dict.fromkeys(self._sequences, sock)
        self.sockets = tuple(dict.fromkeys(leaders.values()))
        self._parts = [
            [
                self._encode(leader, topic, batches, identity, transactional_id)
                for leader in self.sockets
                if (batches := {index: batch for index, batch in request.items() if leaders[index] is leader})
            ]
            for request in requests
        ]
        self._rotation = itertools.cycle(self._parts)
        self._unanswered: dict[int, Channel] = {}

    def _encode(
        self,
        sock: socket.socket,
        topic: str,
        batches: Mapping[int, bytes],
        identity: tuple[int, int],
        transactional_id: str | None,
    ) -> tuple[Channel, bytearray, list[tuple[int, memoryview, memoryview]]]:
        """The channel, the frame, and for each batch to be patched its partition, its bytes and those under its CRC."""
        results = [produce.PartitionProduceResponse(error_code=_ERROR_MARK)] * len(batches)
        marked = produce.ProduceResponse(
            responses=[produce.TopicProduceResponse(name=topic, partition_responses=results)],
            throttle_time_ms=_THROTTLE_MARK,
        )
        channel = Channel(sock, MODERN.produce, marked)
        entries = [produce.PartitionProduceData(index=index, records=batch) for index, batch in batches.items()]
        data = [produce.TopicProduceData(name=topic, partition_data=entries)]
        frame = channel.frame(
            produce.ProduceRequest(
                transactional_id=transactional_id, acks=-1, timeout_ms=WAIT_S * 1000, topic_data=data
            )
        )
        patched, end = [], 0
        for partition, batch in batches.items() if identity != NO_PRODUCER else ():
            start = frame.index(batch[:HEADER_SIZE], end)
            end = start + len(batch)
            view = memoryview(frame)[start:end]
            struct.pack_into(">qh", view, _PRODUCER_AT, *identity)
            patched.append((partition, view, view[ATTRIBUTES_OFFSET:]))
        return channel, frame, patched

    def send(self) -> None:
        sequences, records = self._sequences, self._records
        for channel, frame, patched in next(self._rotation):
            for partition, batch, checked in patched:
                sequence = sequences[partition]
                sequences[partition] = sequence + records
                _put_int(batch, _SEQUENCE_AT, sequence)
                _put_crc(batch, CRC_OFFSET, crc32c(checked))
            self._unanswered[channel.socket.fileno()] = channel
            channel.send(frame)

    def _receive(self, loop: Loop) -> bool:
        """Read the response to one part. Returns whether that completes the request."""
        if (channel := self._unanswered.pop(loop.readable, None)) is None:
            raise RuntimeError("the broker closed a connection")
        channel.receive()
        if self._unanswered:
            return False
        self.acknowledged += 1
        return True

    def step(self, loop: Loop) -> None:
        if not self._receive(loop):
            return
        if loop.continues:
            self.send()
        else:
            loop.active -= 1

    @property
    def sent_bytes(self) -> int:
        """An estimate from the first request."""
        return self.acknowledged * sum(len(frame) for _, frame, _ in self._parts[0])

    def offsets(self) -> Counter[int]:
        """The number of offsets that its acknowledged requests occupy in each partition."""
        passes, rest = divmod(self.acknowledged, len(self._requests))
        found: Counter[int] = Counter()
        for number, request in enumerate(self._requests):
            found.update(dict.fromkeys(request, (passes + (number < rest)) * self._records))
        return found


class TransactionalProducer(Producer):
    """Commits each pass over its requests as one transaction. Only Produce requests count as acknowledged."""

    def __init__(
        self,
        sock: Leaders,
        coordinator: socket.socket,
        topic: str,
        requests: Sequence[Mapping[int, bytes]],
        identity: tuple[int, int],
        transactional_id: str,
    ) -> None:
        super().__init__(sock, topic, requests, identity, transactional_id)
        self.sockets = (*self.sockets, coordinator)
        self._committed = 0
        messages, partitions = add_partitions_to_txn, list(self._sequences)
        results = [messages.AddPartitionsToTxnPartitionResult(partition_error_code=_ERROR_MARK)] * len(partitions)
        topics = [messages.AddPartitionsToTxnTopicResult(name=topic, results_by_partition=results)]
        added = messages.AddPartitionsToTxnResponse(
            throttle_time_ms=_THROTTLE_MARK, results_by_topic_v3_and_below=topics
        )
        self._adding = Channel(coordinator, ADD_PARTITIONS_VERSION, added)
        self._add = self._adding.frame(
            messages.AddPartitionsToTxnRequest(
                v3_and_below_transactional_id=transactional_id,
                v3_and_below_producer_id=identity[0],
                v3_and_below_producer_epoch=identity[1],
                v3_and_below_topics=[messages.AddPartitionsToTxnTopic(name=topic, partitions=partitions)],
            )
        )
        ended = end_txn.EndTxnResponse(throttle_time_ms=_THROTTLE_MARK, error_code=_ERROR_MARK)
        self._ending = Channel(coordinator, END_TXN_VERSION, ended)
        self._end = self._ending.frame(
            end_txn.EndTxnRequest(
                transactional_id=transactional_id, producer_id=identity[0], producer_epoch=identity[1], committed=True
            )
        )
        self._awaited = self._adding

    def send(self) -> None:
        self._awaited = self._adding
        self._adding.send(self._add)

    def step(self, loop: Loop) -> None:
        if self._unanswered:
            if not self._receive(loop):
                return
            if self.acknowledged % len(self._requests):
                super().send()
            else:
                self._awaited = self._ending
                self._ending.send(self._end)
            return
        awaited = self._awaited
        try:
            awaited.receive()
        except ErrorResponse as error:
            if awaited is not self._adding or error.codes != {ErrorCode.CONCURRENT_TRANSACTIONS}:
                raise
            loop.retry(self.send)  # the coordinator is still completing the previous transaction
            return
        if awaited is self._ending:
            self._committed += 1
            if loop.continues:
                self.send()
            else:
                loop.active -= 1
            return
        super().send()

    def offsets(self) -> Counter[int]:
        """Includes the commit markers."""
        return super().offsets() + Counter(dict.fromkeys(self._sequences, self._committed))


class Committer:
    """Commits the offsets 1, 2, 3 and so on of all partitions of a group member."""

    def __init__(self, sock: socket.socket, member: Member) -> None:
        results = [offset_commit.OffsetCommitResponsePartition(error_code=_ERROR_MARK)] * len(member.partitions)
        marked = offset_commit.OffsetCommitResponse(
            throttle_time_ms=_THROTTLE_MARK,
            topics=[offset_commit.OffsetCommitResponseTopic(name=member.topic, partitions=results)],
        )
        self.sockets = (sock,)
        self.member = member
        self.acknowledged = 0
        self._channel = Channel(sock, MODERN.offset_commit, marked)
        self._frame = self._channel.frame(member.commit(dict.fromkeys(member.partitions, _OFFSET_MARK)))
        self._positions = [each.start() for each in re.finditer(re.escape(_OFFSET), self._frame)]

    def send(self) -> None:
        frame, offset = self._frame, self.acknowledged + 1
        for position in self._positions:
            _put_long(frame, position, offset)
        self._channel.send(frame)

    def step(self, loop: Loop) -> None:
        self._channel.receive()
        self.acknowledged += 1
        if loop.continues:
            self.send()
        else:
            loop.active -= 1
