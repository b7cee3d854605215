"""What compaction or an operator explains is no damage, and a cure is no larger than its fault.

The topic has three replicas and `min.insync.replicas=2`. Broker 1 leads it.
"""

import contextlib
import os

import pytest
from confluent_kafka import OFFSET_BEGINNING, Producer, TopicPartition

from odradek.log.records.record import iter_records
from tests.cluster.test_repairs import COMPACTED, SETTINGS, TOPIC, Orders
from tests.support.batches import iter_batches
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET, log_content, wait_in_sync

pytestmark = pytest.mark.long


@pytest.fixture
def new_orders(tmp_path, chroot):
    with contextlib.ExitStack() as stack:

        def begin(configs=None, by_broker=None):
            cluster = Orders(["odradek"] * 3, tmp_path, chroot, SETTINGS, by_broker or {})
            stack.callback(cluster.kill)
            cluster.begin(configs)
            return cluster

        yield begin


def stored_keys(orders, number):
    data = log_content(orders.brokers[number], TOPIC, 0)
    return {bytes(record.key) for batch in iter_batches(data) for record in iter_records(batch)}


def write_segment(orders, key, commit=True):
    orders.send({key: os.urandom(2_000)})
    orders.end(commit)


def write_plainly(orders, pairs, timestamp=0):
    bootstrap = ",".join(each.address for each in orders.running)
    producer = Producer({"bootstrap.servers": bootstrap, "batch.num.messages": 1, "enable.idempotence": True, **QUIET})
    for key, value in pairs.items():
        producer.produce(TOPIC, value, key, timestamp=timestamp)
    assert producer.flush(TIMEOUT_S) == 0
    orders.expected |= pairs


def remove_oldest(orders, number, pattern):
    """Returns the offset at which its files then begin."""
    for segment in orders.files("*.log", number)[:3]:
        for path in orders.files(segment.stem + pattern, number):
            path.unlink()
    return int(orders.files("*.log", number)[0].stem)


def bring_back(orders, *numbers):
    for number in numbers:
        orders.brokers[number].start()
    orders.wait_ready()
    wait_in_sync(orders, TOPIC)


def logged(orders, number):
    return orders.brokers[number].log_tail(100_000)


def test_a_kill_after_compaction_has_ended_revives_no_aborted_record(new_orders):
    without_cleaner = {"log.cleaner.enable": "false"}
    orders = new_orders(COMPACTED | {"delete.retention.ms": "3600000"}, {0: without_cleaner, 2: without_cleaner})
    write_segment(orders, b"first")
    orders.send({b"aborted": os.urandom(2_000)})
    write_plainly(orders, {b"before the marker": os.urandom(2_000)})
    orders.end(commit=False)

    def is_compacted():
        write_segment(orders, b"key %d" % len(orders.expected))
        return b"aborted" not in stored_keys(orders, 1)

    eventually(is_compacted, ignoring=(FileNotFoundError,))
    orders.alter_configs(2, TOPIC, {"cleanup.policy": "delete"})
    orders.brokers[1].kill()
    bring_back(orders, 1)
    orders.check()
    assert b"aborted" not in stored_keys(orders, 1)
    assert "found damage" not in logged(orders, 1)


def test_a_killed_follower_with_old_event_times_fetches_only_what_it_lacks(new_orders):
    orders = new_orders(COMPACTED | {"delete.retention.ms": "86400000"})
    write_plainly(orders, {b"key %d" % key: os.urandom(1_000) for key in range(8)}, timestamp=1_000)
    eventually(lambda: b"key 7" in stored_keys(orders, 2), ignoring=(FileNotFoundError,))
    orders.brokers[2].kill()
    superseded = os.urandom(1_000)
    write_plainly(orders, {b"again": superseded}, timestamp=1_000)

    def is_compacted():
        write_plainly(orders, {b"again": os.urandom(1_000)}, timestamp=1_000)
        return superseded not in log_content(orders.brokers[1], TOPIC, 0)

    eventually(is_compacted, ignoring=(FileNotFoundError,))
    bring_back(orders, 2)
    assert "truncating fully" not in logged(orders, 2)
    assert not orders.files("*.salvaged", 2)
    assert orders.read() == orders.expected


def test_the_oldest_segments_are_removed_on_one_replica(new_orders):
    orders = new_orders()
    orders.write(53)
    assert orders.brokers[2].stop() == 0
    remove_oldest(orders, 2, ".*")
    bring_back(orders, 2)
    eventually(
        lambda: len({log_content(each, TOPIC, 0) for each in orders.brokers}) == 1, ignoring=(FileNotFoundError,)
    )
    assert not orders.files("*.salvaged", 2)
    assert "truncating fully" not in logged(orders, 2)
    orders.check(2)


@pytest.mark.parametrize("pattern", [".log", ".*"])
def test_the_oldest_segments_are_removed_on_all_replicas(new_orders, pattern):
    orders = new_orders()
    write_plainly(orders, {b"key %d" % key: os.urandom(2_000) for key in range(8)})
    eventually(lambda: all(len(orders.files("*.log", number)) == 8 for number in range(3)))
    for broker in orders.brokers:
        assert broker.stop() == 0
    assert {remove_oldest(orders, number, pattern) for number in range(3)} == {3}
    bring_back(orders, 0, 1, 2)

    def first_offset():
        with orders.consumer() as consumer:
            consumer.assign([TopicPartition(TOPIC, 0, OFFSET_BEGINNING)])
            message = consumer.poll(5)
            return message is not None and not message.error() and message.offset()

    assert eventually(first_offset) == 3
    eventually(lambda: any("so the log now starts at 3" in logged(orders, number) for number in range(3)))
    eventually(lambda: not orders.command("cluster", "health", "--json").json["damage"])
