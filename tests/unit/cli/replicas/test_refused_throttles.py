"""A throttle that the user may not read is not taken for none."""

from types import SimpleNamespace

import pytest

from odradek.cli.replicas.reassignment_throttles import clear_brokers, clear_topics
from odradek.client.errors import CommandError
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_configs import DescribeConfigsResponse, DescribeConfigsResult


def answering(code):
    def call(*_):
        return DescribeConfigsResponse(results=[DescribeConfigsResult(error_code=int(code))])

    return SimpleNamespace(brokers=lambda: [0], call_broker=call, call_any=call)


def test_a_refusal_fails_the_command_and_a_deleted_topic_does_not():
    with pytest.raises(CommandError, match="configs of broker 0"):
        clear_brokers(answering(ErrorCode.CLUSTER_AUTHORIZATION_FAILED))
    with pytest.raises(CommandError, match="configs of topic t"):
        clear_topics(answering(ErrorCode.TOPIC_AUTHORIZATION_FAILED), ["t"])
    assert clear_topics(answering(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION), ["t"]) == []
