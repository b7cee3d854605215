"""A total says that it lacks a part."""

from types import SimpleNamespace

from odradek.broker.console.api.topics import sizes
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse, DescribeLogDirsResult


def test_the_size_of_a_broker_with_a_failed_directory_is_partial():
    codes = {0: [ErrorCode.NONE], 1: [ErrorCode.NONE, ErrorCode.KAFKA_STORAGE_ERROR]}

    def describe(broker, *_):
        return DescribeLogDirsResponse(results=[DescribeLogDirsResult(error_code=each) for each in codes[broker]])

    client = SimpleNamespace(brokers=codes.keys, call_broker=describe, metadata=lambda: SimpleNamespace(topics={}))
    assert sizes(client, None)["partial_brokers"] == [1]
