"""A turn's Fetch requests: consumers that ask one partition for the same share the read, the wait and the encoding.

Every request keeps its own authorization and session. They arrived together, so they have one deadline. Followers,
fetches of several partitions, and all fetches on a broker with quotas or a replica selector are declined and go to
`broker.api.fetch`.
"""

from __future__ import annotations

from functools import partial
from struct import Struct
from typing import Any, Final

from odradek.broker.api import fetch
from odradek.broker.fetching.fetch_contexts import FetchContext
from odradek.broker.fetching.fetch_session import PartitionKey, Wanted
from odradek.broker.replication.results import FetchPartitionData, LogReadResult
from odradek.broker.requests.context import BrokerContext
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.broker.turns.calls import call_of, is_served, note_waiting
from odradek.broker.turns.fetch_shapes import FIRST_VERSION, FetchShape, is_simple
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.header import encode_response_parts
from odradek.network.protocol.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.outbox import read_cached
from odradek.network.server.request import Request

MAX_COPIED_BYTES: Final = 64 << 10
"""Records up to this size are read once and copied into each response; more are sent from the file."""
MAX_COPIES_BYTES: Final = 8 << 20
"""The same for all copies of one read together."""

_FETCH: Final = int(ApiKey.FETCH)
_SUCCESS: Final = (0, 0)  # of the response and of its partition
# Size, correlation id, (tagged fields,) throttle time, error and session id.
_START: Final = Struct(">ii4xxxi")
_FLEXIBLE_START: Final = Struct(">iix4xxxi")


class _Read:
    """One read of one partition, and the requests that wait for it, each with its session's context."""

    __slots__ = ("has_waited", "members", "shape", "tp", "wanted")

    def __init__(self, shape: FetchShape, tp: TopicPartition, wanted: Wanted) -> None:
        self.shape = shape
        self.tp = tp
        self.wanted = (wanted,)
        self.has_waited = False
        self.members: list[tuple[Request, FetchContext]] = []


class FetchGroups:
    """`handle` is the group handler of Fetch."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker

    def handle(self, requests: list[Request]) -> list[Request]:
        broker = self._broker
        quotas, sessions = broker.quotas, broker.fetch_manager
        if quotas.fetch.is_active or quotas.request.is_active or broker.replica_manager.selects_replicas:
            return requests
        checks, resolve = not broker.authorizer.allows_everything, broker.metadata_cache.snapshot.topic_names.get
        reads: dict[tuple[bytes, int], _Read | None] = {}
        declined = []
        for request in requests:
            shape: FetchShape | None = request.connection.repeated.get(_FETCH)
            position = None if shape is None else shape.position_in(request)
            if position is None:
                shape, position = self._learn(request)
            if shape is None or position is None:
                declined.append(request)
                continue
            session_id, epoch, offset = position
            read = reads.get((shape.key, offset))
            if read is None:
                read = reads[shape.key, offset] = self._new_read(shape, offset)
            if read is None or (epoch > 0 and not sessions.holds_only(session_id, read.wanted[0][0])):
                declined.append(request)
                continue
            request.metric_names = fetch.CONSUMER_METRICS
            context = sessions.context(shape.version, session_id, epoch, False, read.wanted, (), resolve)
            if context.error:
                call_of(request, broker).respond(FetchResponse(error_code=context.error))
            elif checks and not self._may_read(request, read.tp.topic):
                self._answer_alone(read, request, context, LogReadResult(ErrorCode.TOPIC_AUTHORIZATION_FAILED))
            else:
                read.members.append((request, context))
        for read in reads.values():
            if read is not None and read.members:
                self._start(read)
        return declined

    def _learn(self, request: Request) -> tuple[FetchShape | None, tuple[int, int, int] | None]:
        try:
            message: FetchRequest = request.message
            if request.header.api_version < FIRST_VERSION or not is_simple(message):
                return None, None
            if not is_served(request, self._broker):
                return None, None
            if message.session_epoch > 0 and self._broker.fetch_manager.size_of(message.session_id) != 1:
                return None, None
            shape = request.connection.repeated[_FETCH] = FetchShape(request)
        except ProtocolError:
            return None, None
        return shape, shape.position_in(request)

    def _new_read(self, shape: FetchShape, offset: int) -> _Read | None:
        """None for a partition that is not in the metadata."""
        snapshot, topic = self._broker.metadata_cache.snapshot, shape.message.topics[0]
        partition = topic.partitions[0]
        topic_id, name = (
            (topic.topic_id, snapshot.topic_names.get(topic.topic_id))
            if shape.version >= 13
            else (ZERO_UUID, topic.topic)
        )
        if name is None or partition.partition not in snapshot.topics.get(name, ()):
            return None
        data = FetchPartitionData(
            topic_id, offset, partition.log_start_offset, partition.partition_max_bytes,
            partition.current_leader_epoch, partition.last_fetched_epoch,
        )  # fmt: skip
        key = PartitionKey(name, topic_id, partition.partition)
        return _Read(shape, TopicPartition(name, partition.partition), (key, data))

    def _may_read(self, request: Request, topic: str) -> bool:
        request.connection.api_key = _FETCH
        return self._broker.authorizer.authorize(request.connection, Operation.READ, ResourceType.TOPIC, topic)

    def _start(self, read: _Read) -> None:
        manager, shape = self._broker.replica_manager, read.shape
        params = fetch.consumer_params(shape.message, shape.version, self._broker.fetch_max_bytes)
        manager.fetch_messages(params, ((read.tp, read.wanted[0][1]),), partial(self._respond, read))
        read.has_waited = True
        note_waiting([request for request, _ in read.members])

    def _respond(self, read: _Read, results: list[tuple[TopicPartition, LogReadResult]]) -> None:
        result = results[0][1]
        if len(read.members) > 1:  # the reads that the others were spared count as in Kafka
            spared = (len(read.members) - 1) * (2 if read.has_waited else 1)
            self._broker.replica_manager.metrics.fetch_requested(read.tp.topic, spared)
        records, data = result.records, None
        if records is not None and 0 < result.size <= min(MAX_COPIED_BYTES, MAX_COPIES_BYTES // len(read.members)):
            data = read_cached(records.fd, records.position, result.size)
        if data is None:
            for request, context in read.members:
                result.records = records.slice(result.size) if result.size else None
                self._answer_alone(read, request, context, result)
        else:
            result.records = data
            self._answer_together(read, fetch.partition_answer(read.tp, result), result.size)
        if records is not None:
            records.release()

    def _answer_together(self, read: _Read, answer: PartitionData, record_bytes: int) -> None:
        """Answer with records, which a session never leaves out."""
        key, first = read.wanted[0][0], read.members[0][0]
        topic = FetchableTopicResponse(topic=read.tp.topic, topic_id=key.topic_id, partitions=[answer])
        parts: list[Any] = encode_response_parts(first.header, FetchResponse(responses=[topic]))
        start = _FLEXIBLE_START if read.shape.version >= FetchResponse.FLEXIBLE_VERSION else _START
        frame = b"".join(parts)
        pack, size, rest = start.pack, len(frame) - 4, frame[start.size :]
        answers = ((key, answer),)
        requests, frames = [], []
        for request, context in read.members:
            error, session_id, sent = context.finish(answers)
            if sent:
                requests.append(request)
                frames.append(pack(size, request.header.correlation_id, session_id) + rest)
            else:  # the session has moved on
                call_of(request, self._broker).respond(FetchResponse(error_code=error, session_id=session_id))
        if requests:
            self._broker.replica_manager.metrics.sent(read.tp.topic, record_bytes * len(requests))
            first.responder.respond_group(requests, frames, _SUCCESS)

    def _answer_alone(self, read: _Read, request: Request, context: FetchContext, result: LogReadResult) -> None:
        fetch.respond_to_consumer(call_of(request, self._broker), context, read.wanted[0][0], read.tp, result)
