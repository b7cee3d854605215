"""What the image's commands do before they connect. tests/container compares them with Kafka's tools."""

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.cli.connection import local_broker, profiles
from odradek.cli.main import odradek
from odradek.container.configuration.planning import write_files
from odradek.container.kafka_tool_flags import TOOLS
from odradek.container.layout import Layout
from odradek.container.service import LOCAL_BROKER_FILE, announce_broker, describe_broker
from odradek.container.tools import tool_for
from odradek.dev.ports import free_ports
from tests.support.compose import DOCKER, services


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("kafka-topics --list --zookeeper z:2181", ["--zookeeper is not supported", "--bootstrap-server"]),
        ("kafka-topics --describe --topics-with-overrides", ["--topics-with-overrides", "odradek topics describe"]),
        ("kafka-topics --alter --topic t --config a=b", ["--config is not supported", "odradek topics alter"]),
        ("kafka-topics --create --topic a --topic b", ["--topic can be given only once"]),
        ("kafka-topics --list --command-config missing.properties", ["--command-config", "does not exist"]),
        ("kafka-topics --create orders", ["'orders' is not the value of any flag"]),
        ("kafka-console-producer --topic t --bogus=secret", ["--bogus is not supported", "odradek produce"]),
        ("kafka-console-producer --topic t --property parse.headers=true", ["parse.headers", "--header"]),
        ("kafka-console-producer --topic t --producer-property partitioner.class=X", ["partitioner.class"]),
        ("kafka-console-consumer --topic t --formatter my.Own", ["my.Own", "odradek consume --format"]),
        ("kafka-console-consumer --topic t --key-deserializer my.Own", ["my.Own", "--schema-registry"]),
        ("kafka-console-consumer --topic t --max-messages all", ["--max-messages takes a whole number"]),
        ("kafka-console-producer --topic t --timeout soon", ["'--timeout'"]),
        ("kafka-console-consumer --include (", ["not a regular expression"]),
        ("kafka-consumer-groups --delete --group g --topic t", ["--topic is not supported with --delete"]),
    ],
)
def test_a_refusal_names_its_cause_in_one_line(capfd, line, said):
    name, *words = line.split()
    assert tool_for(name)([*words, f"--bootstrap-server=127.0.0.1:{free_ports(1)[0]}"]) == 1
    [message] = capfd.readouterr().err.splitlines()
    assert [each for each in said if each not in message] == []


@pytest.mark.parametrize("name", TOOLS)
def test_every_flag_is_in_the_help_and_becomes_an_option_of_ours(capfd, name):
    tool = TOOLS[name]
    assert name in (DOCKER / "Dockerfile").read_text().split()
    assert tool_for(f"/opt/kafka/bin/{name}.sh")(["--help"]) == 0
    shown, top = capfd.readouterr().out, odradek.get_command(None, tool.command)
    for theirs, flag in tool.flags.items():
        assert f"--{theirs}" in shown
        option = "-X" if flag.ours.startswith("-X") else flag.ours.partition("=")[0]
        for command in [top.commands[each] for each in flag.actions.split() or tool.actions] or [top]:
            assert not option or any(option in each.opts for each in command.params), theirs


@pytest.mark.parametrize(
    ("protocols", "default", "for_localhost"),
    [
        ("INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT", "broker-1:19092", "broker-1:19092"),
        ("INTERNAL:PLAINTEXT,EXTERNAL:SSL", "broker-1:19092", "localhost:9092"),
        ("INTERNAL:SSL,EXTERNAL:PLAINTEXT", "127.0.0.1:9093", "localhost:9092"),
    ],
)
def test_commands_find_the_broker_of_their_container(container, monkeypatch, protocols, default, for_localhost):
    assert f"{local_broker.VARIABLE}={Layout().runtime / LOCAL_BROKER_FILE}" in (DOCKER / "Dockerfile").read_text()
    variables = services("docker-compose.yml")["broker-1"]["environment"]
    plan = container.plan(**variables)
    write_files(plan)
    announce_broker(plan.layout, KafkaConfig(plan.settings | {"listener.security.protocol.map": protocols}))
    monkeypatch.setenv(local_broker.VARIABLE, str(plan.layout.runtime / LOCAL_BROKER_FILE))
    monkeypatch.setattr("odradek.dev.discovery.running.running_clusters", list)
    assert profiles.find(None, {profiles.FILE: str(container.path("none"))}).servers == default
    assert profiles.find(None, {profiles.SERVERS: "other:1"}).servers == "other:1"
    assert local_broker.reachable("PLAINTEXT://localhost:9092") == for_localhost
    assert local_broker.reachable("other:9092") == "other:9092"


def test_only_the_inter_broker_listener_replaces_localhost(container):
    """The container may have no route to another one, such as a load balancer that waits for its health check."""
    plan = container.plan(
        KAFKA_ADVERTISED_LISTENERS="INTERNAL://kafka:9091,PUBLIC://balancer:9094,LOCAL://localhost:9092",
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="INTERNAL:SSL,PUBLIC:PLAINTEXT,LOCAL:PLAINTEXT",
        KAFKA_INTER_BROKER_LISTENER_NAME="INTERNAL",
    )
    assert describe_broker(KafkaConfig(plan.settings), "kafka").for_the_host == []
