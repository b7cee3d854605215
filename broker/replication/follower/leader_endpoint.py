"""The leader as a follower sees it: fetch, list offsets, ask for the ends of epochs; over one blocking connection."""

from __future__ import annotations

import math
import socket
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cache
from struct import Struct
from typing import Any, Final, NoReturn, Protocol

from odradek.broker.cluster.metadata_cache import Node
from odradek.broker.replication.follower.session import Answer, FetchSessionClient
from odradek.broker.replication.results import EpochEndOffset, FetchPartitionData
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import CorrelationIds
from odradek.network.client.peer_check import PeerCheck
from odradek.network.client.peer_connection import Openings, PeerConnection
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.codec.rows import Row
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.header import RequestHeader, encode_request_header, response_start
from odradek.network.protocol.messages.fetch import FetchRequest, FetchResponse
from odradek.network.protocol.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsRequest,
    ListOffsetsTopic,
)
from odradek.network.protocol.messages.offset_for_leader_epoch import (
    OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition,
    OffsetForLeaderTopic,
)
from odradek.network.protocol.replica_tags import DiskNotice, Duties, carried, tags_of
from odradek.network.socket_wrappers import Session, SocketWrapper
from odradek.platform.sockets import limit_calls, limit_silence
from odradek.timer.clock import Clock

_FETCH: Final = int(ApiKey.FETCH)
_START: Final = Struct(">ihhi").pack  # size, API key, version and correlation id
_SIZE: Final = Struct(">i").unpack_from
_READ_AHEAD_BYTES: Final = 64 << 10
_SLACK_MS: Final = 20
"""The socket's timeout is left as it is while it differs by no more than this from the time that is left."""
_SILENCE_S: Final = 3
"""TCP doubles its wait after each loss, so after a cut of this length a new connection is quicker than the old one."""
_FETCH_VERSION, _LIST_OFFSETS_VERSION, _EPOCHS_VERSION = 17, 9, 4


class LeaderConnection(PeerConnection):
    """A follower's blocking connection to its leader, for `call` and `fetch`.

    A response's start is read together with its size, so `fileno` does not announce it. Each system call hands the GIL
    to the broker's other threads, and a record with acks=all waits for two round trips.
    """

    def __init__(self, *arguments: Any, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self._timeout_ms = math.inf
        self._buffer = memoryview(bytearray(_READ_AHEAD_BYTES))
        self._ahead = self._buffer[:0]

    def fetch(self, request: Row, version: int) -> Row:
        """`call` for the rows of a Fetch request and its response."""
        if not self._is_ready:
            self._prepare(None)
        self._begin_use()
        try:
            if self._session is not None and self._session.is_due():
                self._renew(self._session)
            header = RequestHeader(_FETCH, version, self._ids.take(), self.client_id)
            rest = _header_end(version, self.client_id) + FetchRequest.encode_rows[version](request)
            deadline_ms = self._clock.monotonic_ms() + self._socket_timeout_ms
            try:
                self._send_all([_START(8 + len(rest), _FETCH, version, header.correlation_id) + rest], deadline_ms)
                response = self._receive_frame(deadline_ms)
                return FetchResponse.decode_rows[version](response, response_start(header, response), len(response))
            except OSError as error:
                self._fail(error)
        except BaseException:
            self.close()
            raise
        finally:
            self._end_use()

    def _track(self, sock: socket.socket) -> None:
        super()._track(sock)
        limit_silence(sock, _SILENCE_S)

    def _renew(self, session: Session) -> None:
        self._timeout_ms = math.inf
        super()._renew(session)

    def _wait_limit(self, deadline_ms: int) -> None:
        left = deadline_ms - self._clock.monotonic_ms()
        if left <= 0:
            raise TimeoutError("timed out")
        if not -_SLACK_MS <= left - self._timeout_ms <= _SLACK_MS:
            limit_calls(self._socket, left / 1000)
            self._timeout_ms = left

    def _fail(self, error: OSError) -> NoReturn:
        super()._fail(TimeoutError("timed out") if isinstance(error, BlockingIOError) else error)

    def _receive_frame(self, deadline_ms: int) -> memoryview:
        if not self._ahead:
            self._wait_limit(deadline_ms)
            buffer = self._buffer
            count = self._socket.recv_into(buffer)
            if count >= 8 and _SIZE(buffer)[0] == count - 4:
                return memoryview(bytearray(buffer[4:count]))
            self._ahead = buffer[:count]
        return super()._receive_frame(deadline_ms)

    def _receive_into(self, buffer: memoryview, deadline_ms: int) -> None:
        ahead, size = self._ahead, len(buffer)
        taken, self._ahead = ahead[:size], ahead[size:]
        buffer[: len(taken)] = taken
        if len(taken) < size:
            super()._receive_into(buffer[len(taken) :], deadline_ms)


@cache
def _header_end(version: int, client_id: str) -> bytes:
    """What follows the correlation id in the header of a Fetch request."""
    return encode_request_header(RequestHeader(_FETCH, version, 0, client_id))[8:]


class LeaderEndpoint(Protocol):
    """The requests that a follower sends to its leader.

    All calls block, and raise `OSError` when no answer comes and `ApiError` when the whole request is refused.
    """

    leader_id: int = -1
    wait_limit_ms: int | None = None
    """A fetch waits no longer than this for records."""

    def fetch(
        self, wanted: Mapping[TopicPartition, FetchPartitionData], changed: Collection[TopicPartition]
    ) -> dict[TopicPartition, Answer]:
        """Fetch the `wanted` partitions.

        `changed` are those that are asked for otherwise, or not any more, than in the call before.
        """
        ...

    def offset(self, tp: TopicPartition, timestamp: int, current_leader_epoch: int) -> int:
        """The leader's log end (-1), log start (-2) or local log start (-4); raises the partition's error."""
        ...

    def list_offsets(
        self, asked: Mapping[TopicPartition, int], timestamp: int
    ) -> dict[TopicPartition, int | ErrorCode]:
        """`offset` for many partitions, each with its current leader epoch."""
        ...

    def epoch_end_offsets(
        self, asked: Mapping[TopicPartition, tuple[int, int]]
    ) -> dict[TopicPartition, EpochEndOffset | ErrorCode]:
        """Ask where a leader epoch ends in each partition.

        `asked` is (current leader epoch, epoch whose end is wanted).
        """
        ...

    def send_notice(self, notice: DiskNotice) -> Duties | None:
        """Tell the leader about this broker's disks, and return the duties that it assigns.

        None if the leader takes no such notice.
        """
        return None

    def close(self) -> None:
        """Close the connection. A blocked call wakes, and fails."""
        ...


@dataclass(slots=True, eq=False)
class FetchSettings:
    """Limits of a follower's fetch, with the names of their configuration keys."""

    max_wait_ms: int
    min_bytes: int
    max_bytes: int
    partition_max_bytes: int


class RemoteLeader:
    """A `LeaderEndpoint` over the network. It connects when it is first needed, and again after every failure."""

    def __init__(
        self,
        node: Node,
        broker_id: int,
        fetcher_index: int,
        settings: FetchSettings,
        clock: Clock,
        broker_epoch: Any,
        connect_timeout_ms: int,
        request_timeout_ms: int,
        receive_buffer_bytes: int,
        wrap: SocketWrapper | None = None,
        *,
        check: PeerCheck | None = None,
        openings: Openings | None = None,
    ) -> None:
        """`wrap` adds TLS or SASL to each connection."""
        self.node = node
        self.leader_id = node.id
        self.wait_limit_ms: int | None = None
        self._broker_id = broker_id
        self._client_id = f"broker-{broker_id}-fetcher-{fetcher_index}"
        self._settings = settings
        self._clock = clock
        self._broker_epoch = broker_epoch
        self._timeouts = (connect_timeout_ms, request_timeout_ms)
        self._receive_buffer_bytes = receive_buffer_bytes
        self._wrap = wrap
        self._check = check
        self._openings = openings
        self._ids = CorrelationIds()
        self._connection: LeaderConnection | None = None
        self._closed = False
        self._session = FetchSessionClient(f"{self._client_id} of leader {node.id}")

    def fetch(
        self, wanted: Mapping[TopicPartition, FetchPartitionData], changed: Collection[TopicPartition]
    ) -> dict[TopicPartition, Answer]:
        session, settings, limit_ms = self._session, self._settings, self.wait_limit_ms
        topics, forgotten, version = session.advance(wanted, changed, _FETCH_VERSION)
        wait_ms = settings.max_wait_ms if limit_ms is None else min(limit_ms, settings.max_wait_ms)
        try:
            me = self._broker_id
            replica_id, state = (me, None) if version < 15 else (-1, (me, self._broker_epoch()))
            request = (
                None, replica_id, state, wait_ms, settings.min_bytes, settings.max_bytes, 0, session.id, session.epoch,
                topics, forgotten, "",
            )  # fmt: skip
            response = self._connected().fetch(request, version)
        except BaseException:
            session.on_failure()
            raise
        return session.follow(response, version)

    def offset(self, tp: TopicPartition, timestamp: int, current_leader_epoch: int) -> int:
        answer = self.list_offsets({tp: current_leader_epoch}, timestamp)[tp]
        if isinstance(answer, ErrorCode):
            raise ApiError(answer)
        return answer

    def list_offsets(
        self, asked: Mapping[TopicPartition, int], timestamp: int
    ) -> dict[TopicPartition, int | ErrorCode]:
        topics: dict[str, ListOffsetsTopic] = {}
        for tp, epoch in asked.items():
            topics.setdefault(tp.topic, ListOffsetsTopic(name=tp.topic)).partitions.append(
                ListOffsetsPartition(partition_index=tp.partition, current_leader_epoch=epoch, timestamp=timestamp)
            )
        request = ListOffsetsRequest(replica_id=self._broker_id, topics=list(topics.values()))
        response = self._call(request, _LIST_OFFSETS_VERSION)
        return {
            TopicPartition(topic.name, each.partition_index): (
                ErrorCode.of(each.error_code) if each.error_code else int(each.offset)
            )
            for topic in response.topics
            for each in topic.partitions
        }

    def epoch_end_offsets(
        self, asked: Mapping[TopicPartition, tuple[int, int]]
    ) -> dict[TopicPartition, EpochEndOffset | ErrorCode]:
        topics: dict[str, OffsetForLeaderTopic] = {}
        for tp, (current_epoch, epoch) in asked.items():
            topic = topics.setdefault(tp.topic, OffsetForLeaderTopic(topic=tp.topic))
            topic.partitions.append(
                OffsetForLeaderPartition(partition=tp.partition, current_leader_epoch=current_epoch, leader_epoch=epoch)
            )
        request = OffsetForLeaderEpochRequest(replica_id=self._broker_id, topics=list(topics.values()))
        response = self._call(request, _EPOCHS_VERSION)
        results: dict[TopicPartition, EpochEndOffset | ErrorCode] = {}
        for answered in response.topics:
            for partition in answered.partitions:
                tp = TopicPartition(answered.topic, partition.partition)
                if partition.error_code != ErrorCode.NONE:
                    results[tp] = ErrorCode.of(partition.error_code)
                else:
                    results[tp] = EpochEndOffset(partition.leader_epoch, partition.end_offset)
        return results

    def send_notice(self, notice: DiskNotice) -> Duties | None:
        request = OffsetForLeaderEpochRequest(replica_id=self._broker_id, unknown_tags=tags_of(notice))
        return carried(self._call(request, _EPOCHS_VERSION), Duties)

    def close(self) -> None:
        self._closed = True
        connection = self._connection
        if connection is not None:
            connection.close()

    def _call(self, request: Any, version: int) -> Any:
        return self._connected().call(request, version)

    def _connected(self) -> LeaderConnection:
        connection = self._connection
        if connection is None or connection.closed:
            if self._closed:
                raise ConnectionError("the fetcher is stopping")
            connection = self._connection = LeaderConnection(
                self.node.host,
                self.node.port,
                self._client_id,
                self._clock,
                *self._timeouts,
                correlation_ids=self._ids,
                receive_buffer_bytes=self._receive_buffer_bytes,
                wrap=self._wrap,
                check=self._check,
                broker_id=self.leader_id,
                openings=self._openings,
            )
            if self._closed:
                connection.close()
        return connection
