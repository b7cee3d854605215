"""`odradek log scrub` does not vouch for replicas that it could not reach."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from odradek.cli.log import damage as subject
from odradek.network.client.cluster_metadata import ClusterMetadata, PartitionMetadata, TopicMetadata
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_log_dirs import (
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
    UncheckedSegment,
)
from odradek.timer.clock import ManualClock
from tests.support.commands import run


def scrub(monkeypatch, *words, code=ErrorCode.NONE, replicas=(0,), later=None):
    """Only broker 0 is running. `later` are the fields of its second answer."""
    partition = PartitionMetadata(0, 0, 0, list(replicas), [0], [], ErrorCode.NONE)
    topic = TopicMetadata("orders", bytes(16), False, ErrorCode.NONE, {0: partition})
    metadata = ClusterMetadata({0: None}, topics={"orders": topic})
    answer = DescribeLogDirsResponse(results=[DescribeLogDirsResult(error_code=code, log_dir="/disk")], scrub_age_ms=0)
    answers = [answer]
    if later is not None:
        answers = [DescribeLogDirsResponse(scrub_age_ms=0, **fields) for fields in ({"scrub_pending": 1}, later)]
    client = SimpleNamespace(
        clock=ManualClock(), metadata=lambda _: metadata, brokers=lambda: [0], call_broker=lambda *_: answers.pop(0)
    )
    monkeypatch.setattr(subject, "cluster", lambda _: nullcontext(client))
    return run("log", "scrub", "--wait-ms", "1000", "--bootstrap-server", "127.0.0.1:1", *words)


@pytest.mark.parametrize("code", [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.KAFKA_STORAGE_ERROR])
def test_a_directory_that_hangs_or_has_failed_is_an_error(monkeypatch, code):
    done = scrub(monkeypatch, code=code)
    assert (done.code, "/disk of broker 0" in done.err, "no damage" in done.err) == (1, True, False)


@pytest.mark.parametrize(("words", "is_named"), [((), True), (("--broker-list", "0"), False)])
def test_a_stopped_broker_is_named_unless_it_was_not_asked_for(monkeypatch, words, is_named):
    done = scrub(monkeypatch, *words, replicas=(0, 2))
    assert (done.code, "broker 2 is not running" in done.err) == (int(is_named), is_named)


@pytest.mark.parametrize(
    ("later", "told"),
    [
        ({"scrub_started_ms": 7}, "broker 0 has restarted"),
        (
            {"scrub_unchecked": [UncheckedSegment(topic="orders", partition=0, base_offset=5, reason="why")]},
            "broker 0 could not check 1 segment, first segment 5 of orders-0 (why)",
        ),
    ],
)
def test_a_check_that_did_not_run_has_not_passed(monkeypatch, later, told):
    done = scrub(monkeypatch, later=later)
    assert (done.code, told in done.err, "no damage" in done.err) == (1, True, False)
