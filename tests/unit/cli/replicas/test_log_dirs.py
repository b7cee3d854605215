"""`odradek log-dirs`."""

from contextlib import nullcontext
from unittest.mock import Mock

from odradek.cli.replicas import log_dirs
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResponse, DescribeLogDirsResult
from tests.support.commands import run


def test_a_directory_that_hangs_has_not_failed(monkeypatch):
    codes = {"/a": ErrorCode.REQUEST_TIMED_OUT, "/b": ErrorCode.KAFKA_STORAGE_ERROR, "/c": ErrorCode.NONE}
    results = [DescribeLogDirsResult(log_dir=path, error_code=code) for path, code in codes.items()]
    client = Mock(brokers=lambda: [1], call_broker=lambda *_: DescribeLogDirsResponse(results=results))
    monkeypatch.setattr(log_dirs, "cluster", lambda _: nullcontext(client))
    done = run("log-dirs", "--bootstrap-server", "mocked.invalid:1")
    assert done.code == 1
    assert "have failed: /b of broker 1; log directories do not respond: /a of broker 1\n" in done.err
