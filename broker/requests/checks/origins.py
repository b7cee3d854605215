"""Answers the `TopicOrigins` that DescribeConfigs and IncrementalAlterConfigs carry, with their authorization."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final

from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.topic_names import check_topic_name
from odradek.controller.zk.session import ZkError
from odradek.log.partition.filling import is_topic_filling
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.origin_tags import Origin, TopicOrigin, TopicOrigins
from odradek.reporting.audit import Change

FILLING_RIGHTS: Final = (Operation.ALTER, Operation.WRITE)
"""What marking, closing and filling need on a topic."""


def describe_origins(call: Call[Any], asked: TopicOrigins) -> TopicOrigins:
    """Return each topic's origin. That needs `Describe`, which every reader has. An unknown topic is no copy."""
    answers, admitted = _admit(call, (Operation.DESCRIBE,), asked)
    if asked.is_optional and not call.broker.zk.session.is_connected:
        away = ApiError(ErrorCode.REQUEST_TIMED_OUT, "The broker is not connected to ZooKeeper.")
        return TopicOrigins(topics=[_failed(topic, away) for topic in answers], can_close=True)
    try:
        found = call.broker.origin_admin.read(list(admitted))
    except ZkError as error:
        answers |= {topic: _failed(topic, error) for topic in admitted}
    else:
        answers |= {topic: TopicOrigin.of(topic, origin) for topic, origin in found.items()}
        if asked.awaits_appends:
            call.broker.origin_admin.await_appends({topic for topic, origin in found.items() if not origin.is_open})
    return TopicOrigins(topics=list(answers.values()), can_close=True)


def alter_origins(call: Call[Any], wanted: TopicOrigins) -> TopicOrigins:
    """Change each topic's origin. Brokers, also this one, may learn of it after the response."""
    answers, admitted = _admit(call, FILLING_RIGHTS, wanted)
    try:
        refusals = call.broker.origin_admin.write(admitted, states=call.found)
    except ZkError as error:
        answers |= {topic: _failed(topic, error) for topic in admitted}
    else:
        answers |= {topic: _failed(topic, error) for topic, error in refusals.items()}
    return TopicOrigins(topics=list(answers.values()), can_close=True)


def origin_changes(call: Call[Any], results: TopicOrigins | None) -> Iterator[Change]:
    """The audit of `alter_origins`. A copy's notes of its progress leave no line."""
    for each in () if results is None else results.topics:
        if each.error_code or each.topic in call.found:
            yield change("mark", "topic", each.topic, each.error_code, state=call.found.get(each.topic))


def _admit(
    call: Call[Any], operations: Iterable[Operation], asked: TopicOrigins
) -> tuple[dict[str, TopicOrigin], dict[str, Origin]]:
    """Return an answer for each topic, with the error of one that is refused, and the admitted topics' origins."""
    answers, admitted = {}, {}
    for each in asked.topics:
        try:
            for operation in operations:
                require(call, operation, ResourceType.TOPIC, each.topic)
            check_topic_name(each.topic)
            admitted[each.topic] = each.to_origin()
        except ApiError as error:
            answers[each.topic] = _failed(each.topic, error)
        else:
            answers[each.topic] = TopicOrigin(topic=each.topic)
    return answers, admitted


def _failed(topic: str, error: Exception) -> TopicOrigin:
    code, message = client_error_of(error)
    return TopicOrigin(topic=topic, error_code=code, error_message=message)


def is_filling(call: Call[Any], topic: str) -> bool:
    """Whether the topic was being filled when its origin was last read. This does not wait."""
    broker = call.broker
    return is_topic_filling(broker.replica_manager.log_manager.env, topic, broker.metadata_cache.topic_id(topic))
