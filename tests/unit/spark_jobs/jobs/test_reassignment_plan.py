"""The page of a reassignment plan."""

from __future__ import annotations

from unittest import mock

from odradek.client.placement.balance import Broker, Placement, make_plan
from odradek.network.protocol.errors import ErrorCode
from odradek.spark_jobs.jobs.reassignment_plan import read_cluster, report
from odradek.timer.clock import SystemClock


def test_the_page_shows_before_and_after() -> None:
    placements = [Placement("<t>", n, [n % 3], 100) for n in range(12)]
    text = report(make_plan([Broker(n) for n in range(4)], placements))
    assert "3 partitions change, 300 bytes to move" in text
    assert "&lt;t&gt;-" in text
    assert "<t>" not in text


def test_a_user_who_may_not_list_reassignments_still_gets_a_plan(capsys):
    client = mock.Mock(clock=SystemClock())
    client.call_controller.return_value.error_code = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    client.call_broker.return_value.unknown_tags = None
    client.brokers.return_value = {}
    client.metadata.return_value.brokers = {1: Broker(1)}
    client.metadata.return_value.topics = {"t": mock.Mock(partitions={0: mock.Mock(replicas=[1])})}
    assert read_cluster(client, {}, None) == ([Broker(1)], [Placement("t", 0, [1], 0, 0.0)])
    assert "needs Describe on the cluster" in capsys.readouterr().err
