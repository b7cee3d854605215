"""`odradek server --processes`, with real supervisors as machines."""

import itertools
import os
import re
import shutil
import signal
import socket
import threading
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.client.admin.origins import write_origins
from odradek.dev.ports import free_ports
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.origin_tags import ORIGINAL, Closed
from tests.support import wire
from tests.support.certificates import Authority, of_listener, server_settings
from tests.support.cluster import CLOCK, HOST, SYNCS
from tests.support.commands import run
from tests.support.container import Container
from tests.support.machines import STEP, Machine
from tests.support.platforms import linux_only
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.suspend import suspend

PARTITIONS = 6


@pytest.fixture
def make_machines(chroot, tmp_path):
    made = []

    def make(count):
        made.extend(Machine(number, tmp_path / str(number), chroot, count) for number in range(count))
        return made

    yield make
    for each in made:
        each.kill()


def odradek(servers, line):
    done = run(*line.removeprefix("odradek ").split(), "-b", servers)
    assert done.code == 0, done
    return done


def healthy(servers, brokers):
    limits = "--disk-warning 101 --disk-critical 101"
    return odradek(servers, f"cluster health --brokers {brokers} --wait-ms {TIMEOUT_S * 1000} {limits}").out


def create(servers, replicas):
    odradek(servers, f"topics create orders --partitions {PARTITIONS} --replication-factor {replicas}")


def metadata(servers):
    with ClusterClient(servers, "test", CLOCK) as client:
        return client.metadata()


def leaders(servers):
    return {each.leader for each in metadata(servers).topics["orders"].partitions.values()}


class Load:
    """Produces numbered records to all partitions inside its block, and remembers the acknowledged ones."""

    def __init__(self, servers, options=()):
        self._options = {"bootstrap.servers": servers, "log_level": 0, "reconnect.backoff.max.ms": 500, **dict(options)}
        self._acknowledged = []
        self._done = threading.Event()
        self._thread = threading.Thread(target=self._produce)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._done.set()
        self._thread.join()

    def _produce(self):
        def note(error, record):
            if error is None:
                self._acknowledged.append((record.partition(), record.value()))

        producer = Producer({**self._options, "enable.idempotence": True, "linger.ms": 200})
        for number in itertools.takewhile(lambda _: not self._done.wait(0.005), itertools.count()):
            producer.produce("orders", b"%d" % number, partition=number % PARTITIONS, on_delivery=note)
            producer.poll(0)
        producer.flush(10)

    def advance(self):
        """Waits until every partition has acknowledged another record."""
        seen = len(self._acknowledged)
        eventually(lambda: len({each for each, _ in self._acknowledged[seen:]}) == PARTITIONS, "acknowledgements")

    def verify(self):
        missing, read = set(self._acknowledged), []
        assert missing
        consumer = Consumer({**self._options, "group.id": "check", "enable.auto.commit": False})

        def has_all():
            read.extend((each.partition(), each.value()) for each in consumer.consume(10_000, 0.2) if not each.error())
            missing.difference_update(read)
            return not missing

        try:
            consumer.assign([TopicPartition("orders", each, 0) for each in range(PARTITIONS)])
            eventually(has_all, lambda: f"{len(missing)} acknowledged records are missing")
            consumer.commit(asynchronous=False)
        finally:
            consumer.close()
        assert len(read) == len(set(read))


def test_every_process_refuses_the_producers_of_a_closed_topic(make_machines):
    (machine,) = make_machines(1)
    machine.start(2)
    healthy(machine.address, 2)
    odradek(machine.address, "topics create orders --replica-assignment 0,1001")
    with ClusterClient(machine.address, "test", CLOCK) as client:
        assert write_origins(client, {"orders": Closed(ORIGINAL, b"s" * 16)}) == {}
        for number in range(2):
            request = wire.produce_request("orders", wire.batch([b"0"]), partition=number)
            (answer,) = client.call_leader("orders", number, request).responses[0].partition_responses
            assert answer.error_code == ErrorCode.POLICY_VIOLATION


def test_a_broker_grows_and_shrinks(make_machines):
    rebalance, drain = "odradek brokers rebalance --throttle 50000000", "odradek brokers decommission 1001"
    (machine,) = make_machines(1)
    servers = machine.address
    machine.start()
    create(servers, 1)
    with Load(servers) as load:
        load.advance()
    machine.stop()

    machine.start(2)
    assert f"process 1 is broker 1001 on PLAINTEXT://{HOST}:{machine.ports[STEP]}" in machine.log
    healthy(servers, 2)
    assert leaders(servers) == {0}
    assert "available machines: 1" in run("topics", "create", "two", "--replication-factor", "2", "-b", servers).err
    odradek(servers, rebalance)
    eventually(lambda: leaders(servers) == {0, 1001})
    assert "MACHINE" in odradek(servers, "brokers list").out
    load.verify()
    machine.stop()
    assert machine.log.count("is the controller now") == 1
    assert "restarting" not in machine.log

    machine.start()
    assert f"`{drain}`" in machine.log
    healthy(servers, 2)
    odradek(servers, drain)
    eventually(lambda: all(each.name.endswith("-delete") for each in machine.directory.glob("*/odradek-*/1/*-[0-9]*")))
    machine.stop()

    machine.start()
    assert list(machine.pids) == [0]
    assert "process 1 is left out" in machine.log
    load.verify()


def test_a_failed_process_is_restarted_while_the_machine_stays_live(make_machines):
    (machine,) = make_machines(1)
    machine.start(2)
    for broker in (0, 1001):
        before = machine.pids
        os.kill(before[broker], signal.SIGKILL)
        eventually(lambda: machine.probe("ready") == 503, ignoring=(ConnectionResetError,))
        assert machine.probe("live") == 200
        machine.wait_ready()
        assert [each for each, pid in machine.pids.items() if pid != before[each]] == [broker]


def test_silent_processes_are_not_killed_and_fail_the_liveness_only_together(make_machines):
    (machine,) = make_machines(1)
    machine.settings |= {"odradek.stuck.thread.timeout.ms": 3000, "zookeeper.session.timeout.ms": 30_000}
    machine.start(2)
    pids = machine.pids
    suspend(pids[0])
    eventually(lambda: machine.probe("ready") == 503)
    eventually(lambda: machine.probe("live") == 200)
    suspend(pids[1001])
    eventually(lambda: machine.probe("live") == 503)
    for pid in pids.values():
        os.kill(pid, signal.SIGCONT)
    machine.wait_ready()
    assert (machine.probe("live"), machine.pids) == (200, pids)


def test_a_start_that_cannot_work_ends(make_machines):
    (machine,) = make_machines(1)
    with socket.create_server((HOST, machine.ports[STEP])):
        machine.launch(2)
        assert eventually(machine.process.poll) == 1
    assert f"of process 1 to {HOST}:{machine.ports[STEP]}" in machine.log
    assert not machine.log_dirs[0].exists()

    machine.settings["odradek.console.peers"] = "nonsense"
    machine.launch(2)
    assert eventually(machine.process.poll) == 2
    assert "no process could be started" in machine.log


def test_a_stop_does_not_wait_for_a_silent_zookeeper(tmp_path):
    with socket.create_server((HOST, 0)) as silent:
        silent.settimeout(TIMEOUT_S)
        machine = Machine(0, tmp_path, f"{HOST}:{silent.getsockname()[1]}")
        machine.settings["zookeeper.connection.timeout.ms"] = 3_600_000
        machine.launch(2)
        with silent.accept()[0]:
            assert (machine.probe("live"), machine.probe("ready")) == (200, 503)
            machine.stop()


def test_secured_replicas_on_one_machine_survive_systemds_stop_and_a_failed_directory(make_machines, tmp_path):
    (machine,) = make_machines(1)
    authority, secured = Authority(), f"{HOST}:{machine.ports[2]}"
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'
    machine.settings |= {
        **dict.fromkeys(("listeners", "advertised.listeners"), f"PLAINTEXT://{machine.address},SASL_SSL://{secured}"),
        **dict.fromkeys(("sasl.enabled.mechanisms", "sasl.mechanism.inter.broker.protocol"), "PLAIN"),
        **of_listener("sasl_ssl", server_settings(authority.issue(), authority, tmp_path)),
        "listener.name.sasl_ssl.plain.sasl.jaas.config": login,
        "inter.broker.listener.name": "SASL_SSL",
        "odradek.replicas.share.machines": "true",
    }
    machine.start(2)
    healthy(machine.address, 2)
    create(machine.address, 2)
    client = {"sasl.mechanism": "PLAIN", "sasl.username": "a", "sasl.password": "b", "ssl.ca.pem": authority.pem}
    with Load(secured, {**client, "security.protocol": "sasl_ssl"}) as load:
        load.advance()
    assert f"replicas of {PARTITIONS} partitions: orders-0" in healthy(machine.address, 2)
    for pid in (machine.process.pid, *machine.pids.values()):
        os.kill(pid, signal.SIGTERM)
    machine.stop()
    assert machine.log.count("controlled shutdown succeeded") == 2
    assert machine.log.count("is the controller now") == 1

    machine.settings["log.dirs"] += f",{machine.directory / 'server.properties' / 'failed'}"
    machine.launch(2)
    load.verify()
    assert (machine.probe("live"), machine.probe("ready")) == (200, 503)


@linux_only("the container image")
def test_the_image(tmp_path):
    container, servers = Container(tmp_path / "root"), f"{HOST}:{free_ports(2, consecutive=True)[0]}"
    variables = {"KAFKA_LISTENERS": f"PLAINTEXT://{servers}", "KAFKA_ODRADEK_PROCESSES_PORT_STEP": "1"}
    try:
        container.start(**variables, ODRADEK_PROCESSES="2", KAFKA_CREATE_TOPICS=f"orders:{PARTITIONS}:1")
        eventually(lambda: len(leaders(servers) - {-1}) == 2)
        with Load(servers) as load:
            load.advance()
        assert container.log.count("] started (kafka.server.KafkaServer)") == 1
        assert container.stop() == 0, container.log
        container.start(**variables)
        load.verify()
    finally:
        container.kill()


@pytest.mark.long
def test_three_machines_lose_no_acknowledged_record(make_machines):
    machines = make_machines(3)
    servers = ",".join(each.address for each in machines)

    def settle():
        healthy(servers, sum(len(each.pids) for each in machines))
        load.advance()

    def are_apart():
        machine_of = {broker: each for each in machines for broker in each.pids}
        partitions = [each for topic in metadata(servers).topics.values() for each in topic.partitions.values()]
        return all(len(each.replicas) == len({machine_of[it] for it in each.replicas}) == 3 for each in partitions)

    def restart(machine, processes):
        seen = len(machine.log)
        machine.stop()
        assert "is the controller now" not in machine.log[seen:]
        assert machine.log[seen:].count("controlled shutdown succeeded") == len(machine.pids)
        load.advance()
        machine.start(processes)
        settle()

    for machine, zone in zip(machines, "aab", strict=True):
        machine.settings |= {"broker.rack": zone, "min.insync.replicas": 2}
        machine.launch(2)
    healthy(servers, 6)
    odradek(servers, "topics create orders --partitions 4 --replication-factor 3")
    eventually(lambda: all("orders" in metadata(each.address).topics for each in machines))
    odradek(servers, f"topics alter orders --partitions {PARTITIONS}")
    eventually(lambda: all(len(metadata(each.address).topics["orders"].partitions) == PARTITIONS for each in machines))
    with Load(servers) as load:
        settle()
        assert are_apart()
        for machine in machines:
            brokers = list(machine.pids)
            machine.kill()
            eventually(lambda gone=brokers: leaders(servers).isdisjoint(gone))
            load.advance()
            for replaced in machine.log_dirs[: machines.index(machine)]:  # none, one and both
                shutil.rmtree(replaced)
            machine.start(2)
            assert list(machine.pids) == brokers
            settle()

            restart(machine, 3)
            odradek(servers, "brokers rebalance")
            eventually(are_apart)
            restart(machine, 2)
            assert len(machine.pids) == 3
            odradek(servers, re.search("`(odradek brokers decommission .*)`", machine.log)[1])
            settle()
            restart(machine, 2)
            assert list(machine.pids) == brokers
    load.verify()
    assert "__consumer_offsets" in metadata(servers).topics
    assert are_apart()


def test_a_partition_whose_replicas_are_all_siblings_is_synced(make_machines):
    (machine,) = make_machines(1)
    machine.settings |= {**SYNCS, "odradek.replicas.share.machines": "true"}
    machine.start(2)
    create(machine.address, 2)
    producer = Producer({"bootstrap.servers": machine.address})
    for partition in range(PARTITIONS):
        producer.produce("orders", b"v", partition=partition)
    assert producer.flush(TIMEOUT_S) == 0

    def syncs():
        pages = (
            urlopen(f"http://{HOST}:{port}/metrics").read().decode() for port in machine.ports[1 : 2 * STEP : STEP]
        )
        return sum(
            float(count) for page in pages for count in re.findall(r"logflushrateandtimems_count\S* (\S+)", page)
        )

    eventually(lambda: syncs() >= PARTITIONS, syncs)
