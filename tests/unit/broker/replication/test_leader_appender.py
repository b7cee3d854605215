"""Writes that are appended together keep their own results, acks and timeouts."""

import pytest

from odradek.broker.replication.leader_appender import Place
from odradek.broker.replication.results import Write
from odradek.log.records.append_types import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from tests.unit.broker.harness import TP, LeadingBroker
from tests.unit.log.harness import batch

NONE = ErrorCode.NONE


@pytest.fixture
def broker(tmp_path):
    broker = LeadingBroker(tmp_path)
    broker.lead([1, 2])
    return broker


def send(broker, *requests):
    """Each request is its acks, its timeout and its records by partition. Returns the list of the final results."""
    appender, places, writes, done = broker.manager.appender, {}, [], []
    for number, (acks, timeout_ms, entries) in enumerate(requests):
        writes.append(write := Write(acks, timeout_ms, number))
        for tp, records in entries.items():
            place = places.setdefault(tp, Place(tp, broker.manager.partitions))
            write.batches[place] = place.check(records, AppendOrigin.CLIENT)

    def note(finished):
        done.extend((each.sender, *(each.result(place)[:2] for place in each.rows)) for each in finished)

    appender.await_replicas(writes, appender.append(writes, AppendOrigin.CLIENT), note)
    return done


def test_each_write_waits_only_for_what_it_has_asked_for(broker):
    done = send(broker, *[(acks, 30_000, {TP: batch(b"a", b"b")}) for acks in (-1, 1, -1, 0)])
    assert done == [(1, (NONE, 2)), (3, (NONE, 6))]
    broker.fetch(1)
    assert done[2:] == []
    broker.fetch(5)
    assert done[2:] == [(0, (NONE, 0))]
    broker.fetch(6)
    assert done[3:] == [(2, (NONE, 4))]
    assert broker.delayed.produce.num_delayed == 0


def test_a_write_that_has_failed_in_one_partition_still_waits_for_the_other(broker):
    done = send(broker, (-1, 30_000, {TopicPartition("t", 9): batch(b"a"), TP: batch(b"a")}))
    assert not done
    broker.fetch(1)
    assert done == [(0, (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, -1), (NONE, 0))]


def test_a_repeated_batch_waits_for_its_first_append_and_not_for_later_ones(broker):
    first = bytes(batch(b"a", producer_id=7, producer_epoch=0, base_sequence=0))
    earlier = send(broker, (-1, 30_000, {TP: first}))
    done = send(broker, (-1, 30_000, {TP: batch(b"b")}), (-1, 30_000, {TP: first}))
    assert not done
    broker.fetch(1)
    assert (earlier, done) == ([(0, (NONE, 0))], [(1, (NONE, 0))])


def test_a_timeout_ends_only_its_own_writes_and_each_ends_once(broker):
    done = send(broker, *[(-1, timeout_ms, {TP: batch(b"a")}) for timeout_ms in (100, 30_000)])
    short, _ = broker.delayed.produce.by_key[TP]
    short.run()
    assert done == [(0, (ErrorCode.REQUEST_TIMED_OUT, 0))]
    broker.fetch(2)
    assert done[1:] == [(1, (NONE, 1))]


def test_a_check_that_is_overtaken_by_another_releases_nothing_unreplicated(broker, monkeypatch):
    done = send(broker, *[(-1, 30_000, {TP: batch(b"a")})] * 3)
    kind = type(broker.partition)
    has_enough = kind.has_enough_replicas

    def overtaken(partition, offset):
        monkeypatch.setattr(kind, "has_enough_replicas", has_enough)
        broker.delayed.produce.check_and_complete(TP)
        assert len(done) == 1
        return has_enough(partition, offset)

    monkeypatch.setattr(kind, "has_enough_replicas", overtaken)
    broker.fetch(1)
    assert done == [(0, (NONE, 0))]
