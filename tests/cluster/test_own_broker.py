"""The controller reaches its own broker even if the advertised address does not, like a Service without ready pods."""

import socket
import socketserver
import threading

import pytest

from odradek.controller.channel.own_broker import OwnBrokerConnection
from odradek.network.client.peer_connection import PeerConnection
from odradek.network.protocol.messages.update_metadata import UpdateMetadataRequest
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import SystemClock
from tests.support.certificates import Authority, of_listener, server_settings
from tests.support.cluster import HOST
from tests.support.machines import Machine
from tests.support.polling import eventually
from tests.unit.broker.in_process import in_process_broker

LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'


@pytest.fixture
def machine(tmp_path, chroot):
    made = Machine(0, tmp_path, chroot)
    yield made
    made.kill()


@pytest.fixture
def closing_port():
    """The port of a proxy that has nowhere to send its connections."""
    with socketserver.TCPServer((HOST, 0), socketserver.BaseRequestHandler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server.server_address[1]
        server.shutdown()


def test_a_broker_starts_and_stops_although_its_advertised_address_refuses_connections(machine):
    with socket.socket() as refusing:
        refusing.bind((HOST, 0))
        machine.settings["advertised.listeners"] = f"PLAINTEXT://{HOST}:{refusing.getsockname()[1]}"
        machine.start()
        eventually(lambda: "uses its own broker's local address" in machine.log, lambda: machine.log)
        machine.stop()
    assert "controlled shutdown succeeded" in machine.log


def test_the_controller_expects_the_advertised_name_in_the_certificate_and_logs_in(machine, closing_port, tmp_path):
    authority = Authority()
    machine.settings |= {
        "listeners": f"SASL_SSL://{machine.address}",
        "advertised.listeners": f"SASL_SSL://localhost:{closing_port}",
        "inter.broker.listener.name": "SASL_SSL",
        **dict.fromkeys(("sasl.enabled.mechanisms", "sasl.mechanism.inter.broker.protocol"), "PLAIN"),
        **of_listener("sasl_ssl", server_settings(authority.issue(hosts=("localhost",)), authority, tmp_path)),
        "listener.name.sasl_ssl.plain.sasl.jaas.config": LOGIN,
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:a",
    }
    machine.start()
    eventually(lambda: "uses its own broker's local address" in machine.log, lambda: machine.log)


def test_a_request_that_is_denied_at_the_local_address_is_not_taken_as_delivered(tmp_path, chroot, closing_port):
    with in_process_broker(
        tmp_path, chroot, {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}
    ) as it:
        ways = [PeerConnection(HOST, port, "test", SystemClock()) for port in (closing_port, it.port)]
        connection = OwnBrokerConnection(*ways)
        with pytest.raises(ConnectionFailed, match="the ACLs deny the controller"):
            connection.call(UpdateMetadataRequest(), 8)
        connection.close()
