"""Answers the `TopicOrigins` that DescribeConfigs and IncrementalAlterConfigs carry, with their authorization."""

from __future__ import annotations

from typing import Any

from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.topic_names import check_topic_name
from odradek.controller.zk.session import ZkError
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.origin_tags import TopicOrigin, TopicOrigins


def describe_origins(call: Call[Any], asked: TopicOrigins) -> TopicOrigins:
    """Return each topic's origin. That needs `Describe`, which every reader has. An unknown topic is no copy."""
    answers = {}
    for each in asked.topics:
        try:
            _admit(call, Operation.DESCRIBE, each.topic)
            answers[each.topic] = TopicOrigin(topic=each.topic)
        except ApiError as error:
            answers[each.topic] = _failed(each.topic, error)
    admitted = [topic for topic, answer in answers.items() if not answer.error_code]
    try:
        answers |= {topic: TopicOrigin.of(topic, it) for topic, it in call.broker.origin_admin.read(admitted).items()}
    except ZkError as error:
        answers |= {topic: _failed(topic, error) for topic in admitted}
    return TopicOrigins(topics=list(answers.values()))


def alter_origins(call: Call[Any], wanted: TopicOrigins) -> TopicOrigins:
    """Change each topic's origin, which needs `Alter`. Other brokers may learn of it after the response."""
    answers = []
    for each in wanted.topics:
        try:
            _admit(call, Operation.ALTER, each.topic)
            call.broker.origin_admin.write(each.topic, each.to_origin())
            answers.append(TopicOrigin(topic=each.topic))
        except (ApiError, ZkError) as error:
            answers.append(_failed(each.topic, error))
    return TopicOrigins(topics=answers)


def _admit(call: Call[Any], operation: Operation, topic: str) -> None:
    require(call, operation, ResourceType.TOPIC, topic)
    check_topic_name(topic)


def _failed(topic: str, error: Exception) -> TopicOrigin:
    code, message = client_error_of(error)
    return TopicOrigin(topic=topic, error_code=code, error_message=message)
