"""A turn's Produce requests: their batches are appended partition by partition, each partition with one write.

Every request keeps its own authorization, offsets, error, timeout and quota. Requests for one partition are parsed by
their route and, if they succeed, answered from it; the others are decoded and answered as in `broker.api.produce`.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final, NamedTuple

from odradek.broker.api import produce
from odradek.broker.internal_topic_names import INTERNAL_TOPICS
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce_topics import is_other_topic
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.broker.turns.calls import call_of, has_quotas, note_waiting, share_time
from odradek.broker.turns.produce_routes import ProduceRoutes
from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.group_appends import Append
from odradek.log.records.validation import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.server.inline import InlineRule
from odradek.network.server.request import Request

_NONE: Final = ErrorCode.NONE
_SUCCESS: Final = (int(_NONE),)
_CLIENT: Final = AppendOrigin.CLIENT
_AS_IT_IS: Final = ("producer", "uncompressed")

Groups = dict[TopicPartition, list[Append]]
"""The `sender` of an append is its request and route, or None if it belongs to a `_Decoded`."""
Stored = list[tuple[TopicPartition, int, list[Append]]]
"""Successful appends with a route: partition, log start offset, appends."""


class _Decoded(NamedTuple):
    """A request without a route: its appends, and the partitions that failed before theirs."""

    call: Call[Any]
    appends: dict[TopicPartition, Append]
    failed: produce.Results


def is_quick_to_append(config: LogConfig) -> bool:
    """Whether a topic neither flushes, compresses nor checks keys when a batch is appended."""
    if config.flush_messages != MAX_INT64:
        return False
    return config.stores_as_sent or (not config.compact and config.compression_type in _AS_IT_IS)


class ProduceGroups:
    """`handle` is the group handler of Produce. `rule` says which requests without a route cannot wait."""

    def __init__(self, broker: BrokerContext, rule: InlineRule) -> None:
        self._broker = broker
        self._rule = rule
        self._parse = ProduceRoutes(self._is_served).parse

    def _is_served(self, version: int) -> bool:
        """The dispatcher refuses the versions that need the `kafka4` feature while it is disabled."""
        return version <= self._broker.served_versions[ApiKey.PRODUCE][1]

    def handle(self, requests: list[Request]) -> list[Request]:
        broker = self._broker
        began = requests[0].responder.now_ns() if has_quotas(broker) else 0
        groups: Groups = {}
        others, denied = self._group_routed(requests, groups)
        decoded, declined = self._group_decoded(others, groups) if others else ([], others)
        outcomes = {}
        for tp, group in groups.items():
            if group:
                outcomes[tp] = broker.replica_manager.appender.append(tp, group, _CLIENT)
        if began:
            left_out = set(declined)
            share_time([request for request in requests if request not in left_out], began)
        stored: Stored = []
        for tp, (all_stored, log_start) in outcomes.items():
            group = groups[tp]
            if decoded or not all_stored:
                group = self._answer_irregular(tp, log_start, group)
            if group:
                self._sort_by_acks(tp, log_start, group, stored)
        if stored:
            self._respond(stored)
        for each in decoded:
            self._answer_decoded(each, outcomes)
        for request, tp in denied:
            self._answer(request, tp, PartitionAppendResult(ErrorCode.TOPIC_AUTHORIZATION_FAILED))
        if broker.action_queue.actions:
            broker.action_queue.run()
        return declined

    # -- before the appends --------------------------------------------------------------------------------------

    def _group_routed(
        self, requests: list[Request], groups: Groups
    ) -> tuple[list[Request], list[tuple[Request, TopicPartition]]]:
        """Add the batches of requests with a route. Returns the other requests, and those that are not authorized."""
        parse, authorizer = self._parse, self._broker.authorizer
        checks = not authorizer.allows_everything
        others, denied = [], []
        found: dict[tuple[str | bytes, int], list[Append]] = {}  # a partition's group, by topic name and by topic id
        names: dict[bytes, str] = {}
        for request in requests:
            parsed = parse(request)
            if parsed is None:
                others.append(request)
                continue
            route, index, records = parsed
            topic = route[0]
            group = found.get((topic, index))
            if group is None:
                if type(topic) is str:
                    group = self._new_group(groups, topic, index)
                else:
                    group = self._group_of_id(groups, names, topic, index)
                if group is None:
                    others.append(request)
                    continue
                found[topic, index] = group
            if checks:
                name = topic if isinstance(topic, str) else names[topic]
                request.connection.api_key = request.header.api_key
                if not authorizer.authorize(request.connection, Operation.WRITE, ResourceType.TOPIC, name):
                    denied.append((request, TopicPartition(name, index)))
                    continue
            group.append(Append(records, route[1] == -1, (request, route)))
        return others, denied

    def _new_group(self, groups: Groups, topic: str, index: int) -> list[Append] | None:
        """None if the partition is not here, or if an append to it may take long."""
        broker = self._broker
        log = broker.replica_manager.partitions.log_of(topic, index)
        if log is None or not is_quick_to_append(log.local.config):
            return None
        if index not in broker.metadata_cache.snapshot.topics.get(topic, ()):
            return None
        return groups.setdefault(log.local.topic_partition, [])

    def _group_of_id(self, groups: Groups, names: dict[bytes, str], topic_id: Any, index: int) -> list[Append] | None:
        """`_new_group` for a topic id, whose name is added to `names`."""
        broker = self._broker
        topic = broker.metadata_cache.snapshot.topic_names.get(topic_id)
        if topic is None or topic in INTERNAL_TOPICS:
            return None
        if is_other_topic(broker.replica_manager.partitions.log_of(topic, index), topic_id):
            return None
        names[topic_id] = topic
        return self._new_group(groups, topic, index)

    def _group_decoded(self, requests: list[Request], groups: Groups) -> tuple[list[_Decoded], list[Request]]:
        """Add the batches of requests without a route. Returns these, and the requests that are declined."""
        decoded, declined = [], []
        for request in requests:
            version = request.header.api_version
            is_candidate = version >= 3 and self._is_served(version)
            if not (is_candidate and self._rule.allows(request) and _is_ordinary(request.message)):
                declined.append(request)
                continue
            call = call_of(request, self._broker)
            entries, failed, _ = produce.check_partitions(call)
            appends = {tp: Append(records, call.request.acks == -1) for tp, records in entries.items()}
            for tp, append in appends.items():
                groups.setdefault(tp, []).append(append)
            decoded.append(_Decoded(call, appends, failed))
        return decoded, declined

    # -- after the appends ---------------------------------------------------------------------------------------

    def _answer_irregular(self, tp: TopicPartition, log_start: int, group: list[Append]) -> list[Append]:
        """Answer the requests with a route whose batch was not simply stored; returns the others with a route."""
        appender = self._broker.replica_manager.appender
        for append in group:
            if append.sender is not None and append.outcome is not None:
                request, _ = append.sender
                call = _named(call_of(request, self._broker), tp)
                self._acknowledge(call, {tp: appender.result(tp, append, log_start)}, {})
        return [append for append in group if append.sender is not None and append.outcome is None]

    def _answer_decoded(self, decoded: _Decoded, outcomes: dict[TopicPartition, tuple[bool, int]]) -> None:
        result = self._broker.replica_manager.appender.result
        results = {tp: result(tp, append, outcomes[tp][1]) for tp, append in decoded.appends.items()}
        self._acknowledge(decoded.call, results, decoded.failed)

    def _acknowledge(self, call: Call[Any], results: produce.Results, failed: produce.Results) -> None:
        message = call.request
        respond = partial(produce.respond, call, failed)
        self._broker.replica_manager.appender.acknowledge(message.timeout_ms, message.acks, results, respond)
        if not call.answered:
            note_waiting([call.raw])

    def _sort_by_acks(self, tp: TopicPartition, log_start: int, group: list[Append], stored: Stored) -> None:
        """Add what can be answered now to `stored`; the rest waits for the replicas."""
        appender = self._broker.replica_manager.appender
        for append in group:
            if append.needs_all_replicas:
                break
        if not append.needs_all_replicas or appender.is_replicated(tp, group[-1].last_offset):
            stored.append((tp, log_start, group))
            return
        by_timeout: dict[int | None, list[Append]] = {}
        for append in group:
            by_timeout.setdefault(append.sender[1][2] if append.needs_all_replicas else None, []).append(append)
        for timeout_ms, appends in by_timeout.items():
            if timeout_ms is None:
                stored.append((tp, log_start, appends))
            else:
                note_waiting([append.sender[0] for append in appends])
                appender.await_replication(tp, appends, timeout_ms, partial(self._on_replicated, tp, log_start))

    def _on_replicated(self, tp: TopicPartition, log_start: int, appends: list[Append], error: ErrorCode) -> None:
        if error is _NONE:
            self._respond([(tp, log_start, appends)])
            return
        for append in appends:
            result = PartitionAppendResult(error, append.first_offset, append.last_offset, -1, log_start)
            self._answer(append.sender[0], tp, result)

    def _respond(self, stored: Stored) -> None:
        """Answer successful requests from their routes."""
        broker = self._broker
        charges = has_quotas(broker)
        requests, frames = [], []
        for tp, log_start, appends in stored:
            index = tp[1]
            for append in appends:
                request, (_, acks, _, pack, size, head, tail) = append.sender
                if charges:
                    call = QuotaCall(request, None, broker)
                    if call.charge(has_response=acks != 0):
                        call.request = request.message
                        result = broker.replica_manager.appender.result(tp, append, log_start)
                        produce.respond(_named(call, tp), {}, {tp: result})
                        continue
                if acks:
                    requests.append(request)
                    correlation_id = request.header.correlation_id
                    frames.append(pack(size, correlation_id, head, index, 0, append.first_offset, -1, log_start, tail))
                else:
                    request.dequeued_ns = request.dequeued_ns or request.received_ns
                    request.respond(None)
        if requests:
            requests[0].responder.respond_group(requests, frames, _SUCCESS)

    def _answer(self, request: Request, tp: TopicPartition, result: PartitionAppendResult) -> None:
        produce.respond(_named(call_of(request, self._broker), tp), {}, {tp: result})


def _named(call: Call[Any], tp: TopicPartition) -> Call[Any]:
    """The call of a request with a route, whose topic id may no longer be known when it is answered."""
    call.request.topic_data[0].name = tp.topic
    return call


def _is_ordinary(message: Any) -> bool:
    return message.acks in (-1, 0, 1) and not any(topic.name in INTERNAL_TOPICS for topic in message.topic_data)
