"""No server keeps its data where a reboot or a restart erases it, unless it is told to."""

import pytest

from odradek.dev.ports import free_ports
from tests.support.cluster import HOST
from tests.support.dev_command import Command
from tests.support.polling import eventually


@pytest.fixture
def start(tmp_path):
    started = []

    def start(*arguments):
        started.append(Command(tmp_path, *arguments))
        return started[-1]

    yield start
    for each in started:
        each.process.kill()
        each.process.wait(60)


@pytest.mark.parametrize("processes", ["1", "2"])
def test_a_broker_needs_a_log_directory(tmp_path, start, processes):
    config, (zookeeper, port) = tmp_path / "server.properties", free_ports(2)
    config.write_text(f"zookeeper.connect={HOST}:{zookeeper}\nlisteners=PLAINTEXT://{HOST}:{port}\n")
    quick = "--override", "zookeeper.connection.timeout.ms=200"
    server = start("server", "--config", str(config), "--processes", processes, *quick)
    assert server.process.wait(60) == 2
    (told,) = server.errors.read_text().splitlines()
    assert "--override log.dirs=DIRECTORY" in told
    assert "`mv /tmp/kafka-logs DIRECTORY`" in told


def test_log_dir_is_enough(tmp_path, start, chroot):
    config = tmp_path / "server.properties"
    config.write_text(f"zookeeper.connect={chroot}\nlisteners=PLAINTEXT://{HOST}:0\nlog.dir={tmp_path / 'data'}\n")
    start("server", "--config", str(config))
    eventually((tmp_path / "data" / "meta.properties").exists)


@pytest.mark.parametrize("options", [(), ("--java",)], ids=["embedded", "java"])
def test_zookeeper_needs_a_directory_or_the_word_for_none(start, options):
    server = start("zookeeper", f"--port={free_ports(1)[0]}", *options)
    assert server.process.wait(30) == 2
    assert all(each in server.errors.read_text() for each in ("--data-dir DIRECTORY", "--in-memory"))


def test_zookeeper_on_any_port_stays_in_memory(start):
    server = start("zookeeper", "--port=0")
    eventually(lambda: "ready:" in server.output.read_text(), server.errors.read_text)


def test_zookeeper_takes_only_one_of_the_two(tmp_path, start):
    server = start("zookeeper", "--port=0", "--in-memory", f"--data-dir={tmp_path / 'data'}")
    assert server.process.wait(30) == 2
    assert "--in-memory cannot be combined with --data-dir" in server.errors.read_text()
