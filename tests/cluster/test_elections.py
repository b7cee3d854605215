"""Elections on a cluster whose disks lose nothing: they undo no acknowledged write, and wait only where that helps."""

import shutil
import time

import pytest

from odradek.dev.processes import free_ports
from odradek.dev.zookeeper import EmbeddedZooKeeper
from tests.cluster.test_lost_data import TOPIC, Orders, set_aside
from tests.support import wire
from tests.support.cluster import CLOCK
from tests.support.commands import run
from tests.support.disks import FailingDisk
from tests.support.polling import eventually
from tests.support.replication import read_back, wait_in_sync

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


@pytest.mark.parametrize(("min_isr", "is_killed"), [(2, False), (1, False), (2, True)])
def test_zookeeper_is_restored_after_leaders_have_changed(tmp_path, min_isr, is_killed):
    data, (port,) = tmp_path / "zookeeper", free_ports(1)

    def start():
        server = EmbeddedZooKeeper(data, port, tmp_path / "zookeeper.log")
        server.wait_until_ready(CLOCK)
        return server

    server = start()
    orders = Orders(tmp_path, server.connect)
    try:
        orders.begin(min_isr=min_isr)
        orders.write(20)
        server.stop()
        shutil.copytree(data, tmp_path / "backup")
        server = start()
        for number in (2, 0, 2):
            orders.stop_in_order(number)
            orders.bring_back(number)
            wait_in_sync(orders, TOPIC)
        orders.stop_in_order(1)  # the backup's leader misses the rest
        orders.write(20)
        if is_killed:
            orders.kill()
        else:
            orders.stop_in_order(0, 2)
        server.stop()
        shutil.rmtree(data)
        (tmp_path / "backup").rename(data)
        server = start()
        orders.bring_back(1)
        time.sleep(2)  # it lacks 20 records, and must not be elected
        orders.wait_led({-1})
        orders.bring_back(0, 2)
        orders.check()
        assert [set_aside(broker) for broker in orders.brokers] == [([], 0)] * 3
    finally:
        orders.kill()
        server.stop()
