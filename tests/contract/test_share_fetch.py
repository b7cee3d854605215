"""ShareFetch and ShareAcknowledge, request by request, on Odradek and on Apache Kafka 4."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from confluent_kafka import Producer

from odradek.network.protocol.errors import ErrorCode as E
from odradek.network.protocol.messages import delete_records
from odradek.network.protocol.messages.share_fetch import FetchPartition, FetchTopic
from tests.support import wire
from tests.support.kafka4 import LOCK_MS
from tests.support.polling import eventually
from tests.support.share_member import ACCEPT, GAP, REJECT, RELEASE, RENEW, new_group, ranges


def offsets(acquired):
    return [offset for first, last, _ in acquired for offset in range(first, last + 1)]


def test_members_share_a_partition_by_whole_batches(new_queue):
    queue = new_queue()
    queue.append(10, 10, 10)
    one, other = queue.member(), queue.member()
    assert one.acquire(max_records=15) == [(0, 19, 1)]
    answer = eventually(lambda: (found := other.fetch(max_wait_ms=500)).acquired_records and found)
    assert ranges(answer) == [(20, 29, 1)]
    assert [record.offset for record in wire.records_of(answer)] == list(range(20, 30))
    assert ranges(other.fetch()) == []


def test_a_strict_limit_splits_a_batch(new_queue):
    queue = new_queue()
    queue.append(10)
    one, other = queue.member(), queue.member()
    assert one.acquire(max_records=3, share_acquire_mode=1) == [(0, 2, 1)]
    assert other.acquire(max_records=4, share_acquire_mode=1) == [(3, 6, 1)]


def test_only_released_records_are_delivered_again(new_queue):
    queue = new_queue()
    queue.append(6)
    member = queue.member()
    member.acquire()
    assert member.acknowledge((0, 5, ACCEPT, RELEASE, RELEASE, REJECT, GAP, RELEASE)) == E.NONE
    queue.append(2)
    assert member.acquire() == [(1, 2, 2), (5, 5, 2), (6, 7, 1)]
    answer = member.fetch((1, 2, ACCEPT), (5, 7, ACCEPT))
    assert (answer.acknowledge_error_code, ranges(answer)) == (E.NONE, [])


def test_failing_records_are_delivered_in_ever_smaller_parts_up_to_the_limit(new_queue):
    queue = new_queue()
    queue.append(4)
    member = queue.member()
    deliveries = []
    while sum(count == 5 for _, _, count in deliveries) < 4:
        (acquired,) = member.acquire()
        deliveries.append(acquired)
        assert member.acknowledge((*acquired[:2], RELEASE)) == E.NONE
    assert deliveries == [
        *((0, 3, count) for count in (1, 2, 3)),
        *((0, 1, 4), (0, 0, 5), (1, 1, 5), (2, 3, 4), (2, 2, 5), (3, 3, 5)),
    ]
    queue.append(1)
    assert member.acquire() == [(4, 4, 1)]


def test_an_expired_lock_passes_the_records_on(new_queue):
    queue = new_queue(share_record_lock_duration_ms=LOCK_MS)
    queue.append(3)
    slow, other = queue.member(), queue.member()
    slow.acquire()
    assert other.acquire() == [(0, 2, 2)]
    assert slow.acknowledge((0, 2, ACCEPT)) == E.INVALID_RECORD_STATE
    assert slow.send_fetch(max_records=0).acquisition_lock_timeout_ms == LOCK_MS


def test_a_renewal_needs_its_flag_and_the_groups_consent(new_queue):
    for allowed, expected in ((True, E.NONE), (False, E.INVALID_RECORD_STATE)):
        queue = new_queue(share_renew_acknowledge_enable=str(allowed).lower())
        queue.append(3)
        member = queue.member()
        member.acquire()
        assert member.acknowledge((0, 2, RENEW)) == E.INVALID_REQUEST
        assert member.acknowledge((0, 2, RENEW), is_renew_ack=True) == expected
        assert member.acknowledge((0, 2, ACCEPT)) == E.NONE
    assert member.send_fetch(is_renew_ack=True).error_code == E.INVALID_REQUEST


@pytest.mark.parametrize("end", ["final fetch", "final acknowledgement", "disconnect"])
def test_the_end_of_a_session_releases_its_records(new_queue, end):
    queue = new_queue(share_record_lock_duration_ms=60_000)
    queue.append(4)
    leaving, other = queue.member(), queue.member()
    leaving.acquire()
    assert ranges(other.fetch()) == []
    if end == "final fetch":
        assert leaving.fetch((0, 0, ACCEPT), epoch=-1).acknowledge_error_code == E.NONE
    else:
        assert leaving.acknowledge((0, 0, ACCEPT), epoch=None if end == "disconnect" else -1) == E.NONE
    if end == "disconnect":
        leaving.close()
    assert other.acquire() == [(1, 3, 2)]


def test_a_waiting_fetch_is_woken_by_an_append(new_queue):
    queue = new_queue()
    queue.append(1)
    one, other = queue.member(), queue.member()
    one.acquire()
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(other.fetch, max_wait_ms=60_000)
        # Kafka may respond without records to a fetch that arrives during the append.
        assert not wait([waiting], timeout=1).done
        queue.append(2)
        assert ranges(waiting.result()) == [(1, 2, 1)]


def test_the_window_is_bounded_by_the_oldest_unfinished_record(new_queue):
    queue = new_queue(share_partition_max_record_locks=100)
    queue.append(*[50] * 4)
    member = queue.member()
    assert offsets(member.acquire()) == list(range(100))
    assert ranges(member.fetch((1, 99, ACCEPT), max_wait_ms=200)) == []
    assert member.acknowledge((0, 0, ACCEPT)) == E.NONE
    assert offsets(member.acquire()) == list(range(100, 200))


@pytest.mark.parametrize(("sizes", "last"), [([200], 199), ([1, 150, 49], 150)])
def test_the_window_grows_to_the_end_of_a_batch(new_queue, sizes, last):
    queue = new_queue(share_partition_max_record_locks=100)
    queue.append(*sizes)
    assert offsets(queue.member().acquire(max_records=200, batch_size=200)) == list(range(last + 1))


def test_wrong_acknowledgements_change_nothing(new_queue):
    queue = new_queue()
    queue.append(5, 5)
    member, other = queue.member(), queue.member()
    assert member.acquire(max_records=5) == [(0, 4, 1)]
    assert other.acquire() == [(5, 9, 1)]
    for acks, error in [
        ([(0, 4, ACCEPT), (5, 9, ACCEPT)], E.INVALID_RECORD_STATE),
        ([(0, 99, ACCEPT)], E.INVALID_REQUEST),
        ([(3, 1, ACCEPT)], E.INVALID_REQUEST),
        ([(3, 4, ACCEPT), (0, 1, ACCEPT)], E.INVALID_REQUEST),
        ([(0, 4)], E.INVALID_REQUEST),
        ([(0, 4, ACCEPT, ACCEPT)], E.INVALID_REQUEST),
        ([(0, 4, 9)], E.INVALID_REQUEST),
    ]:
        assert member.acknowledge(*acks) == error, acks
    assert member.acknowledge((0, 4, RELEASE)) == E.NONE
    assert other.acquire() == [(0, 4, 2)]


def test_session_errors(new_queue):
    member = new_queue().member()
    assert member.send_fetch(epoch=1).error_code == E.SHARE_SESSION_NOT_FOUND
    assert member.send_fetch(epoch=-1).error_code == E.SHARE_SESSION_NOT_FOUND
    assert member.send_fetch((0, 0, ACCEPT), epoch=0).error_code == E.INVALID_REQUEST
    assert member.acknowledge((0, 0, ACCEPT), epoch=0) == E.INVALID_SHARE_SESSION_EPOCH
    for wrong in ({"group_id": None}, {"member_id": None}, {"member_id": ""}, {"member_id": "m" * 37}):
        assert member.send_fetch(epoch=0, **wrong).error_code == E.INVALID_REQUEST
    member.fetch()
    assert member.send_fetch(epoch=7).error_code == E.INVALID_SHARE_SESSION_EPOCH
    assert member.send_fetch(epoch=-1).error_code == E.NONE
    assert member.send_fetch().error_code == E.SHARE_SESSION_NOT_FOUND


def test_unknown_partitions(new_queue):
    member = new_queue().member()
    assert member.fetch(epoch=0, partition=7).error_code == E.UNKNOWN_TOPIC_OR_PARTITION
    unknown = FetchTopic(topic_id=b"u" * 16, partitions=[FetchPartition()])
    assert member.fetch(epoch=0, topics=[unknown]).error_code == E.UNKNOWN_TOPIC_ID


def test_a_group_starts_where_its_config_says(new_queue):
    queue = new_queue(share_auto_offset_reset="by_duration:PT1H")
    queue.append(3, timestamps=[wire.now_ms() - 7_200_000] * 3)
    queue.append(2)
    assert queue.member().acquire() == [(3, 4, 1)]
    queue.group = new_group(queue.broker, share_auto_offset_reset="latest")
    late = queue.member()
    acquired = eventually(lambda: ranges(late.fetch(max_wait_ms=100)) or queue.append(1))
    assert acquired[0][0] >= 5


def test_deleted_records_are_passed_over(new_queue):
    queue = new_queue()
    queue.append(5, 5, 5)
    member = queue.member()
    member.acquire(max_records=5)
    assert member.acknowledge((0, 4, RELEASE)) == E.NONE
    partition = delete_records.DeleteRecordsPartition(offset=10)
    topics = [delete_records.DeleteRecordsTopic(name=queue.topic, partitions=[partition])]
    wire.call(queue.broker, delete_records.DeleteRecordsRequest(topics=topics, timeout_ms=wire.TIMEOUT_MS), 2)
    assert member.acquire() == [(10, 14, 1)]


def delivered_values(member, count):
    """Accepts what it is given, as a client does, until it has seen so many records."""
    values = []

    def more():
        answer = member.fetch(max_wait_ms=200)
        held = set(offsets(ranges(answer)))
        records = [each for each in wire.records_of(answer) if each.offset in held and each.value.startswith(b"job")]
        values.extend(bytes(each.value) for each in records)
        if held:
            assert member.acknowledge(*[(first, last, ACCEPT) for first, last, _ in ranges(answer)]) == E.NONE
        return len(values) >= count

    eventually(more, lambda: f"{count} records, not {values}")
    return values


def test_isolation_levels(kafka4, new_queue):
    queue = new_queue(share_isolation_level="read_committed")
    producer = Producer({"bootstrap.servers": kafka4.bootstrap, "transactional.id": queue.topic})
    producer.init_transactions(60)
    for name, end in (("a", producer.commit_transaction), ("b", producer.abort_transaction), ("c", None)):
        producer.begin_transaction()
        producer.produce(queue.topic, f"job {name}".encode())
        producer.flush(60)
        if end is not None:
            end(60)
    committed = queue.member()
    assert delivered_values(committed, 1) == [b"job a"]
    queue.group = new_group(queue.broker, share_isolation_level="read_uncommitted")
    assert delivered_values(queue.member(), 3) == [b"job a", b"job b", b"job c"]
    assert delivered_values(committed, 0) == []
    producer.commit_transaction(60)
    assert delivered_values(committed, 1) == [b"job c"]


@pytest.mark.parametrize("copies", [False, True])
def test_rejected_and_exhausted_records_become_dead_letters(kafka4, new_queue, copies):
    letters = kafka4.create_topic(wire.fresh_name("dlq.x"), configs={"errors.deadletterqueue.group.enable": "true"})
    queue = new_queue(
        errors_deadletterqueue_topic_name=letters,
        errors_deadletterqueue_copy_record_enable=str(copies).lower(),
        share_delivery_count_limit=2,
    )
    queue.append(3)
    member = queue.member()
    member.acquire()
    assert member.acknowledge((0, 2, ACCEPT, REJECT, RELEASE)) == E.NONE
    wire.wait_for_end(queue.broker, letters, 1)
    assert member.acquire() == [(2, 2, 2)]
    assert member.acknowledge((2, 2, RELEASE)) == E.NONE
    wire.wait_for_end(queue.broker, letters, 2)
    records = wire.records_of(wire.fetch(queue.broker, letters, 0))
    assert [record.value and bytes(record.value) for record in records] == [b"job" if copies else None] * 2
    assert [{name: bytes(value).decode() for name, value in record.headers} for record in records] == [
        {
            "__dlq.errors.topic": queue.topic,
            "__dlq.errors.partition": "0",
            "__dlq.errors.offset": offset,
            "__dlq.errors.group": queue.group,
            "__dlq.errors.delivery.count": count,
            "__dlq.errors.message": message,
        }
        for offset, count, message in (
            ("1", "1", "Offset rejected by client."),
            ("2", "2", "Offset delivery count exceeded the threshold."),
        )
    ]
