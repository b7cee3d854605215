"""`KafkaContainer` with a running broker, under the waits of the real testcontainers."""

import socket
from urllib.request import urlopen

import pytest
from testcontainers.core import wait_strategies as waits
from testcontainers.core.waiting_utils import wait_for_logs

from odradek import ClusterError
from odradek.dev.ports import free_ports, is_listening
from odradek.network.client.connection import Connection
from odradek.network.client.security import client_security
from odradek.network.protocol.errors import ProtocolError
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.testing import KafkaContainer, RedpandaContainer, kafka_config
from tests.support.certificates import PASSWORD, Authority
from tests.support.cluster import CLOCK, HOST

PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def advertised_port(port, security=None):
    wrap = client_security(security or {}, CLOCK)
    with Connection(HOST, port, "test", CLOCK, wrap=wrap) as connection:
        (broker,) = connection.call(MetadataRequest(topics=[]), 9).brokers
    return broker.port


@pytest.mark.filterwarnings("ignore:The wait_for_logs function:DeprecationWarning")
def test_a_bound_port_and_the_waits():
    port, http = free_ports(2)
    strategy = waits.CompositeWaitStrategy(
        waits.ContainerStatusWaitStrategy(),
        waits.LogMessageWaitStrategy("Kafka Server started"),
        waits.PortWaitStrategy(9093),
        waits.PortWaitStrategy(2181),
        waits.HealthcheckWaitStrategy(),
        waits.HttpWaitStrategy(8080, "/health/ready"),
    ).with_startup_timeout(30)
    container = KafkaContainer().with_bind_ports(9093, port).waiting_for(strategy)
    container.with_env("KAFKA_ODRADEK_HTTP_PORT", 8080).with_bind_ports(8080, http)
    assert container.status == "not_started"
    with container as kafka:
        assert kafka.get_bootstrap_server() == kafka.cluster.bootstrap_servers == f"{HOST}:{port}"
        assert advertised_port(port) == port
        assert kafka.get_exposed_port(8080) == http
        for line in (kafka.wait_for.pattern, r"id=1\] started \(kafka.server.KafkaServer\)", "broker 0 is running"):
            assert wait_for_logs(kafka, line, timeout=30) < 30
        with pytest.raises(TimeoutError, match="status: running, health: healthy"):
            wait_for_logs(kafka, "never logged", timeout=0, interval=0.01)

        wrapped = kafka.get_wrapped_container()
        wrapped.pause()
        assert kafka.status == "paused"
        wrapped.unpause()
        wrapped.restart()
        assert (kafka.status, advertised_port(port)) == ("running", port)
        with pytest.raises(NotImplementedError, match="exec_run needs a Docker container; use"):
            wrapped.exec_run("true")
        wrapped.kill()
        with pytest.raises(RuntimeError, match="exited"):
            wait_for_logs(kafka, waits.LogMessageWaitStrategy("never logged"), timeout=30)
    assert container.status == "exited"


def test_a_port_that_is_taken_stops_the_start():
    with socket.create_server((HOST, 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(ClusterError, match=f"port {port} is in use"):
            KafkaContainer().with_bind_ports(9093, port).start()


def test_a_failed_wait_leaves_no_broker():
    (port,) = free_ports(1)
    strategy = waits.LogMessageWaitStrategy("never logged").with_startup_timeout(0).with_poll_interval(0.01)
    with pytest.raises(TimeoutError, match="never logged"):
        KafkaContainer().with_bind_ports(9093, port).waiting_for(strategy).start()
    assert not is_listening(HOST, port)


def test_a_listener_that_the_environment_secures(tmp_path):
    (port,) = free_ports(1)
    authority = Authority()
    authority.issue().pkcs12_file(tmp_path / "broker.p12")
    container = KafkaContainer().with_bind_ports(9093, port).with_volume_mapping(tmp_path, "/etc/kafka/secrets")
    container.with_envs(
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP="BROKER:PLAINTEXT,PLAINTEXT:SASL_SSL",
        KAFKA_SASL_ENABLED_MECHANISMS="PLAIN",
        KAFKA_LISTENER_NAME_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG=f'{PLAIN}\n    user_ann="secret";',
        KAFKA_SSL_KEYSTORE_TYPE="PKCS12",
        KAFKA_SSL_KEYSTORE_LOCATION="/etc/kafka/secrets/broker.p12",
        KAFKA_SSL_KEYSTORE_PASSWORD=PASSWORD,
    )
    tls = {
        "security.protocol": "SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(authority.pem_file(tmp_path / "ca.pem")),
    }

    def login(password):
        jaas = f'{PLAIN} username="ann" password="{password}";'
        return tls | {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas}

    with container as kafka:
        assert kafka.get_client_config() == {"bootstrap.servers": f"{HOST}:{port}", "security.protocol": "SASL_SSL"}
        assert advertised_port(port, login("secret")) == port
        for refused in (login("guessed"), tls, {}):
            with pytest.raises((ConnectionFailed, ProtocolError)):
                advertised_port(port, refused)
        kafka.cluster.create_topic("through-the-internal-listener")


@pytest.mark.parametrize("is_bound", [False, pytest.param(True, marks=[pytest.mark.system, pytest.mark.long])])
def test_redpanda_and_its_registry(monkeypatch, is_bound):
    monkeypatch.setattr(kafka_config, "limit_broker_to_first_host", True)
    redpanda, ports = RedpandaContainer("redpandadata/redpanda:v24.2.1"), free_ports(2)
    if is_bound:
        redpanda.with_bind_ports(9092, ports[0]).with_bind_ports(8081, ports[1])
    with redpanda.waiting_for(waits.LogMessageWaitStrategy(redpanda.wait_for)):
        found = [redpanda.get_exposed_port(each) for each in (redpanda.redpanda_port, redpanda.schema_registry_port)]
        assert (found == ports) == is_bound
        assert redpanda.get_bootstrap_server() == f"{HOST}:{advertised_port(found[0])}"
        assert redpanda.get_schema_registry_address() == f"http://{HOST}:{found[1]}"
        with urlopen(f"{redpanda.get_schema_registry_address()}/subjects") as response:
            assert response.read() == b"[]"
