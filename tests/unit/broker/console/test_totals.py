"""Totals for which a part is missing or hidden."""

from types import SimpleNamespace

import pytest

from odradek.broker.console.access import Problem
from odradek.broker.console.api import groups
from odradek.broker.console.api.topics import sizes
from odradek.broker.console.question import Question
from odradek.client.offsets import EARLIEST, LATEST
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_groups import DescribedGroup, DescribeGroupsResponse
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse, DescribeLogDirsResult


def test_the_size_of_a_broker_with_a_failed_directory_is_partial():
    codes = {0: [ErrorCode.NONE], 1: [ErrorCode.NONE, ErrorCode.KAFKA_STORAGE_ERROR]}

    def describe(broker, *_):
        return DescribeLogDirsResponse(results=[DescribeLogDirsResult(error_code=each) for each in codes[broker]])

    client = SimpleNamespace(brokers=codes.keys, call_broker=describe, metadata=lambda: SimpleNamespace(topics={}))
    assert sizes(client, None)["partial_brokers"] == [1]


def test_a_group_that_also_reads_a_hidden_topic_shows_its_lag_in_the_others(monkeypatch):
    visible = TopicPartition("orders", 0)
    refusal = DescribeGroupsResponse(groups=[DescribedGroup(error_code=ErrorCode.TOPIC_AUTHORIZATION_FAILED)])
    client = SimpleNamespace(
        call_coordinator=lambda *_: refusal,
        metadata=lambda _: SimpleNamespace(topics={"orders": SimpleNamespace(partitions=[0])}),
    )
    monkeypatch.setattr(groups, "committed_offsets", lambda *_: {visible: 3})
    monkeypatch.setattr(groups, "offsets", lambda *given: {visible: {EARLIEST: 0, LATEST: 10}[given[-1]]})
    assert groups.lags(client, Question({"groups": ["g"]}))["lags"] == {"g": [7, 1]}


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, 503),
        (ErrorCode.NOT_COORDINATOR, 503),
        (ErrorCode.GROUP_AUTHORIZATION_FAILED, 403),
        (ErrorCode.TOPIC_AUTHORIZATION_FAILED, 403),
    ],
)
def test_only_a_denied_group_gets_the_status_that_ends_its_page(error, status):
    response = DescribeGroupsResponse(groups=[DescribedGroup(error_code=error)])
    with pytest.raises(Problem) as raised:
        groups.group(None, SimpleNamespace(call_coordinator=lambda *_: response), Question({"id": "g"}))
    assert raised.value.status == status
