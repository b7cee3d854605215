"""Without `default.replication.factor` and `min.insync.replicas`, both follow the number of machines."""

import shlex
import shutil
import time

import pytest

from odradek.client.admin.configs import describe_configs
from odradek.controller.zk.znodes.payloads import decode_topic
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from tests.support import wire
from tests.support.cluster import CLOCK, ROOT, Cluster
from tests.support.commands import run
from tests.support.machines import Machine
from tests.support.polling import eventually
from tests.support.registry import running_registry
from tests.support.releases import PORTIONS_RELEASE, run_from, source_of
from tests.support.replication import IdempotentLoad, read_back, seen_partitions, wait_in_sync
from tests.support.zookeeper import zookeeper_client

FACTOR, MIN_ISR = "default.replication.factor", "min.insync.replicas"
TOPIC, BROKER, DEFAULT = 2, 4, 5


def odradek(address, command, stdin=b""):
    done = run(*shlex.split(command), "-b", address, stdin=stdin)
    assert done.code == 0, done
    return done


def described(address, kind, name, key):
    """The value, which must be a default."""
    with ClusterClient(address, "test", CLOCK) as client:
        (result,) = describe_configs(client, kind, [name], [key])
    (entry,) = result.configs
    assert entry.config_source == DEFAULT
    return int(entry.value)


def replicas_of(zookeeper, topic):
    with zookeeper_client(zookeeper) as client:
        znode = decode_topic(topic, client.get(f"/brokers/topics/{topic}")[0])
    return [set(each.replicas) for each in znode.assignment.values()]


class Site(Cluster):
    """Broker 0 is the controller, unless it is stopped."""

    def __init__(self, count, directory, zookeeper):
        super().__init__(["odradek"] * count, directory, zookeeper, {"zookeeper.session.timeout.ms": "3000"})
        self.address = self.brokers[0].address
        for broker in self.brokers:
            del broker.settings[FACTOR], broker.settings[MIN_ISR]

    def bring_back(self, *numbers):
        for number in numbers:
            self.brokers[number].start()
            self.wait_ready()

    def take_away(self, *numbers):
        for number in numbers:
            assert self.brokers[number].stop() == 0
        self.wait_ready()

    def wait_write(self, topic, code):
        """Broker 0 responds so to a write with acks=all."""

        def write():
            return wire.produce(self.brokers[0], topic, wire.batch([b"record"])).error_code

        eventually(lambda: write() == code, lambda: f"{code.name}, not {ErrorCode.of(write()).name}")

    def health(self):
        return " ".join(run("cluster", "health", "-b", self.address).out.split())


@pytest.fixture
def make_site(tmp_path, chroot):
    made = []

    def make(count):
        made.append(Site(count, tmp_path, chroot))
        return made[0]

    yield make
    for each in made:
        each.kill()


def test_a_topic_gets_a_replica_on_each_machine_up_to_three(make_site):
    site = make_site(4)
    for number, (factor, min_isr) in enumerate([(1, 1), (2, 1), (3, 2), (3, 2)]):
        site.bring_back(number)
        wanted = CreatableTopic(name=f"created-{number}", num_partitions=-1, replication_factor=-1)
        (result,) = wire.call(site.brokers[0], CreateTopicsRequest(topics=[wanted], timeout_ms=30_000), 7).topics
        assert result.replication_factor == factor
        assert [each.value for each in result.configs if each.name == MIN_ISR] == [str(min_isr)]
        odradek(site.address, f"produce automatic-{number}", b"record\n")
        assert [len(each) for each in replicas_of(site.zookeeper, f"automatic-{number}")] == [factor]
        site.wait_topic(wanted.name, 1)
        assert described(site.address, TOPIC, wanted.name, MIN_ISR) == min_isr
        assert [described(site.address, BROKER, "0", key) for key in (FACTOR, MIN_ISR)] == [factor, min_isr]
        odradek(site.address, f"topics create explicit-{number} --replication-factor {factor}")
    assert described(site.address, TOPIC, "explicit-1", MIN_ISR) == 1


def test_topics_that_are_created_while_the_brokers_start_are_widened(make_site, tmp_path):
    site = make_site(3)
    site.bring_back(0)
    odradek(site.address, "produce orders", b"record\n")
    with running_registry(site.address, tmp_path):
        site.bring_back(1, 2)
        for topic in ("orders", "_schemas"):
            eventually(lambda topic=topic: replicas_of(site.zookeeper, topic) == [{0, 1, 2}], topic)
            eventually(lambda topic=topic: described(site.address, TOPIC, topic, MIN_ISR) == 2, topic)
    site.brokers[0].kill()
    shutil.rmtree(site.brokers[0].data)
    site.bring_back(0)
    wait_in_sync(site, "orders", 30_000)
    assert read_back(site, "orders", 1)[0] == [b"record"]


@pytest.mark.without_kafka4
def test_no_topic_is_widened_beside_apache_kafka_or_after_a_decommission(make_site):
    site = make_site(2)
    site.bring_back(0)
    odradek(site.address, "produce orders", b"record\n")
    site.brokers[1].kind = "kafka"
    site.bring_back(1)
    time.sleep(2)
    odradek(site.address, "brokers decommission 1")
    site.brokers[1].stop()
    site.wait_ready()
    odradek(site.address, "topics create later")
    site.brokers[1].kind = "odradek"
    site.bring_back(1)
    eventually(lambda: replicas_of(site.zookeeper, "later") == [{0, 1}])
    assert replicas_of(site.zookeeper, "orders") == [{0}]


def test_a_lone_broker_is_recreated_without_its_id_and_its_volume(make_site):
    site = make_site(1)
    (broker,) = site.brokers
    del broker.settings["broker.id"]
    for number in range(3):
        broker.start()
        eventually(lambda number=number: run("topics", "create", f"orders-{number}", "-b", site.address).code == 0)
        odradek(site.address, f"produce orders-{number}", b"record\n")
        assert replicas_of(site.zookeeper, f"orders-{number}") == [{1001 + number}]
        assert broker.stop() == 0
        shutil.rmtree(broker.data)


def test_three_brokers_lose_a_disk_and_no_record(make_site):
    site = make_site(3)
    site.bring_back(0, 1, 2)
    odradek(site.address, "topics create orders")
    values = [b"%d" % number for number in range(100)]
    odradek(site.address, "produce orders", b"\n".join(values))
    leader = site.brokers[seen_partitions(site.brokers[0], "orders")[0][0]]
    leader.kill()
    shutil.rmtree(leader.data)
    site.bring_back(leader.broker_id)
    wait_in_sync(site, "orders", 30_000)
    assert read_back(site, "orders", 1)[0] == values


def test_a_partition_on_three_machines_needs_two_unless_a_value_is_set(make_site):
    site = make_site(3)
    site.bring_back(0, 1, 2)
    site.create_topic("three", [[0, 1, 2]])
    site.create_topic("two", [[0, 1]])
    site.create_topic("own", [[0, 1, 2]], min_isr=1)
    site.create_topic("mixed", [[0, 1, 2], [0, 1, 2]])
    site.reassign("mixed", 0, [0, 1])
    site.take_away(2)
    site.wait_write("three", ErrorCode.NONE)
    site.take_away(1)
    site.wait_write("three", ErrorCode.NOT_ENOUGH_REPLICAS)
    for topic in ("two", "own", "mixed"):
        site.wait_write(topic, ErrorCode.NONE)
    assert "2 partitions under min.insync.replicas: mixed-1, three-0" in site.health()
    with zookeeper_client(site.zookeeper) as client:
        eligible = [topic for topic in ("three", "two", "own") if b'"eligible":[1]' in _eligible(client, topic)]
    assert eligible == ["three"]
    site.alter_configs(BROKER, "", {MIN_ISR: "1"})
    site.wait_write("three", ErrorCode.NONE)
    site.alter_configs(BROKER, "", {MIN_ISR: None})
    site.wait_write("three", ErrorCode.NOT_ENOUGH_REPLICAS)


def _eligible(client, topic):
    path = f"/brokers/topics/{topic}/partitions/0/state/eligible"
    return client.get(path)[0] if client.exists(path) else b""


def test_replicas_that_are_being_added_do_not_count(make_site):
    site = make_site(3)
    site.bring_back(0, 1, 2)
    site.create_topic("orders", [[0]])
    site.take_away(1, 2)
    with zookeeper_client(site.zookeeper) as client:
        plan = b'{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[0,1,2]}]}'
        client.create("/admin/reassign_partitions", plan)
    eventually(lambda: seen_partitions(site.brokers[0], "orders")[0][1] == {0, 1, 2})
    site.wait_write("orders", ErrorCode.NONE)
    assert described(site.address, TOPIC, "orders", MIN_ISR) == 1
    assert "under min.insync.replicas" not in site.health()
    site.bring_back(1, 2)
    eventually(lambda: described(site.address, TOPIC, "orders", MIN_ISR) == 2)
    site.take_away(1, 2)
    site.wait_write("orders", ErrorCode.NOT_ENOUGH_REPLICAS)


def test_a_broker_that_is_down_and_shares_a_partition_gets_a_replica(make_site, tmp_path):
    site = make_site(3)
    site.bring_back(0, 1, 2)
    site.take_away(2)
    odradek(site.address, "topics create before")
    assert replicas_of(site.zookeeper, "before") == [{0, 1}]
    site.bring_back(2)
    site.create_topic("held", [[0, 2]])
    site.take_away(2)
    odradek(site.address, "topics create orders --partitions 2")
    odradek(site.address, "topics alter orders --partitions 4")
    odradek(site.address, "produce orders", b"record\n")
    assert replicas_of(site.zookeeper, "orders") == [{0, 1, 2}] * 4
    refused = run("topics", "create", "explicit", "--replication-factor", "3", "-b", site.address)
    assert "INVALID_REPLICATION_FACTOR" in refused.err
    with running_registry(site.address, tmp_path):
        assert replicas_of(site.zookeeper, "_schemas") == [{0, 1, 2}]
    site.take_away(1)
    odradek(site.address, "topics create alone")
    assert replicas_of(site.zookeeper, "alone") == [{0, 1, 2}]
    site.bring_back(1, 2)
    for topic in ("orders", "alone"):
        wait_in_sync(site, topic)


@pytest.mark.parametrize("may_share", ["false", "true"])
def test_the_processes_of_a_machine_count_once(tmp_path, chroot, request, may_share):
    first, second = machines = [Machine(number, tmp_path / str(number), chroot, 2) for number in range(2)]
    for machine in machines:
        request.addfinalizer(machine.kill)
        del machine.settings[FACTOR], machine.settings[MIN_ISR]
        machine.settings["odradek.replicas.share.machines"] = may_share
    first.start(1)
    second.start(2)
    eventually(lambda: described(first.address, BROKER, "0", FACTOR) == 2)
    eventually(lambda: len(odradek(first.address, "brokers list --json").json) == 3)
    odradek(first.address, "topics create orders --partitions 3")
    assert all(len(each) == 2 and 0 in each for each in replicas_of(chroot, "orders"))
    odradek(first.address, f"topics create siblings --replica-assignment {':'.join(map(str, [0, *second.pids]))}")
    assert described(first.address, TOPIC, "siblings", MIN_ISR) == 1
    second.stop()
    odradek(first.address, "produce siblings", b"record\n")
    eventually(lambda: described(first.address, BROKER, "0", FACTOR) == 2)
    odradek(first.address, "topics create later --partitions 2")
    assert sorted(map(sorted, replicas_of(chroot, "later"))) == [[0, broker] for broker in sorted(second.pids)]


def test_an_upgraded_cluster_keeps_its_replicas_and_stays_writable(make_site, tmp_path):
    site, old = make_site(3), source_of(PORTIONS_RELEASE, tmp_path / "source")
    for broker in site.brokers:
        run_from(broker, old)
    site.start()
    odradek(site.address, "topics create one --partitions 3")
    site.create_topic("two", [[0, 1], [1, 2], [2, 0]])
    site.create_topic("three", [[0, 1, 2], [1, 2, 0], [2, 0, 1]])
    before = {topic: replicas_of(site.zookeeper, topic) for topic in ("one", "two", "three")}
    assert list(map(len, before["one"])) == [1] * 3
    site.stop()
    for broker in site.brokers:
        run_from(broker, ROOT)
    site.start()
    for topic in before:
        wait_in_sync(site, topic)
    loads = [IdempotentLoad(site.bootstrap, topic, 3) for topic in ("two", "three")]
    for broker in site.brokers:
        site.take_away(broker.broker_id)
        for load in loads:
            load.wait_progress(timeout_ms=30_000)
        site.bring_back(broker.broker_id)
        for topic in before:
            wait_in_sync(site, topic)
    for load in loads:
        load.finish()
        load.check(read_back(site, load.topic, 3))
    assert {topic: replicas_of(site.zookeeper, topic) for topic in before} == before
    assert [described(site.address, TOPIC, topic, MIN_ISR) for topic in before] == [1, 1, 2]
