"""The share consumers of confluent-kafka and of the Java client 4.4.0, on Odradek and on Apache Kafka 4."""

from __future__ import annotations

import contextlib
from functools import partial

import pytest
from confluent_kafka import Producer

from odradek.log.records.compression.codecs import Codec
from tests.support import wire
from tests.support.polling import eventually
from tests.support.share_consumers import ConfluentConsumer, JavaConsumer, accept_through, receive, running_jvm, settle
from tests.support.share_member import ranges

JAVA = pytest.param("java", marks=pytest.mark.system)
only_java = pytest.mark.parametrize("join", [JAVA], indirect=True)


@pytest.fixture(scope="module")
def jvm():
    with running_jvm() as process:
        yield process


@pytest.fixture(params=["confluent", JAVA])
def join(request):
    """Opens consumers of a queue; underscores in the names of settings stand for dots."""
    client = partial(JavaConsumer, request.getfixturevalue("jvm")) if request.param == "java" else ConfluentConsumer
    with contextlib.ExitStack() as stack:

        def opened(queue, mode="explicit", **settings):
            config = {
                "bootstrap.servers": queue.broker.address,
                "group.id": queue.group,
                "share.acknowledgement.mode": mode,
                **{name.replace("_", "."): value for name, value in settings.items()},
            }
            return stack.enter_context(contextlib.closing(client(queue.topic, config)))

        yield opened


def offsets(deliveries):
    return [each.offset for each in deliveries]


def counts(deliveries):
    return [(each.offset, each.count) for each in deliveries]


def unfinished(queue, join):
    """The offsets and delivery counts that a new member is given, up to a record that is appended for it."""
    end = wire.list_offset(queue.broker, queue.topic, -1).offset
    queue.append(1, keys=[b"last"])
    return counts(accept_through(join(queue), end))[:-1]


def test_implicit_acknowledgement_by_the_next_poll_and_by_a_commit(new_queue, join):
    queue = new_queue()
    queue.append(3)
    consumer = join(queue, "implicit")
    assert receive(consumer) == [(offset, 1, "job") for offset in range(3)]
    queue.append(2, codec=Codec.GZIP)
    assert receive(consumer) == [(3, 1, "job"), (4, 1, "job")]
    assert consumer.commit() == []
    consumer.close()
    assert unfinished(queue, join) == []


def test_released_records_return_and_rejected_ones_do_not(new_queue, join):
    queue = new_queue()
    queue.append(4)
    consumer = join(queue)
    for each, kind in zip(receive(consumer), ["ACCEPT", "RELEASE", "REJECT", "RELEASE"], strict=True):
        consumer.acknowledge(each.offset, kind)
    assert consumer.commit() == []
    assert counts(accept_through(consumer, 3)) == [(1, 2), (3, 2)]
    consumer.close()
    assert unfinished(queue, join) == []


def test_closing_sends_the_acknowledgements_and_releases_the_rest(new_queue, join):
    queue = new_queue(share_record_lock_duration_ms=60_000)
    queue.append(4)
    consumer = join(queue)
    assert offsets(receive(consumer)) == [0, 1, 2, 3]
    consumer.acknowledge(0, "ACCEPT")
    consumer.acknowledge(2, "REJECT")
    consumer.close()
    assert unfinished(queue, join) == [(1, 2), (3, 2)]


def test_consumers_of_one_partition_accept_each_record_once(new_queue, join):
    queue = new_queue(share_record_lock_duration_ms=60_000)
    queue.append(*[10] * 30)
    consumers = [join(queue, max_poll_records=10) for _ in range(3)]
    held = [receive(consumer) for consumer in consumers]
    accepted = []

    def all_accepted():
        for number, consumer in enumerate(consumers):
            settle(consumer, held[number])
            accepted.extend(held[number])
            held[number] = consumer.poll()
        return len(accepted) >= 300

    eventually(all_accepted, lambda: f"300 records, not {len(accepted)}")
    assert sorted(counts(accepted)) == [(offset, 1) for offset in range(300)]


def test_read_committed_passes_over_aborted_records_and_markers(kafka4, new_queue, join):
    queue = new_queue(share_isolation_level="read_committed", share_partition_max_record_locks=100)
    producer = Producer({"bootstrap.servers": kafka4.bootstrap, "transactional.id": queue.topic})
    producer.init_transactions(60)
    for value, size in (("aborted", 1), ("first", 2), ("aborted", 150), ("second", 150), ("aborted", 1), ("third", 1)):
        producer.begin_transaction()
        for _ in range(size):
            producer.produce(queue.topic, value)
        producer.flush(60)
        (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(60)
    # The window of 100 records reaches the last one only if the markers and aborted records before it are finished.
    accepted = accept_through(join(queue), 309)
    assert [each.value for each in accepted] == ["first"] * 2 + ["second"] * 150 + ["third"]


def test_the_gaps_of_a_compacted_topic_are_finished(new_queue, join):
    compacted = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0"}
    queue = new_queue(compacted, share_partition_max_record_locks=100)
    # Compaction leaves gaps at the start, middle and end of a batch, and one that is wider than the window.
    earlier_ms = wire.now_ms() - 60_000
    for keys in (b"x a x b x".split(), [b"x"] * 150, b"c x d".split()):
        queue.append(len(keys), keys=keys, timestamps=[earlier_ms] * len(keys))
    queue.append(1, keys=[b"in a new segment"])
    remaining = [1, 3, 155, 156, 157, 158]

    def is_compacted():
        return offsets(wire.records_of(wire.fetch(queue.broker, queue.topic, 0))) == remaining[:-1]

    eventually(is_compacted, "compaction")
    consumer = join(queue)
    assert counts(accept_through(consumer, 158)) == [(offset, 1) for offset in remaining]
    consumer.close()
    assert unfinished(queue, join) == []


@only_java
@pytest.mark.parametrize(("mode", "size"), [("batch_optimized", 10), ("record_limit", 4)])
def test_acquire_modes(new_queue, join, mode, size):
    queue = new_queue()
    queue.append(10, 10)
    consumer = join(queue, share_acquire_mode=mode, max_poll_records=4)
    first = receive(consumer)
    assert offsets(first) == list(range(size))
    settle(consumer, first)
    assert counts(accept_through(consumer, 19)) == [(offset, 1) for offset in range(size, 20)]


@only_java
def test_renewed_records_outlast_a_lock_that_began_later(new_queue, join):
    queue = new_queue(share_record_lock_duration_ms=5000)
    queue.append(2)
    idle, other = queue.member(), queue.member()
    consumer = join(queue, share_acquire_mode="record_limit", max_poll_records=1)
    held = receive(consumer)
    assert idle.acquire() == [(1, 1, 1)]

    def expired():
        settle(consumer, held, "RENEW")
        assert receive(consumer) == held
        return ranges(other.fetch(max_wait_ms=200))

    assert eventually(expired, "an expired lock") == [(1, 1, 2)]
    settle(consumer, held)
