"""From the results of a read to the responses of the Fetch requests that share it: sessions, quotas and rows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from operator import attrgetter
from struct import Struct
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from odradek.broker.replication.results import FetchParams, LogReadResult
from odradek.broker.requests.checks.leader_hints import current_leader, endpoints
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.cached_partitions import CachedPartition, Topic
from odradek.broker.requests.fetch.reads import BeyondTheEnd
from odradek.broker.requests.fetch_session_cache import INVALID_SESSION_ID
from odradek.broker.requests.gates.isolation import wait_to_read
from odradek.broker.requests.registry import Call
from odradek.network.protocol.codec.rows import PartlyEncoded, Row, element_encoder
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchResponse, PartitionData
from odradek.network.server.requests.request import Request

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

FIRST_VERSION_OF_MAGIC_2: Final = 4
# About what a response has beside records.
_RESPONSE_BYTES, _PARTITION_BYTES = 40, 50
_START, _FLEXIBLE_START = Struct(">ii6xi"), Struct(">ii7xi")  # size, correlation id and session id
_NONE: Final = ErrorCode.NONE
_ABORTED: Final = attrgetter("producer_id", "first_offset")
_LEADER_HINT_ERRORS: Final = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)

Outcome = tuple[CachedPartition, LogReadResult]
Settled = tuple[ErrorCode, int, Sequence[Outcome]]
"""The top-level error, the session id, and what to send."""


class ResponseSession(Protocol):
    """What a response needs of its fetch session. Either `settle` or `give_up` is called for each response."""

    def count_named(self, outcomes: Sequence[Any], width: int) -> int:
        """How many of the fetch's `width` partitions the response would name. It changes nothing."""
        ...

    def settle(self, outcomes: Sequence[Any]) -> Settled: ...

    def give_up(self) -> int: ...


class _NoSession:
    def count_named(self, outcomes: Sequence[Outcome], width: int) -> int:
        return width

    def settle(self, outcomes: Sequence[Outcome]) -> Settled:
        return _NONE, INVALID_SESSION_ID, outcomes

    def give_up(self) -> int:
        return INVALID_SESSION_ID


NO_SESSION: Final = _NoSession()

Member = tuple[Request, Call[Any] | None, ResponseSession]
"""One of the requests that share a fetch. It has no call unless a quota may apply."""


class Layout(NamedTuple):
    """A response that has more partitions than outcomes."""

    runs: list[tuple[Topic, int]]
    """Each topic, and how many of the `encoded` belong to it."""
    encoded: list[Any]
    places: Mapping[CachedPartition, int]
    """Which of them each outcome replaces."""


class Responses:
    """Responds to the fetches of one reader. `exempt` is a broker of the cluster."""

    __slots__ = ("_broker", "_frame", "exempt", "replica_id", "version")

    is_old = False

    def __init__(self, broker: BrokerContext, params: FetchParams, exempt: bool) -> None:
        self._broker, self.version, self.replica_id, self.exempt = broker, params.version, params.replica_id, exempt
        self._frame = FetchResponse.frame_rows[params.version]

    def respond(
        self,
        members: Sequence[Member],
        outcomes: list[Outcome],
        width: int,
        layout: Layout | None = None,
        pause_ms: int = 0,
    ) -> None:
        """Send the outcomes of a fetch of `width` partitions to each of its member requests, from any thread.

        What is sent has its own ranges of the records. The members are in the same state, so one frame without errors
        or ranges serves them all.
        """
        requests: list[Request] = []
        frames: list[list[Any]] = []
        for request, call, session in members:
            try:
                if call is not None and self._is_withheld(call, session, outcomes, width):
                    continue
                error, session_id, sent = session.settle(outcomes)
                if frames and not error:
                    (first,) = frames[0]
                    frames.append([self._readdressed(first, request.header.correlation_id, session_id)])
                    requests.append(request)
                    continue
                topics, errors = self._rows(request, sent, layout)
                if errors and self._is_in_doubt(request, sent):
                    continue
                nodes = self._leaders_in(request, topics) if errors and self.version >= 16 else ()
                parts = self._frame(request.header.correlation_id, (pause_ms, error, session_id, topics, nodes))
                codes = error, *errors, *(0,) * ((width if layout else len(sent)) - len(errors))
                if pause_ms:
                    request.start_throttle(pause_ms)
                if error or errors or len(parts) > 1:
                    self._send([request], [parts], sent, codes)
                else:
                    requests, frames, shared = [request], [parts], (sent, codes)
            except Exception as failure:
                fail_request(request, self._broker, failure)
        if requests:
            self._send(requests, frames, *shared)

    def _readdressed(self, frame: bytes, correlation_id: int, session_id: int) -> bytes:
        """The same response for another request. Its throttle time and error are 0."""
        if self.version < 7:
            return frame[:4] + correlation_id.to_bytes(4, signed=True) + frame[8:]
        start = _START if self.version < FetchResponse.FLEXIBLE_VERSION else _FLEXIBLE_START
        return start.pack(len(frame) - 4, correlation_id, session_id) + frame[start.size :]

    def _is_withheld(self, call: Call[Any], session: ResponseSession, outcomes: list[Outcome], width: int) -> bool:
        """Whether a consumer got an empty response because of its quota. Its session is not settled then, and so loses
        no change. What brokers fetch has other quotas, and a client that only claims to be one is a consumer."""
        if self.exempt:
            call.exempt()
            return False
        overhead = _RESPONSE_BYTES + _PARTITION_BYTES * session.count_named(outcomes, width)
        if not call.withholds(overhead + sum(result.size for _, result in outcomes)):
            return False
        call.respond(FetchResponse(session_id=session.give_up()))
        return True

    def _rows(self, request: Request, sent: Sequence[Outcome], layout: Layout | None) -> tuple[list[Row], list[int]]:
        """The rows of the topics, and the errors of their partitions."""
        topics: list[Row] = []
        errors: list[int] = []
        last = None
        for each, result in sent:
            records, error, leader = result.records, result.error, None
            if not result.size:
                records = b""
            elif type(records) is not bytearray:
                records = records.slice(result.size)
            if error:
                error, leader = self._refusal(request, each, error)
                errors.append(error)
            aborted = result.aborted_transactions
            row = (
                each.key.partition, error, result.high_watermark, result.last_stable_offset, result.log_start_offset,
                result.diverging_epoch, leader, None, list(map(_ABORTED, aborted)) if aborted else (),
                result.preferred_read_replica, records,
            )  # fmt: skip
            if layout is not None:
                layout.encoded[layout.places[each]] = row
            elif each.topic is last:
                topics[-1][2].append(row)
            else:
                last = each.topic
                topics.append((last.name, last.id, [row]))
        if layout is not None:
            at = 0
            for topic, count in layout.runs:
                topics.append((topic.name, topic.id, PartlyEncoded(layout.encoded[at : at + count])))
                at += count
        return topics, errors

    def _refusal(self, request: Request, wanted: CachedPartition, error: ErrorCode) -> tuple[ErrorCode, Row | None]:
        """The error as this version knows it, and the partition's leader if the client should go there (KIP-951)."""
        if error is ErrorCode.KAFKA_STORAGE_ERROR and self.version <= 5:
            return ErrorCode.NOT_LEADER_OR_FOLLOWER, None
        if error not in _LEADER_HINT_ERRORS or self.version < 16:
            return error, None
        return error, current_leader(plain_call(request, self._broker), wanted.partition, _row) or None

    def _leaders_in(self, request: Request, topics: list[Row]) -> Sequence[Row]:
        rows = (row for _, _, rows in topics for row in rows if type(row) is tuple)
        hints = (leader for *_, leader, _snapshot, _aborted, _preferred, _records in rows if leader)
        leaders = {leader_id for leader_id, _epoch in hints}
        return endpoints(plain_call(request, self._broker), leaders, _row)

    def _is_in_doubt(self, request: Request, sent: Sequence[Outcome]) -> bool:
        """Whether the request is held, because it asks for an offset that a newer leader may have."""
        beyond = [each.partition for _, each in sent if type(each) is BeyondTheEnd]
        if not beyond or (wait := wait_to_read(self._broker, request, beyond)) is None:
            return False
        wait.park(request)  # a session has moved on, so its consumer will be told to start a new one
        return True

    def _send(
        self, requests: list[Request], frames: list[list[Any]], sent: Sequence[Outcome], codes: tuple[int, ...]
    ) -> None:
        manager, sizes = self._broker.replica_manager, []
        try:
            for each, result in sent:
                if result.size:
                    sizes.append((each.partition, result.size))
            if self.replica_id < 0:
                for (topic, _), size in sizes:
                    manager.metrics.sent(topic, size * len(requests))
            elif sizes:
                manager.traffic.sent_together(self.replica_id, sizes)
        except Exception as failure:
            for request in requests:
                fail_request(request, self._broker, failure)
        else:
            requests[0].responder.send(requests, frames, codes)


def encode_empty(version: int, wanted: CachedPartition, result: LogReadResult) -> bytes:
    """A partition's part of a response, while its reader is at the end."""
    offsets = result.high_watermark, result.last_stable_offset, result.log_start_offset
    return element_encoder(FetchResponse, PartitionData, version)(
        (wanted.key.partition, _NONE, *offsets, None, None, None, (), -1, b"")
    )


def _row(**fields: Any) -> Row:
    return tuple(fields.values())


def plain_call(request: Request, broker: BrokerContext) -> Call[Any]:
    """A call without quotas, to respond with a message. It does not have the decoded request."""
    return Call(request, None, broker)
