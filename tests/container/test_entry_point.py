"""The entry point as a real process, with real clients."""

import os
import re
import shlex
import signal
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import AdminClient, ConfigResource

from odradek.container.layout import Layout
from odradek.container.plan import RefusedError
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.dev.ports import free_ports, is_listening
from odradek.platform.children.child import ManagedProcess
from odradek.platform.children.program import ODRADEK
from odradek.processes.socket_zookeeper import SocketZooKeeper
from tests.support import wire
from tests.support.certificates import PASSWORD, Authority
from tests.support.container import Container, health_script
from tests.support.paths import ROOT
from tests.support.platforms import linux_only
from tests.support.polling import eventually

pytestmark = linux_only("the container image")


@pytest.fixture
def container(tmp_path):
    made = Container(tmp_path / "root")
    yield made
    made.kill()


@pytest.fixture(scope="module")
def zookeeper_server(tmp_path_factory):
    (port,) = free_ports(1)
    server = ManagedProcess(
        "zookeeper", [*ODRADEK, "zookeeper", "--in-memory", f"--port={port}"], tmp_path_factory.mktemp("z") / "log"
    )
    try:
        eventually(lambda: is_listening("127.0.0.1", port))
        yield f"127.0.0.1:{port}"
    finally:
        server.stop()


@pytest.fixture
def zookeeper(zookeeper_server, request):
    return f"{zookeeper_server}/{request.node.originalname}"


def client(port, **settings):
    return {"bootstrap.servers": f"127.0.0.1:{port}", "log_level": 0, **settings}


def login(port, user, password, mechanism="PLAIN"):
    settings = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
    return client(port, **settings, **{"security.protocol": "SASL_PLAINTEXT"})


def produce(settings, topic="orders"):
    """None if the record was written; otherwise the first error of the delivery or of a connection."""
    results = []
    producer = Producer({**settings, "error_cb": results.append})
    producer.produce(topic, b"three apples", on_delivery=lambda error, _: results.append(error))
    eventually(lambda: (producer.poll(0.05), results)[1], timeout_s=60)
    producer.purge()
    return results[0] and results[0].code()


def consume(settings, topic="orders"):
    consumer = Consumer({**settings, "group.id": "billing", "auto.offset.reset": "earliest"})
    try:
        consumer.subscribe([topic])
        return consumer.poll(60).value()
    finally:
        consumer.close()


def child_of(container):
    """The embedded ZooKeeper."""
    pid = container.process.pid
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    (found,) = (each for each in children if b"zookeeper" in Path(f"/proc/{each}/cmdline").read_bytes())
    return int(found)


def is_gone(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "Z"
    except OSError:
        return True


def kraft(port, controller_port):
    return {
        "CLUSTER_ID": "MkU3OEVBNTcwNTJENDM2Qk",
        "KAFKA_NODE_ID": "1",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@127.0.0.1:{controller_port}",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}",
        "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
        "KAFKA_PORT": "tcp://10.0.0.7:9092",
    }


def test_a_single_kraft_node_serves_and_restarts_on_its_volume(container):
    port, controller_port = free_ports(2)
    volume = container.mount("/var/lib/kafka/data")
    container.start(**kraft(port, controller_port))
    assert "single-node KRaft configuration" in container.log
    assert produce(client(port)) is None
    assert len(re.findall(r"INFO \[KafkaServer id=\d+\] started \(kafka.server.KafkaServer\)", container.log)) == 1
    assert "Kafka Server started" in container.log
    assert not is_listening("127.0.0.1", controller_port)
    zookeeper = child_of(container)
    os.killpg(container.process.pid, signal.SIGINT)  # as Ctrl-C
    assert container.wait() == 0
    assert "controlled shutdown succeeded" in container.log
    assert is_gone(zookeeper)
    assert (volume / "orders-0").is_dir()

    container.start(**kraft(port, controller_port))
    assert consume(client(port)) == b"three apples"
    assert AdminClient(client(port)).list_topics(timeout=30).cluster_id == "MkU3OEVBNTcwNTJENDM2Qk"
    assert container.stop() == 0
    assert container.check().returncode == 1


@pytest.mark.parametrize("protocol", ["PLAINTEXT", "SASL_PLAINTEXT"])
def test_a_frozen_broker_fails_the_check(container, protocol):
    (port,) = free_ports(1)
    jaas = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'
    container.start(
        KAFKA_LISTENERS=f"ONLY://127.0.0.1:{port}",
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=f"ONLY:{protocol}",
        KAFKA_INTER_BROKER_LISTENER_NAME="ONLY",
        KAFKA_SASL_ENABLED_MECHANISMS="PLAIN",
        KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL="PLAIN",
        KAFKA_LISTENER_NAME_ONLY_PLAIN_SASL_JAAS_CONFIG=jaas,
    )
    container.process.send_signal(signal.SIGSTOP)
    eventually(lambda: health_script(Layout(container.root)) is not None, timeout_s=60)
    container.process.send_signal(signal.SIGCONT)
    eventually(lambda: health_script(Layout(container.root)) is None, lambda: container.log, 60)


def test_the_embedded_zookeeper_is_private_and_ends_with_the_broker(container):
    variables = kraft(*free_ports(2))
    container.start(**variables)
    zookeeper = child_of(container)
    sockets = {os.readlink(each) for each in Path(f"/proc/{zookeeper}/fd").iterdir()}
    tcp = {f"socket:[{line.split()[9]}]" for line in Path("/proc/net/tcp").read_text().splitlines()}
    assert sockets.isdisjoint(tcp)
    unix = [line.split() for line in Path("/proc/net/unix").read_text().splitlines()]
    (path,) = {Path(each[7]) for each in unix if f"socket:[{each[6]}]" in sockets and len(each) > 7}
    assert path.parent.stat().st_mode & 0o777 == 0o700
    container.kill()
    eventually(lambda: is_gone(zookeeper))


def test_the_broker_ends_with_the_embedded_zookeeper(container):
    container.start(**kraft(*free_ports(2)))
    os.kill(child_of(container), signal.SIGKILL)
    assert container.wait() == 1
    assert "the embedded ZooKeeper has exited" in container.log


def test_bitnami_users_and_authorizer(container, zookeeper):
    port, internal = free_ports(2)
    passwords = container.mount("/run/secrets/passwords", 'ann-secret,bob"secret\n')
    container.start(
        KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper,
        KAFKA_CFG_LISTENERS=f"CLIENT://127.0.0.1:{port},INTERNAL://127.0.0.1:{internal}",
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP="CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
        KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL="SCRAM-SHA-512",
        KAFKA_CFG_AUTHORIZER_CLASS_NAME="kafka.security.authorizer.AclAuthorizer",
        KAFKA_CFG_SUPER_USERS="User:ann;User:peer",
        KAFKA_CLIENT_USERS="ann,bob@example.org",
        KAFKA_CLIENT_PASSWORDS_FILE=str(passwords),
        KAFKA_INTER_BROKER_USER="peer",
        KAFKA_INTER_BROKER_PASSWORD="peer-secret",
    )
    assert container.check().returncode == 0
    for mechanism in ("PLAIN", "SCRAM-SHA-256"):
        assert produce(login(port, "ann", "ann-secret", mechanism)) is None
        assert produce(login(port, "bob@example.org", 'bob"secret', mechanism)) == KafkaError.TOPIC_AUTHORIZATION_FAILED
        assert produce(login(port, "ann", "guess", mechanism)) == KafkaError._AUTHENTICATION
        assert produce(login(port, "user", "bitnami", mechanism)) == KafkaError._AUTHENTICATION
    assert container.stop() == 0
    assert not any(secret in container.log for secret in ("ann-secret", 'bob"secret', "peer-secret"))


def check_client_certificates(container, port, authority):
    def settings(identity):
        own = {} if identity is None else {"ssl.key.pem": identity.key_pem(), "ssl.certificate.pem": identity.chain_pem}
        return client(port, **own, **{"security.protocol": "SSL", "ssl.ca.pem": authority.pem})

    assert container.check().returncode == 0
    assert produce(settings(authority.issue("ann"))) is None
    for stranger in (None, Authority("Another CA").issue("ann")):
        assert produce(settings(stranger)) in (KafkaError._SSL, KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN)
    assert container.stop() == 0
    assert PASSWORD not in container.log


def test_bitnami_tls_requires_client_certificates_by_default(container, zookeeper):
    (port,), authority = free_ports(1), Authority()
    identity, certs = authority.issue(), container.mount("/opt/bitnami/kafka/config/certs")
    (certs / "kafka.keystore.key").write_text(identity.key_pem(PASSWORD))
    (certs / "kafka.keystore.pem").write_text(identity.chain_pem)
    authority.pem_file(certs / "kafka.truststore.pem")
    container.start(
        KAFKA_CFG_ZOOKEEPER_CONNECT=zookeeper,
        KAFKA_CFG_LISTENERS=f"SSL://127.0.0.1:{port}",
        KAFKA_TLS_TYPE="PEM",
        KAFKA_CERTIFICATE_PASSWORD=PASSWORD,
    )
    check_client_certificates(container, port, authority)


def test_confluent_secret_files(container, zookeeper):
    (port,), authority = free_ports(1), Authority()
    secrets = container.mount("/etc/kafka/secrets")
    authority.issue().pkcs12_file(secrets / "broker.jks")
    authority.trust_file(secrets / "trust.jks", "JKS")
    (secrets / "credentials").write_text(f"{PASSWORD}\r\n")
    container.start(
        KAFKA_ZOOKEEPER_CONNECT=zookeeper,
        KAFKA_HOST_NAME="127.0.0.1",
        KAFKA_ADVERTISED_LISTENERS=f"SSL://127.0.0.1:{port}",
        KAFKA_SECURITY_INTER_BROKER_PROTOCOL="SSL",
        KAFKA_SSL_CLIENT_AUTH="required",
        KAFKA_SSL_KEYSTORE_FILENAME="broker.jks",
        KAFKA_SSL_TRUSTSTORE_FILENAME="trust.jks",
        **{f"KAFKA_SSL_{each}_CREDENTIALS": "credentials" for each in ("KEY", "KEYSTORE", "TRUSTSTORE")},
    )
    check_client_certificates(container, port, authority)


def test_wurstmeister_topics_and_the_health_check_tools(container, zookeeper, tmp_path):
    port, second_port, unused = free_ports(3)
    container.mount("/kafka")
    variables = {
        "KAFKA_ZOOKEEPER_CONNECT": zookeeper,
        "KAFKA_HOST_NAME": "127.0.0.1",
        "HOSTNAME_COMMAND": "echo 127.0.0.1",
        "KAFKA_CREATE_TOPICS": "orders:2:1,prices:1:1:compact,mirrored:1:2",
        "KAFKA_LOG4J_LOGGERS": "kafka.controller=ERROR",
    }
    container.start(**variables, KAFKA_PORT=str(port), HOSTNAME="first")
    admin = AdminClient(client(port))
    assert {name: len(each.partitions) for name, each in admin.list_topics(timeout=30).topics.items()} == {
        "orders": 2,
        "prices": 1,
    }
    (described,) = admin.describe_configs([ConfigResource("topic", "prices")]).values()
    assert described.result(30)["cleanup.policy"].value == "compact"
    assert container.path("/kafka/kafka-logs-first/meta.properties").exists()

    def tool(name, *arguments):
        if not (tmp_path / name).exists():
            (tmp_path / name).symlink_to(ROOT / "docker" / "healthcheck.py")
        return container.check(*arguments, program=tmp_path / name)

    server = f"--bootstrap-server=127.0.0.1:{port}"
    assert tool("kafka-topics.sh", server, "--list").stdout.split() == ["orders", "prices"]
    assert "orders" in tool("kafka-topics", server, "--describe", "--topic", "orders").stdout
    assert "Produce" in tool("kafka-broker-api-versions", server).stdout
    assert admin.list_topics(timeout=30).cluster_id in tool("kafka-cluster.sh", "cluster-id", server).stdout
    assert tool("nc", "-vz", "127.0.0.1", str(port)).returncode == 0
    assert tool("nc", "-z", "127.0.0.1", str(unused)).returncode == 1
    unsupported = tool("kafka-cluster", server, "unregister", "--id", "1")
    assert (unsupported.returncode, "supports only" in unsupported.stderr) == (2, True)

    second = Container(tmp_path / "second")
    try:
        second.start(**variables, KAFKA_PORT=str(second_port))
        eventually(lambda: "mirrored" in admin.list_topics(timeout=30).topics)
    finally:
        second.kill()


def test_a_command_of_the_service_finds_the_configuration(container, zookeeper):
    (port,) = free_ports(1)
    command = [
        sys.executable,
        "-m",
        "odradek",
        "server",
        "--config",
        container.path("/tmp/odradek/effective.properties"),
    ]
    container.start(*command, KAFKA_ZOOKEEPER_CONNECT=zookeeper, KAFKA_LISTENERS=f"PLAINTEXT://127.0.0.1:{port}")
    assert produce(client(port)) is None
    assert container.stop() == 0


def test_a_refused_configuration_still_allows_a_shell(container):
    container.launch(KAFKA_PROCESS_ROLES="broker")
    assert container.wait() == 2
    assert container.log.startswith("odradek: process.roles=broker is part of a KRaft cluster")
    container.launch("sh", "-c", "exit 7", KAFKA_PROCESS_ROLES="broker")
    assert container.wait() == 7


def test_a_kraft_volume_is_left_untouched(container):
    volume = container.mount("/var/lib/kafka/data")
    (volume / "meta.properties").write_text("version=1\nnode.id=1\n")
    container.launch(**kraft(*free_ports(2)))
    assert container.wait() == 2
    assert "was written by Kafka in KRaft mode" in container.log
    assert os.listdir(volume) == ["meta.properties"]


def test_sigterm_while_waiting_for_zookeeper(container):
    port, absent = free_ports(2)
    container.launch(KAFKA_ZOOKEEPER_CONNECT=f"127.0.0.1:{absent}", KAFKA_LISTENERS=f"PLAINTEXT://127.0.0.1:{port}")
    eventually(lambda: f"127.0.0.1:{absent}" in container.log, lambda: container.log)
    assert container.check().returncode == 1
    container.process.terminate()
    assert container.process.wait(8) == 0


def test_users_of_a_single_kraft_node_are_created_only_once(container):
    port, controller_port, internal = free_ports(3)
    variables = {
        "KAFKA_CFG_NODE_ID": "0",
        "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": f"0@127.0.0.1:{controller_port}",
        "KAFKA_CFG_LISTENERS": f"SASL_PLAINTEXT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{internal}",
        "KAFKA_CFG_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512",
        "KAFKA_CLIENT_USERS": "ann",
    }
    container.start(**variables, KAFKA_CLIENT_PASSWORDS="first")
    assert container.stop() == 0
    container.start(**variables, KAFKA_CLIENT_PASSWORDS="second")
    assert produce(login(port, "ann", "first", "SCRAM-SHA-512")) is None
    assert produce(login(port, "ann", "second", "SCRAM-SHA-512")) == KafkaError._AUTHENTICATION


def test_placeholders_are_left_to_the_broker(container):
    port, internal = free_ports(2)
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    container.start(
        KAFKA_CONFIG_PROVIDERS="env",
        KAFKA_CONFIG_PROVIDERS_ENV_CLASS="org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        KAFKA_LISTENERS=f"CLIENT://127.0.0.1:{port},PLAINTEXT://127.0.0.1:{internal}",
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="CLIENT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
        KAFKA_SASL_ENABLED_MECHANISMS="PLAIN",
        KAFKA_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG=f'{module} required user_ann="${{env:SECRET}}";',
        KAFKA_LOG_DIRS="${env:DATA}",
        SECRET="ann-secret",
        DATA=str(container.path("/data")),
    )
    assert produce(login(port, "ann", "ann-secret")) is None
    assert produce(login(port, "ann", "${env:SECRET}")) == KafkaError._AUTHENTICATION
    assert container.path("/data/embedded-zookeeper").is_dir()
    assert "ann-secret" not in container.log + container.path("/tmp/odradek/effective.properties").read_text()


def test_a_configured_cluster_id_does_not_turn_initial_features_off(container):
    port, controller_port = free_ports(2)
    container.start(**kraft(port, controller_port), KAFKA_ODRADEK_INITIAL_FEATURES="kafka4")
    assert AdminClient(client(port)).list_topics(timeout=60).cluster_id == "MkU3OEVBNTcwNTJENDM2Qk"
    response = wire.call(SimpleNamespace(host="127.0.0.1", port=port), wire.ASK_VERSIONS, 3)
    assert "kafka4" in [feature.name for feature in response.finalized_features]


@pytest.mark.parametrize(
    ("first", "has_kafka4"),
    [
        ({}, True),
        ({"KAFKA_ODRADEK_INITIAL_FEATURES": ""}, False),
    ],
)
def test_only_a_new_kraft_node_gets_kafka4_by_default(container, first, has_kafka4):
    port, controller_port = free_ports(2)
    for variables in (first, {}):
        container.start(**kraft(port, controller_port), **variables)
        response = wire.call(SimpleNamespace(host="127.0.0.1", port=port), wire.ASK_VERSIONS, 3)
        assert ("kafka4" in [feature.name for feature in response.finalized_features]) == has_kafka4
        if has_kafka4:
            assert produce(client(port)) is None
            assert consume(client(port, **{"group.protocol": "consumer"})) == b"three apples"
        assert container.stop() == 0


def test_the_command_in_the_refusal_removes_a_stored_placeholder(container):
    variables = kraft(*free_ports(2))
    zookeeper = SocketZooKeeper(container.mount("/var/lib/kafka/data") / "embedded-zookeeper", RefusedError)
    try:
        session = KazooSession("127.0.0.1", socket_path=zookeeper.socket_path)
        session.start()
        ZkClient(session).set_config("brokers/1", {"log.cleaner.threads": "${env:N}"}, needs_controller=False)
        session.close()
    finally:
        zookeeper.stop()
    container.launch(**variables)
    assert container.wait() == 2
    program, *arguments = shlex.split(re.search(r"stored in ZooKeeper.*`(.*)`", container.log)[1])
    assert program == "odradek"
    container.launch(*ODRADEK, *arguments, **variables)
    assert container.wait() == 0, container.log
    container.start(**variables)
