"""A restarted broker ends the ZooKeeper session of its dead process, and never that of a live one."""

import os
import shutil
import signal
from contextlib import contextmanager

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.server import departure
from odradek.broker.server.broker_server import BrokerServer
from odradek.dev.ports import free_ports
from odradek.log.directory.life_note import NOTE_FILE
from tests.cluster.test_processes import Load, create, healthy
from tests.support import wire
from tests.support.cluster import HOST, ROOT, WITHOUT_KAFKA4, Broker, Cluster
from tests.support.container import Container
from tests.support.crashes import ENDED, LONG_SESSION, WAITS, restart_quickly, session_of
from tests.support.disks import FailingDisk
from tests.support.machines import Machine
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.release_data import read
from tests.support.releases import RELEASES, ROLLING_RELEASES, SESSIONS_RELEASE, run_from, source_of

pytestmark = linux_only("the boot id")
HELD_BACK = "has crashed twice within a minute"


@pytest.mark.both_zookeepers
def test_all_brokers_at_once_lose_no_record(make_cluster):
    cluster = make_cluster(["odradek"] * 3, settings={**LONG_SESSION, "min.insync.replicas": "2"})
    create(cluster.bootstrap, 3)
    with Load(cluster.bootstrap) as load:
        load.advance()
        restart_quickly(cluster, *cluster.brokers)
        healthy(cluster.bootstrap, 3)
        load.advance()
    load.verify()


def test_a_second_crash_ends_the_session_but_registers_late(make_cluster):
    cluster = make_cluster(["odradek"], settings=LONG_SESSION)
    (broker,) = cluster.brokers
    restart_quickly(cluster, broker)
    assert HELD_BACK not in broker.log_file.read_text()
    broker.kill()
    broker.start()
    eventually(lambda: HELD_BACK in broker.log_tail(), broker.log_tail)
    assert session_of(cluster.zookeeper, 0) is None
    assert broker.stop() == 0
    assert not (broker.data / NOTE_FILE).exists()


def test_the_supervisor_needs_no_file(chroot, tmp_path):
    machine = Machine(0, tmp_path / "machine", chroot)
    machine.settings |= LONG_SESSION
    try:
        machine.start(2)
        sibling = session_of(chroot, 0)
        for _ in range(2):
            machine.wait_ready()
            assert HELD_BACK not in machine.log
            for note in list(tmp_path.rglob(NOTE_FILE)):
                note.unlink()
            line = f"broker 1001 has died; {ENDED} {session_of(chroot, 1001):#x}"
            os.kill(machine.pids[1001], signal.SIGKILL)
            eventually(lambda line=line: line in machine.log, lambda: machine.log)
            eventually(lambda: HELD_BACK in machine.log or machine.log.count("broker 1001 is running") == 2)
        eventually(lambda: HELD_BACK in machine.log, lambda: machine.log)
        assert (session_of(chroot, 0), session_of(chroot, 1001)) == (sibling, None)
    finally:
        machine.kill()


@pytest.mark.parametrize("processes", [1, 2])
def test_a_restarted_container(tmp_path, processes):
    container = Container(tmp_path / "root")
    variables = {
        "KAFKA_LISTENERS": f"PLAINTEXT://{HOST}:{free_ports(2, consecutive=True)[0]}",
        "KAFKA_ODRADEK_PROCESSES_PORT_STEP": "1",
        "ODRADEK_PROCESSES": str(processes),
    }
    try:
        container.start(**variables)
        container.process.kill()
        container.wait()
        container.start(**variables)
        assert container.log.count(ENDED) == processes
        assert WAITS not in container.log
    finally:
        container.kill()


@pytest.mark.parametrize("release", ROLLING_RELEASES)
def test_a_note_counts_after_a_rollback_and_after_an_upgrade(make_cluster, tmp_path, release):
    cluster = make_cluster(["odradek"] * 2, settings=LONG_SESSION)
    (rolled_back, upgraded), source = cluster.brokers, source_of(release, tmp_path / "source")
    upgraded.stop()
    run_from(upgraded, source)
    upgraded.start()
    cluster.wait_ready()
    run_from(rolled_back, source)
    run_from(upgraded, ROOT)
    restart_quickly(cluster, rolled_back, upgraded)


@pytest.mark.parametrize("other", ["kafka", *RELEASES[: RELEASES.index(SESSIONS_RELEASE)]])
def test_kafka_and_earlier_releases_open_a_directory_with_a_note(make_cluster, tmp_path, other):
    cluster = make_cluster(["odradek"], settings={**WITHOUT_KAFKA4, "zookeeper.session.timeout.ms": "6000"})
    (broker,), topic, written = cluster.brokers, cluster.create_topic(), []

    def write_and_read_all():
        written.append(b"%d" % len(written))
        eventually(lambda: not wire.produce(broker, topic, wire.batch(written[-1:])).error_code)
        assert [value for _, _, value in read(cluster.bootstrap, topic)] == written

    write_and_read_all()
    broker.kill()
    note = (broker.data / NOTE_FILE).read_bytes()
    if other == "kafka":
        broker.kind = other
    else:
        run_from(broker, source_of(other, tmp_path / "source"))
    broker.wait_forgotten()
    cluster.start()
    write_and_read_all()
    broker.stop()
    assert (broker.data / NOTE_FILE).read_bytes() == note

    broker.kind = "odradek"
    run_from(broker, ROOT)
    cluster.start()
    write_and_read_all()
    assert ENDED not in broker.log_file.read_text()


@contextmanager
def second_start(cluster, directory):
    """Yields another process with the id of the live broker, which must keep its session."""
    before, settings = session_of(cluster.zookeeper, 0), {"log.dirs": str(directory)}
    second = Broker("odradek", 0, free_ports(1)[0], directory.with_name("second"), cluster.zookeeper, settings)
    second.start()
    try:
        eventually(lambda: WAITS in second.log_tail() or not second.process.is_running, second.log_tail)
        yield second
    finally:
        second.kill()
    assert before
    assert session_of(cluster.zookeeper, 0) == before
    assert "Connection to ZooKeeper" not in cluster.brokers[0].log_file.read_text()


@pytest.mark.parametrize("state", ["running", "frozen"])
def test_a_second_start_ends_no_session(make_cluster, state):
    cluster = make_cluster(["odradek"], settings=LONG_SESSION)
    (live,) = cluster.brokers
    if state == "frozen":
        live.pause()
    with second_start(cluster, live.data) as second:
        assert "another broker is using this log directory" in second.log_tail()
    restart_quickly(cluster, live)  # the note has survived


def test_a_start_on_a_copy_ends_no_session(make_cluster, tmp_path):
    cluster = make_cluster(["odradek"], settings=LONG_SESSION)
    with second_start(cluster, shutil.copytree(cluster.brokers[0].data, tmp_path / "copy")) as second:
        assert WAITS in second.log_tail()


def test_a_start_beside_a_stopping_broker_ends_no_session(chroot, tmp_path, monkeypatch):
    """The broker runs in this process, so that its stop can wait between the logs' close and the session's."""
    cluster, logs = Cluster(["odradek"], tmp_path, chroot, LONG_SESSION), []
    (live,) = cluster.brokers
    server = BrokerServer(KafkaConfig(live.settings))
    monkeypatch.setattr(departure, "LEAVE_MS", 10**6)
    server.startup()
    live.log_file.touch()
    stop_controller = server.controller.shutdown

    def start_another():
        stop_controller()
        with second_start(cluster, live.data) as second:
            log = second.log_tail()
        logs.append(log)

    monkeypatch.setattr(server.controller, "shutdown", start_another)
    server.shutdown()
    assert [WAITS in each for each in logs] == [True]


def test_a_start_on_a_disk_that_a_live_broker_has_given_up_ends_no_session(chroot, tmp_path):
    first = tmp_path / "a"
    cluster = Cluster(["odradek"], tmp_path, chroot, {**LONG_SESSION, "log.dirs": f"{first},{tmp_path}/b"})
    (live,) = cluster.brokers
    disk = FailingDisk(first, live.environment)
    try:
        cluster.start()
        topic = cluster.create_topic()
        assert live.replica(topic, 0).parent == first
        disk.fail()
        assert wire.produce(live, topic, wire.batch([b"lost"])).error_code
        assert (first / NOTE_FILE).exists()
        with second_start(cluster, first) as second:
            assert WAITS in second.log_tail()
    finally:
        cluster.kill()
