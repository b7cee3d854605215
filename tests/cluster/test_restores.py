"""A restore of ZooKeeper is noticed or declared, and a directory that only looks like one changes nothing."""

import shutil
import time

import pytest

from odradek.controller.elections.eligibility import BRIEF_WAIT_MS
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from tests.cluster.test_lost_data import TOPIC, Orders, produce, set_aside, values_in
from tests.support import wire
from tests.support.cluster import CLOCK
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.replication import log_content, read_back, seen_partitions, wait_in_sync
from tests.support.zookeeper import zookeeper_client

NOTHING_SET_ASIDE = [([], 0)] * 3


class Restorable(Orders):
    """With a ZooKeeper of its own. A backup has the registrations of the brokers that ran."""

    def __init__(self, directory):
        self.data, self.backup, (self.port,) = directory / "zookeeper", directory / "backup", free_ports(1)
        self._start_zookeeper()
        self.connect = f"{self.server.connect}/chroot"
        super().__init__(directory, self.connect)

    def _start_zookeeper(self):
        self.server = EmbeddedZooKeeper(self.data, self.port, self.data.with_suffix(".log"))
        self.server.wait_until_ready(CLOCK)

    def back_up(self):
        self.server.stop()
        shutil.copytree(self.data, self.backup)
        self._start_zookeeper()

    def restore(self):
        self.server.stop()
        shutil.rmtree(self.data)
        shutil.copytree(self.backup, self.data)
        self._start_zookeeper()

    def mark_restored(self, *options):
        return run("cluster", "mark-restored", "--zookeeper", self.connect, *options)

    def restart(self, *numbers):
        for number in numbers:
            self.stop_in_order(number)
            self.bring_back(number)
            wait_in_sync(self, TOPIC)

    def health(self):
        return run("cluster", "health", "-b", self.running[0].address)

    def lose_broker_1_after_a_backup(self):
        """It has no sign of what the others do afterwards."""
        self.begin(min_isr=1)
        self.write(20)
        self.back_up()
        self.brokers[1].kill()
        self.wait_led({2}, isr={0, 2})
        self.write(100)


@pytest.fixture
def orders(tmp_path):
    cluster = Restorable(tmp_path)
    yield cluster
    cluster.kill()
    cluster.server.stop()


@pytest.mark.parametrize(("min_isr", "is_killed"), [(2, False), (1, False), (2, True)])
def test_zookeeper_is_restored_after_leaders_have_changed(orders, min_isr, is_killed):
    orders.begin(min_isr=min_isr)
    orders.write(20)
    orders.back_up()
    orders.restart(2, 0, 2)
    orders.stop_in_order(1)  # the backup's leader misses the rest
    orders.write(20)
    if is_killed:
        orders.kill()
    else:
        orders.stop_in_order(0, 2)
    orders.restore()
    orders.bring_back(1)
    time.sleep(2)  # it lacks 20 records, and must not be elected
    orders.wait_led({-1})
    orders.bring_back(0, 2)
    orders.check()
    assert [set_aside(broker) for broker in orders.brokers] == NOTHING_SET_ASIDE


def test_a_declared_restore_waits_for_the_replicas_each_time(orders):
    orders.lose_broker_1_after_a_backup()
    for _ in range(2):
        orders.stop_in_order(0, 2)
        orders.restore()
        done = orders.mark_restored()
        assert (done.code, "Waiting up to 24 s" in done.err, "as restored" in done.out) == (0, True, True), done
        orders.bring_back(1)
        time.sleep(BRIEF_WAIT_MS / 1000 + 2)  # it lacks records, and must not be elected
        assert "since ZooKeeper has gone back to a backup" in orders.health().out
        assert wire.produce(orders.brokers[1], TOPIC, wire.batch([b"too early"])).error_code
        orders.bring_back(0, 2)
        orders.check()
        assert [set_aside(broker) for broker in orders.brokers] == NOTHING_SET_ASIDE
        orders.brokers[1].kill()
        orders.wait_led({0, 2}, isr={0, 2})
        orders.write(8)


def test_the_command_changes_nothing_while_a_broker_runs(orders):
    assert "ZooKeeper has no cluster at" in orders.mark_restored().err
    orders.begin()
    with zookeeper_client(orders.connect) as client:
        before = client.exists("/admin").pzxid
        done = orders.mark_restored("--wait-ms", "500")
        assert (done.code, client.exists("/admin").pzxid) == (1, before)
    assert "nothing was changed, because brokers are still registered (0, 1, 2)" in done.err
    assert run("cluster", "mark-restored").code == 2
    orders.stop_in_order(0, 1, 2)
    orders.server.stop()
    file = orders.brokers[0].directory / "server.properties"
    done = run(
        "cluster", "mark-restored", "--zookeeper-dir", str(orders.data), "--zookeeper-config", str(file), "--json"
    )
    assert done.json["marked"] is True


def test_without_the_command_a_leader_that_has_taken_no_write_yields(orders):
    orders.lose_broker_1_after_a_backup()
    orders.stop_in_order(0)
    orders.write(8)  # only broker 2 has these
    orders.stop_in_order(2)
    orders.restore()
    orders.bring_back(1)
    orders.wait_led({1})
    orders.bring_back(0)
    orders.wait_led({-1})
    orders.bring_back(2)
    orders.check()
    assert [set_aside(broker) for broker in orders.brokers] == NOTHING_SET_ASIDE


def test_without_the_command_replicas_ahead_of_a_serving_leader_wait_for_the_operator(orders):
    orders.lose_broker_1_after_a_backup()
    for number in (0, 2) * 3:
        orders.stop_in_order(number)
        orders.bring_back(number)
        orders.wait_led({0, 2}, isr={0, 2})
    orders.write(4)
    orders.stop_in_order(0, 2)
    orders.restore()
    orders.bring_back(1)
    orders.wait_led({1})
    late = produce(orders.brokers[1].address, 500, 4)
    orders.bring_back(0, 2)
    named = [f"{orders.brokers[number].replica(TOPIC, 0)} on broker {number}" for number in (0, 2)]
    eventually(lambda: ", ".join(named) in orders.health().out)
    assert "run `odradek cluster mark-restored`" in orders.health().out
    assert read_back(orders, TOPIC, 1)[0] == orders.acknowledged[:20] + late
    assert values_in(log_content(orders.brokers[2], TOPIC, 0)) == orders.acknowledged

    orders.stop_in_order(0, 1, 2)
    assert orders.mark_restored().code == 0
    orders.bring_back(0, 2, 1)
    orders.check()
    assert [set_aside(broker)[0] for broker in orders.brokers] == [[], late, []]


@pytest.mark.parametrize("earlier_count", [40, 200])
def test_the_directory_of_a_deleted_topic_is_no_restore(orders, tmp_path, earlier_count):
    orders.begin()
    orders.restart(1, 2, 1)
    orders.write(earlier_count)
    orders.stop_in_order(2)
    replica = orders.brokers[2].replica(TOPIC, 0)
    shutil.copytree(replica, tmp_path / "stale")
    orders.bring_back(2)
    orders.delete_topic(TOPIC)
    orders.create_topic(TOPIC, [(1, 2, 0)], min_isr=2)
    earlier, orders.acknowledged = orders.acknowledged, produce(orders.bootstrap, 500, 110)
    orders.stop_in_order(2)
    shutil.rmtree(replica)
    (tmp_path / "stale").rename(replica)
    orders.bring_back(2)
    eventually(lambda: "the directory of another topic of the same name" in orders.health().out)
    assert "damaged" not in orders.health().out
    orders.stop_in_order(2)
    (replica / "partition.metadata").unlink()

    orders.bring_back(2)
    eventually((replica / "partition.metadata").exists)
    orders.stop_in_order(2)
    orders.bring_back(2)
    eventually(lambda: seen_partitions(orders.brokers[2], TOPIC))
    assert read_back(orders, TOPIC, 1)[0] == orders.acknowledged
    eventually(lambda: f"move the directory out of log.dirs: {replica} on broker 2" in orders.health().out)
    orders.stop_in_order(0, 1, 2)
    orders.bring_back(2)
    orders.bring_back(0, 1)
    orders.wait_led({0, 1}, isr={0, 1})
    assert values_in(log_content(orders.brokers[2], TOPIC, 0)) == earlier

    orders.stop_in_order(2)
    replica.rename(tmp_path / "moved")
    orders.bring_back(2)
    orders.check()
    assert [set_aside(broker) for broker in orders.brokers] == NOTHING_SET_ASIDE
