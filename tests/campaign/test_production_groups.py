"""The production profile's consumers outlast librdkafka's own failures, and hide none of a broker's."""

from types import SimpleNamespace
from unittest import mock

import pytest
from confluent_kafka import Producer

from odradek.timer.polling import wait_until
from tests.campaign.checker import History
from tests.campaign.production import groups
from tests.campaign.production.plan import Topic, record_id
from tests.support.cluster import CLOCK
from tests.support.polling import eventually

TOPIC = Topic("app-0", 1, ("librdkafka", "none"), {})
PLACE = TOPIC.places[0]


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(["odradek"])


@pytest.fixture
def readers(cluster, monkeypatch):
    """One group that has read and committed offset 0."""
    monkeypatch.setattr(groups, "_SILENT_POLLS", 4)
    monkeypatch.setitem(groups._SETTINGS, "statistics.interval.ms", 100)
    monkeypatch.setitem(groups._SETTINGS, "fetch.wait.max.ms", 100)
    write(cluster, 0)
    deployment = SimpleNamespace(librdkafka_settings=lambda _: {"bootstrap.servers": cluster.bootstrap})
    readers = groups.Groups(deployment, [TOPIC], History(), 1)
    try:
        assert has_committed(readers, 1)
        yield readers
    finally:
        readers.close()


def write(cluster, number):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    producer.produce(TOPIC.name, b"value", partition=0, headers={"id": record_id("writer", number)})
    assert producer.flush(30) == 0


def has_committed(readers, offset):
    return wait_until(lambda: not readers.behind({PLACE: offset}), CLOCK, 30_000, 100)


def spy_on_consumer(readers):
    (member,) = readers._members.values()
    member.consumer = mock.Mock(wraps=member.consumer)
    return member.consumer


def test_a_silent_consumer_is_replaced_and_its_group_reads_every_record(cluster, readers):
    consumer = spy_on_consumer(readers)
    consumer.consume.return_value = []
    assert wait_until(lambda: readers.errors["deadlocked"], CLOCK, 30_000, 100)
    write(cluster, 1)
    assert has_committed(readers, 2)
    assert sorted(row.offset for row in readers.consumed) == [0, 1]
    assert readers.errors["deadlocked"] == 1
    assert readers.excess_deadlocks() == []
    spy_on_consumer(readers).consume.return_value = []
    assert "app-group-0': 2" in eventually(readers.excess_deadlocks)[0]


def test_a_consumer_of_a_frozen_broker_is_kept(cluster, readers):
    cluster.brokers[0].pause()
    try:
        consumer = spy_on_consumer(readers)
        assert wait_until(lambda: consumer.consume.call_count > groups._SILENT_POLLS + 1, CLOCK, 30_000, 100)
    finally:
        cluster.brokers[0].resume()
    assert readers.errors["deadlocked"] == 0


def test_a_member_commits_only_while_it_has_an_assignment(readers):
    readers.stop()
    (member,) = readers._members.values()
    consumer = spy_on_consumer(readers)
    member.positions[PLACE] = 2
    consumer.unsubscribe()
    assert wait_until(lambda: not member.poll() and not consumer.assignment(), CLOCK, 30_000, 100)
    member.commit()
    consumer.commit.assert_not_called()
