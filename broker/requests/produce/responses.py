"""The responses to Produce requests whose appends are over."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests.checks.leader_hints import current_leader, endpoints
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import call_of, fail_call, fail_request
from odradek.broker.requests.produce.admission import Produce
from odradek.broker.requests.produce.overtaking import OVERTAKING
from odradek.broker.requests.produce.topic_ids import TOPIC_IDS_VERSION
from odradek.broker.requests.produce.wire import SUCCESS_LAYOUTS
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import Call
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import (
    BatchIndexAndErrorMessage,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)
from odradek.network.server.requests.request import Request

Results = dict[TopicPartition, PartitionAppendResult]

_NONE: Final = ErrorCode.NONE
_UNKNOWN: Final = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID})


def respond_to_all(broker: BrokerContext, produces: Iterable[Produce]) -> None:
    """Respond to requests of one turn, or to a single one."""
    quotas = broker.quotas
    has_quotas = quotas.produce.is_active or quotas.request.is_active
    successes: dict[int, tuple[list[Request], list[bytes]]] = {}  # by the number of partitions, as errors are counted
    for produce in produces:
        request = produce.request
        try:
            is_plain = produce.call is None and not produce.failures and produce.topics and produce.topics[0].head
            if is_plain and has_quotas:
                call = QuotaCall(request, None, broker)
                if call.charge(has_response=produce.acks != 0):
                    call.request, produce.call, is_plain = request.message, call, False
            if not is_plain:
                _respond_by_codec(broker, produce)
            elif produce.acks:
                frame, count = _success(produce)
                requests, frames = successes.get(count) or successes.setdefault(count, ([], []))
                requests.append(request)
                frames.append(frame)
            else:
                request.dequeued_ns = request.dequeued_ns or request.received_ns
                request.respond(None)
        except Exception as error:
            fail(broker, produce, error)
        else:
            produce.release()
    for count, (requests, frames) in successes.items():
        requests[0].responder.respond_group(requests, frames, (0,) * count)


def fail(broker: BrokerContext, produce: Produce, error: Exception) -> None:
    """Fail the request as a whole."""
    request, call = produce.request, produce.call
    produce.release()
    if call is not None:
        fail_call(call, error)
    elif request is not None:  # unless it has its response
        fail_request(request, broker, error)


def _success(produce: Produce) -> tuple[bytes, int]:
    """The frame, and the number of its partitions."""
    header, runs, count = produce.request.header, produce.runs, 0
    layout = SUCCESS_LAYOUTS[header.api_version]
    partition, partition_end = layout.partition, layout.partition_end
    parts: list[Any] = []
    for topic in produce.topics:
        parts.append(topic.head)
        for route in topic.batches:
            run = runs[route]
            append_time = run.info(produce).log_append_time if produce in run.aside else -1
            parts += partition(route.index, run.offsets[produce], append_time, run.log_start_offset), partition_end
        parts.append(layout.topic_end)
        count += len(topic.batches)
    parts.append(layout.end)
    body = b"".join(parts)
    topic_count = len(produce.topics) + layout.count_bias
    return layout.start(layout.start_size + len(body), header.correlation_id, topic_count) + body, count


def _respond_by_codec(broker: BrokerContext, produce: Produce) -> None:
    call = produce.call = produce.call or call_of(produce.request, broker)
    if produce.failures:
        if any(each.error is OVERTAKING for each in produce.failures.values()):
            call.close_connection()
            return
        produce.note_failures()
    appender = broker.replica_manager.appender
    results: Results = {}
    names = {}
    for each in produce.topics:
        names[each.key] = each.name or ""
        results |= {route.tp: appender.result_of(produce.runs[route], produce) for route in each.batches}
    results |= {route.tp: result for route, result in produce.failures.items()}
    if call.header.api_version >= TOPIC_IDS_VERSION:
        for topic in call.request.topic_data:  # the metadata may no longer have the id
            topic.name = names.get(topic.topic_id, "")
    respond_with(call, results)


def _close_for(call: Call[ProduceRequest], unsent: ProduceResponse) -> None:
    """Only a close tells the producer that a write with `acks=0` has failed.

    An unknown topic must not cost the writes to other topics, so those that have arrived are served first. After a
    hold, more of them have queued up in the client, and the close is also delayed.
    """
    request, hold_ms = call.raw, call.broker.holds.max_ms
    request.error_codes = request.spec.error_codes(unsent)
    if not call.connection.is_closing:
        if request.held is not None:
            request.close_later(hold_ms)
        elif hold_ms and _UNKNOWN.intersection(request.error_codes):
            request.close_later(0)
        else:
            call.close_connection()
            return
    call.respond(None)


def respond_with(call: Call[ProduceRequest], results: Results) -> None:
    """Respond with a result for each partition of the request, whose topics have their names.

    Each topic and each partition appears once, whatever the request repeats: of a partition's batches the last was
    taken.
    """
    request, version = call.request, call.header.api_version
    if request.acks == 0:
        if any(result.error is not _NONE for result in results.values()):
            _close_for(call, _answer_of(results))
        else:
            call.respond(None)
        return
    topics: dict[tuple[str, bytes], dict[int, PartitionProduceResponse]] = {}
    leaders = set()
    for topic in request.topic_data:
        name = topic.name
        answers = topics.setdefault((name, topic.topic_id), {})
        for data in topic.partition_data:
            number = data.index
            result = results[name, number]  # type: ignore[index]  # a plain tuple is an equal key, made faster
            answer = answers[number] = PartitionProduceResponse(
                index=number,
                base_offset=result.base_offset,
                log_append_time_ms=result.log_append_time_ms,
                log_start_offset=result.log_start_offset,
            )
            if result.error is not _NONE:
                _set_error(answer, result, version)
                if result.error is ErrorCode.NOT_LEADER_OR_FOLLOWER and version >= 10:
                    answer.current_leader = current_leader(call, TopicPartition(name, number), LeaderIdAndEpoch)
                    leaders.add(answer.current_leader.leader_id)
    responses = [
        TopicProduceResponse(name=name, topic_id=topic_id, partition_responses=list(answers.values()))
        for (name, topic_id), answers in topics.items()
    ]
    response = ProduceResponse(responses=responses)
    if leaders:
        response.node_endpoints = endpoints(call, leaders, NodeEndpoint)
    call.respond(response)


def _answer_of(results: Results) -> ProduceResponse:
    """What acks=0 is not sent, with all that is counted of it."""
    answers = [PartitionProduceResponse(index=tp.partition, error_code=result.error) for tp, result in results.items()]
    return ProduceResponse(responses=[TopicProduceResponse(name="", partition_responses=answers)])


def _set_error(answer: PartitionProduceResponse, result: PartitionAppendResult, version: int) -> None:
    answer.error_code = result.error
    answer.error_message = result.error_message
    answer.record_errors = [
        BatchIndexAndErrorMessage(batch_index=error.batch_index, batch_index_error_message=error.message)
        for error in result.record_errors
    ]
    if result.error is ErrorCode.KAFKA_STORAGE_ERROR and version < 4:
        answer.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
