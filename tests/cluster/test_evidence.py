"""What compaction or an operator explains is no damage, and a cure is no larger than its fault.

The topic has three replicas and `min.insync.replicas=2`. Broker 1 leads it.
"""

import contextlib
import os

import pytest

from odradek.log.records.record import iter_records
from tests.cluster.test_repairs import COMPACTED, SETTINGS, TOPIC, Orders
from tests.support.batches import iter_batches
from tests.support.polling import eventually
from tests.support.replication import log_content, wait_in_sync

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


def bring_back(orders, *numbers):
    for number in numbers:
        orders.brokers[number].start()
    orders.wait_ready()
    wait_in_sync(orders, TOPIC)


def logged(orders, number):
    return orders.brokers[number].log_tail(100_000)


def test_a_kill_after_compaction_has_ended_revives_no_aborted_record(new_orders):
    without_cleaner = {"log.cleaner.enable": "false"}
    orders = new_orders(COMPACTED, {0: without_cleaner, 2: without_cleaner})
    write_segment(orders, b"first")
    orders.send({b"aborted": os.urandom(2_000)})
    orders.producer.produce(TOPIC, os.urandom(2_000), b"aborted too")
    orders.producer.flush()
    orders.end(commit=False)

    def is_compacted():
        write_segment(orders, b"key %d" % len(orders.expected))
        return not {b"aborted", b"aborted too"} & stored_keys(orders, 1)

    eventually(is_compacted, ignoring=(FileNotFoundError,))
    orders.alter_configs(2, TOPIC, {"cleanup.policy": "delete"})
    orders.brokers[1].kill()
    bring_back(orders, 1)
    orders.check()
    assert not {b"aborted", b"aborted too"} & stored_keys(orders, 1)
    assert "found damage" not in logged(orders, 1)
