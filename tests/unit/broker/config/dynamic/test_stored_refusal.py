"""A dynamic config that stops the start: the message, and the command that it names."""

import json
import re
import shlex

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.server.start_failures import explain
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.processes.socket_zookeeper import SocketZooKeeper
from tests.support import commands
from tests.support.zookeeper import zookeeper_client
from tests.unit.broker.in_process import in_process_broker

STORED = {"log.cleaner.threads": "${file:/secret:n}", "config.providers": "file", "log.cleaner.backoff.ms": "77"}


@pytest.mark.parametrize(("entity", "whose"), [("1", "broker 1"), ("<default>", "all brokers")])
def test_the_command_in_the_message_lets_the_broker_start(tmp_path, zookeeper, chroot, entity, whose):
    with zookeeper_client(zookeeper) as client:
        path = f"{chroot.removeprefix(zookeeper)}/config/brokers/{entity}"
        client.create(path, json.dumps({"version": 1, "config": STORED}).encode(), makepath=True)
    with pytest.raises(ConfigError) as refused, in_process_broker(tmp_path, chroot):
        pass
    message = explain(refused.value, KafkaConfig({"zookeeper.connect": chroot}))
    assert message.startswith(f"a dynamic config of {whose}, stored in ZooKeeper, is refused: ")
    assert "/secret" not in message
    arguments = shlex.split(re.search("`odradek (.*)`", message)[1])
    assert commands.run(*arguments, "--dry-run").out.endswith(f"Nothing was changed in {_named(entity)}.\n")
    done = commands.run(*arguments)
    assert done.code == 0, done.err
    assert sorted(done.out.splitlines()) == [
        "- config.providers",
        "- log.cleaner.threads",
        f"Changed {_named(entity)}.",
    ]
    with in_process_broker(tmp_path, chroot) as broker:
        assert broker.context.config["log.cleaner.backoff.ms"] == 77


def test_the_data_directory_of_a_development_cluster_stands_for_its_zookeeper(tmp_path):
    server = SocketZooKeeper(tmp_path / "zookeeper", AssertionError)
    session = KazooSession("127.0.0.1:1", socket_path=server.socket_path)
    try:
        session.start()
        ZkClient(session).set_config("brokers/1", STORED, needs_controller=False)
    finally:
        session.close()
        server.stop()
    done = commands.run("configs", "delete", "config.providers", "--broker=1", "--zookeeper-dir", str(tmp_path))
    assert (done.code, done.out) == (0, "- config.providers\nChanged broker 1.\n"), done.err


def _named(entity):
    return "broker 1" if entity == "1" else "the default of brokers"


@pytest.mark.parametrize(
    ("entity", "reason"),
    [
        ("--broker=1", "has no data of the embedded ZooKeeper"),
        ("--broker=../users/ann", "a broker id is a number"),
        ("--topic=orders", "only broker configs"),
    ],
)
def test_wrong_arguments_change_nothing(tmp_path, entity, reason):
    done = commands.run("configs", "delete", "key", entity, "--zookeeper-dir", str(tmp_path))
    assert done.code != 0
    assert reason in done.err
    assert not list(tmp_path.iterdir())
