"""A partition's fetcher lag exists from the leader's first response until the fetcher gives the partition up."""

from types import SimpleNamespace

import pytest

from odradek.broker.monitoring.http.exposition import Exposition
from odradek.broker.monitoring.metrics import MetricsRegistry
from odradek.broker.replication.follower.fetch_states import InitialFetchState
from odradek.broker.replication.follower.fetcher import FailedPartitions, FollowerSide, ReplicaFetcher
from odradek.broker.replication.follower.session import Answer
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import ManualClock
from tests.unit.broker.harness import TOPIC_ID, TP, LeadingBroker
from tests.unit.broker.monitoring.http.test_exposition import page, samples

LABELS = frozenset({("clientId", "fetcher"), ("topic", TP.topic), ("partition", str(TP.partition))})


@pytest.mark.parametrize("end", ["removed", "failed", "shut down"])
def test_the_lag_follows_the_responses(tmp_path, end):
    broker = LeadingBroker(tmp_path)
    broker.obey(2, [1, 2], 1)
    manager, metrics = broker.manager, MetricsRegistry()
    answers = {TP: Answer(high_watermark=42)}
    leader = SimpleNamespace(fetch=lambda *_: answers, epoch_end_offsets=lambda _: {}, close=lambda: None)
    side = FollowerSide(manager.partitions, manager.traffic, lambda _: None)
    fetcher = ReplicaFetcher("fetcher", leader, side, FailedPartitions(), ManualClock(), 1, 1 << 20, metrics=metrics)
    exposition = Exposition(metrics)

    def lag():
        return samples(page(exposition)).get(("kafka_server_fetcherlagmetrics_consumerlag", LABELS))

    fetcher.add({TP: InitialFetchState(TOPIC_ID, SimpleNamespace(id=2), 1, 0)})
    assert lag() is None
    fetcher.step()
    assert lag() == 42
    answers[TP] = Answer(high_watermark=50)
    fetcher.step()
    assert lag() == 50
    if end == "removed":
        fetcher.remove([TP])
    elif end == "failed":
        answers[TP] = Answer(error_code=ErrorCode.FENCED_LEADER_EPOCH)
        fetcher.step()
    else:
        fetcher.shutdown()
    assert (lag(), len(metrics)) == (None, 0)
