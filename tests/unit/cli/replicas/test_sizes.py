"""A total that lacks a part says so."""

from unittest import mock

from odradek.cli.replicas.sizes import all_sizes
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse, DescribeLogDirsResult


def test_an_offline_directory_is_reported(capsys):
    results = [[DescribeLogDirsResult(error_code=code)] for code in (ErrorCode.NONE, ErrorCode.KAFKA_STORAGE_ERROR)]
    client = mock.Mock(brokers=lambda: [0, 1], call_broker=lambda at, *_: DescribeLogDirsResponse(results=results[at]))
    assert all_sizes(client) == {0: {}, 1: {}}
    assert capsys.readouterr().err == "the sizes of broker 1 leave out an offline log directory\n"
