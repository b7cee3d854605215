"""Elections on a cluster whose disks lose nothing: they undo no acknowledged write, and wait only where that helps."""

import pytest
from confluent_kafka import OFFSET_BEGINNING

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from tests.cluster.test_lost_data import TOPIC, Orders, set_aside
from tests.support import release_data, wire
from tests.support.cluster import ROOT
from tests.support.commands import run
from tests.support.disks import FailingDisk
from tests.support.polling import eventually
from tests.support.releases import ROLLING_RELEASES, TIERED_RELEASE, run_from, source_of
from tests.support.replication import read_back, wait_in_sync
from tests.support.zookeeper import zookeeper_client

pytestmark = pytest.mark.long


@pytest.fixture
def orders(tmp_path, chroot):
    cluster = Orders(tmp_path, chroot)
    yield cluster
    cluster.kill()


def take_alone(orders):
    """Broker 1 acknowledges records after the others have stopped."""
    orders.begin()
    orders.write(20)
    orders.stop_in_order(0, 2)
    values = [b"alone %d" % number for number in range(100)]
    assert not wire.produce(orders.brokers[1], TOPIC, wire.batch(values), acks=1).error_code
    return values


def test_brokers_start_in_the_order_in_which_they_stopped(orders):
    orders.acknowledged += take_alone(orders)
    orders.stop_in_order(1)
    orders.bring_back(0)
    orders.bring_back(2)

    def told():
        lines = run("cluster", "health", "-b", orders.brokers[2].address).out.splitlines()
        return [line for line in lines if "may lack records that broker 1 acknowledged alone" in line]

    (line,) = eventually(told)
    assert "The wait ends by itself at" in line
    orders.bring_back(1)
    orders.check()


def test_records_that_a_killed_leader_took_alone_are_set_aside(orders):
    alone = take_alone(orders)
    orders.brokers[1].kill()
    orders.bring_back(0, 2)
    orders.wait_led({2}, isr={0, 2})
    orders.bring_back(1)
    orders.check()
    assert set_aside(orders.brokers[1]) == (alone, 100)
    assert "acknowledged below min.insync.replicas" in orders.brokers[1].log_file.read_text()


@pytest.mark.parametrize("unclean", ["false", "true"])
def test_a_leader_returns_from_a_kill_while_its_followers_disk_hangs(orders, unclean):
    disk = FailingDisk(orders.brokers[2].data, orders.brokers[2].environment)
    orders.begin((1, 2), min_isr=1, configs={"unclean.leader.election.enable": unclean})
    orders.write(20)
    disk.hang()
    assert not wire.produce(orders.brokers[1], TOPIC, wire.batch([b"hangs"]), acks=1).error_code
    orders.acknowledged.append(b"hangs")
    orders.wait_led({1}, isr={1})
    orders.brokers[1].kill()
    orders.wait_led({-1})
    orders.brokers[1].start()
    orders.wait_led({1})
    disk.recover()
    orders.check()


@pytest.mark.parametrize("survivor", [1, 2])
def test_one_of_two_replicas_never_returns_from_a_power_cut(orders, survivor):
    orders.begin((1, 2), min_isr=1)
    orders.write(20)
    orders.kill()
    orders.bring_back(0, survivor)
    orders.wait_led({survivor}, isr={survivor})
    assert read_back(orders, TOPIC, 1)[0] == orders.acknowledged
    orders.write(4)


def served(orders):
    return [value for _, _, value in release_data.read(orders.bootstrap, TOPIC, start=OFFSET_BEGINNING)]


def delete_alone(orders):
    """Broker 1 deletes records after the others have stopped."""
    orders.begin()
    orders.write(40)
    orders.stop_in_order(0, 2)
    orders.wait_ready()
    wanted = DeleteRecordsTopic(name=TOPIC, partitions=[DeleteRecordsPartition(offset=30)])
    answer = wire.call(orders.brokers[1], DeleteRecordsRequest(topics=[wanted], timeout_ms=30_000), 2)
    assert answer.topics[0].partitions[0].low_watermark == 30


@pytest.mark.parametrize(
    ("is_killed", "release"), [(False, None), (True, None), *((True, each) for each in ROLLING_RELEASES)]
)
def test_records_that_the_last_leader_deleted_alone_stay_deleted(orders, chroot, tmp_path, is_killed, release):
    """With a release, that one stores the start in ZooKeeper."""
    if release is not None:
        run_from(orders.brokers[1], source_of(release, tmp_path / "release"))
    delete_alone(orders)
    if is_killed:
        with zookeeper_client(chroot) as client:
            eventually(lambda: client.exists(f"/brokers/topics/{TOPIC}/partitions/0/log_start"))
        orders.brokers[1].kill()
    else:
        orders.stop_in_order(1)
    orders.bring_back(0, 2)
    orders.wait_led({2})
    assert wire.fetch(orders.brokers[2], TOPIC, 0).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
    orders.bring_back(1)
    wait_in_sync(orders, TOPIC)
    assert served(orders) == orders.acknowledged[30:]


@pytest.mark.without_kafka4
def test_a_deletion_by_an_earlier_release_is_no_damage_after_the_upgrade(orders, tmp_path):
    source = source_of(TIERED_RELEASE, tmp_path / "release")
    for broker in orders.brokers:
        run_from(broker, source)
        broker.settings |= {"log.segment.bytes": "600", "log.retention.check.interval.ms": "200"}
        broker.settings["log.initial.task.delay.ms"] = "0"
    delete_alone(orders)
    eventually(lambda: not (orders.brokers[1].replica(TOPIC, 0) / f"{0:020d}.log").exists())
    orders.stop_in_order(1)
    for broker in orders.brokers:
        run_from(broker, ROOT)
    orders.bring_back(1)
    orders.bring_back(0, 2)
    wait_in_sync(orders, TOPIC)
    for broker in orders.brokers:
        eventually(lambda broker=broker: not (broker.replica(TOPIC, 0) / f"{0:020d}.log").exists())
    assert served(orders) == orders.acknowledged[30:]
    assert "damage" not in orders.brokers[1].log_file.read_text()
