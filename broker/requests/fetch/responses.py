"""From the results of a read to the responses of the Fetch requests that share it: sessions, conversion and quotas."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, Protocol

from odradek.broker.replication.leader.fetch_reads import BeyondTheEnd
from odradek.broker.replication.results import EpochEndOffset as Divergence
from odradek.broker.replication.results import FetchEntry, LogReadResult
from odradek.broker.requests.checks.leader_hints import current_leader, endpoints
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.old_consumers import FIRST_VERSION_WITH_ZSTD, convert_answer, to_convert, withhold
from odradek.broker.requests.fetch.wire import FIRST_ENCODED_VERSION, Frame, Outcome, encode_topics, frame_start
from odradek.broker.requests.fetch_session_cache import INVALID_SESSION_ID
from odradek.broker.requests.registry import Call
from odradek.log.files.file_range import LogFileRange, MemoryRange
from odradek.log.partition.down_conversion import Convert
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.file_range import is_file_range
from odradek.network.protocol.messages.fetch import (
    AbortedTransaction,
    EpochEndOffset,
    FetchableTopicResponse,
    FetchResponse,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
)
from odradek.network.server.requests.request import SEND, Request

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

logger = logging.getLogger("broker.api.fetch")

MAX_COPIES_BYTES: Final = 8 << 20
"""Records that are copied into all responses to one read together."""
_CONSUMER_COPY_BYTES: Final = 128 << 10
"""Into one response: about what a socket takes at once, so that a slow consumer's response does not lie in memory."""
_FOLLOWER_COPY_BYTES: Final = 1 << 20
# About what a response has beside records.
_RESPONSE_BYTES, _PARTITION_BYTES = 40, 50
_REFUSED_PAUSE_MS: Final = 100
"""A consumer without its records would ask at once, again and again."""
_NONE: Final = ErrorCode.NONE
_new: Final = tuple.__new__
_LEADER_HINT_ERRORS: Final = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)

Settled = tuple[ErrorCode, int, Sequence[Outcome]]
"""The top-level error, the session id, and what to send."""


class Session(Protocol):
    """Either `settle` or `give_up` is called for each response."""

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

Member = tuple[Request, Call[Any] | None, Session]
"""One of the requests that share a fetch. It has no call unless a quota may apply."""


class Responses:
    """Responds to the fetches of one reader. `exempt` is a broker of the cluster."""

    __slots__ = ("_broker", "copy_bytes", "exempt", "is_old", "replica_id", "version")

    def __init__(self, broker: BrokerContext, version: int, replica_id: int, exempt: bool) -> None:
        self._broker = broker
        self.version = version
        self.replica_id = replica_id
        self.exempt = exempt
        self.copy_bytes = _FOLLOWER_COPY_BYTES if exempt else _CONSUMER_COPY_BYTES
        self.is_old = version < FIRST_VERSION_WITH_ZSTD and replica_id < 0

    def respond(
        self,
        members: Sequence[Member],
        outcomes: list[Any],
        width: int,
        frame: Frame | None = None,
        entries: Sequence[FetchEntry | None] = (),
    ) -> None:
        """From any thread. The fetch has `width` partitions. What is sent has its own ranges of the records.

        The members are in the same state, so those that get a plain frame get the same one, and together. A conversion
        needs the outcomes' `entries`, because their reader may have ended, or begun its next fetch.
        """
        requests: list[Request] = []
        frames: list[bytes] = []
        body, version, copy_bytes = None, self.version, min(self.copy_bytes, MAX_COPIES_BYTES // (len(members) or 1))
        for member in members:
            request, call, session = member
            try:
                own = outcomes.copy() if self.is_old else outcomes
                if self.is_old and self._converts(member, own, entries, width):
                    continue
                if call is not None and self._is_withheld(call, session, own, width):
                    continue
                error, session_id, sent = session.settle(own)
                if error or body is None:
                    is_plain = not error and version >= FIRST_ENCODED_VERSION
                    if (parts := encode_topics(version, sent, copy_bytes, frame) if is_plain else None) is None:
                        self._send_message(call or plain_call(request, self._broker), error, session_id, sent)
                        continue
                    if len(parts) > 1:
                        self._send_ranges(request, session_id, sent, frame, parts)
                        continue
                    body, reported = parts[0], sent
                frames.append(frame_start(version, len(body), request.header.correlation_id, session_id) + body)
                requests.append(request)
            except Exception as failure:
                fail_request(request, self._broker, failure)
        if requests:
            self._send_frames(requests, frames, reported, frame)

    def _send_frames(
        self, requests: list[Request], frames: list[bytes], sent: Sequence[Outcome], frame: Frame | None
    ) -> None:
        try:
            self._count(sent, len(requests))
        except Exception as error:
            for request in requests:
                fail_request(request, self._broker, error)
        else:
            requests[0].responder.respond_group(requests, frames, _codes(sent, frame))

    def _is_withheld(self, call: Call[Any], session: Session, outcomes: list[Outcome], width: int) -> bool:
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

    def _send_ranges(
        self, request: Request, session_id: int, sent: Sequence[Outcome], frame: Frame | None, parts: list[Any]
    ) -> None:
        parts[0] = frame_start(self.version, sum(map(len, parts)), request.header.correlation_id, session_id) + parts[0]
        self._count(sent, 1)
        request.dequeued_ns = request.dequeued_ns or request.received_ns
        request.response_ready_ns, request.error_codes = request.responder.now_ns(), _codes(sent, frame)
        request.responder.respond(request, SEND, parts)

    def _count(self, sent: Sequence[Outcome], times: int) -> None:
        manager = self._broker.replica_manager
        sizes = [(_new(TopicPartition, named.key[::2]), result.size) for named, result in sent if result.size]
        if self.replica_id < 0:
            for tp, size in sizes:
                manager.metrics.sent(tp[0], size * times)
        elif sizes:
            manager.traffic.sent_together(self.replica_id, sizes)

    def _send_message(
        self, call: Call[Any], error: ErrorCode, session_id: int, sent: Sequence[Outcome], pause_ms: int = 0
    ) -> None:
        isolation = self._broker.isolation
        if any(type(each) is BeyondTheEnd and isolation.doubts_offsets(each.partition) for _, each in sent):
            isolation.hold_read(call.raw)  # a session has moved on, so its consumer will be told to start a new one
            return
        response = FetchResponse(error_code=error, session_id=session_id, responses=[])
        topics, leaders = response.responses, set()
        for cached, result in sent:
            name, topic_id, number = cached.key
            tp = TopicPartition(name or "", number)
            if not topics or (topics[-1].topic_id != topic_id if self.version >= 13 else topics[-1].topic != tp.topic):
                topics.append(FetchableTopicResponse(topic=tp.topic, topic_id=topic_id, partitions=[]))
            answer = _with_own_range(partition_answer(tp, result))
            topics[-1].partitions.append(answer)
            if result.error is ErrorCode.KAFKA_STORAGE_ERROR and self.version <= 5:
                answer.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
            elif result.error in _LEADER_HINT_ERRORS and self.version >= 16:
                answer.current_leader = current_leader(call, tp, LeaderIdAndEpoch)
                leaders.add(answer.current_leader.leader_id)
        if leaders:
            response.node_endpoints = endpoints(call, leaders - {-1}, NodeEndpoint)
        if pause_ms:
            response.throttle_time_ms = pause_ms
            call.pause(pause_ms)
        self._count(sent, 1)
        call.respond(response)

    # -- consumers of old versions -------------------------------------------------------------------------------

    def _converts(
        self, member: Member, outcomes: list[Outcome], entries: Sequence[FetchEntry | None], width: int
    ) -> bool:
        """Replace what the consumer cannot have by errors. True if the response follows a conversion of records."""
        (request, quota_call, session), manager = member, self._broker.replica_manager
        answers: dict[int, PartitionData] = {}
        unconverted = []
        for index, ((cached, result), entry) in enumerate(zip(outcomes, entries, strict=True)):
            if entry is None or result.error:
                continue
            tp, wanted = entry
            answer = answers[index] = _with_own_range(partition_answer(tp, result))
            each = to_convert(
                answer, tp, self.version, wanted.fetch_offset, manager,
                lambda cure, topic=tp.topic: _report_too_old(request, self._broker, topic, cure),  # type: ignore[misc]
            )  # fmt: skip
            if each is not None:
                unconverted.append(each)
            elif answer.error_code:
                outcomes[index] = cached, result_of(answer)
        if not unconverted:
            _release(answers)
            return False
        call = quota_call or plain_call(request, self._broker)

        def respond(pause_ms: int = 0) -> None:
            for index, answer in answers.items():
                outcomes[index] = outcomes[index][0], result_of(answer)
            if not call.has_quotas or not self._is_withheld(call, session, outcomes, width):
                self._send_message(call, *session.settle(outcomes), pause_ms)
            _release(answers)

        def give_up(_: Exception | None = None) -> None:
            _release(answers)
            if not call.answered:
                session.give_up()
                call.close_connection()

        def job(convert: Convert) -> None:
            for each in unconverted:
                if call.is_gone:
                    give_up()
                    return
                request.converted(convert_answer(each, convert, manager))
            respond()

        if not self._broker.run_conversion(job, give_up):  # too many wait for a conversion
            for each in unconverted:
                withhold(each)
            respond(_REFUSED_PAUSE_MS)
        return True


def _codes(sent: Sequence[Outcome], frame: Frame | None) -> tuple[int, ...]:
    """The error codes of an encoded response, for the metrics."""
    return (0,) * (1 + len(sent if frame is None else frame.pieces))


def result_of(answer: PartitionData) -> LogReadResult:
    """The result that a response's partition reports. Its records may be bytes, which need no release."""
    diverging = answer.diverging_epoch
    result = LogReadResult(
        ErrorCode.of(answer.error_code), None, None, answer.high_watermark, answer.last_stable_offset,
        answer.log_start_offset, answer.aborted_transactions,
        Divergence(diverging.epoch, diverging.end_offset) if diverging.epoch >= 0 else None,
        answer.preferred_read_replica,
    )  # fmt: skip
    if answer.records is not None:
        result.records, result.size = answer.records, len_of(answer.records)
    return result


def len_of(records: object) -> int:
    size = getattr(records, "size", None)
    return size if isinstance(size, int) else len(records)  # type: ignore[arg-type]


def plain_call(request: Request, broker: BrokerContext) -> Call[Any]:
    """A call without quotas, to respond with a message. It does not have the decoded request."""
    request.dequeued_ns = request.dequeued_ns or request.received_ns
    return Call(request, None, broker)


def partition_answer(tp: TopicPartition, result: LogReadResult) -> PartitionData:
    """A read's result as the protocol has it; it refers to the result's records."""
    answer = PartitionData(
        partition_index=tp.partition,
        error_code=result.error,
        high_watermark=result.high_watermark,
        last_stable_offset=result.last_stable_offset,
        log_start_offset=result.log_start_offset,
        preferred_read_replica=result.preferred_read_replica,
        records=b"" if result.records is None else result.records,
    )
    if result.aborted_transactions is not None:
        answer.aborted_transactions = [
            AbortedTransaction(producer_id=aborted.producer_id, first_offset=aborted.first_offset)
            for aborted in result.aborted_transactions
        ]
    if result.diverging_epoch is not None:
        answer.diverging_epoch = EpochEndOffset(
            epoch=result.diverging_epoch.epoch, end_offset=result.diverging_epoch.end_offset
        )
    return answer


def _with_own_range(answer: PartitionData) -> PartitionData:
    records: Any = answer.records
    if is_file_range(records):
        answer.records = records.slice(records.size) if records.size else b""
    return answer


def _release(answers: dict[int, PartitionData]) -> None:
    for answer in answers.values():
        if isinstance(answer.records, (LogFileRange, MemoryRange)):
            answer.records.release()


def _report_too_old(request: Request, broker: BrokerContext, topic: str, cure: str) -> None:
    """A consumer that cannot read a topic sees an error, and often shows none; the log says why."""
    client, host, version = request.header.client_id, request.connection.client_host, request.header.api_version
    if broker.client_faults.is_new((host, client, topic), version):
        logger.warning(
            "a client is too old: %r at %s cannot read topic %s with Fetch version %d; update the client, or %s",
            client, host, topic, version, cure,
        )  # fmt: skip
