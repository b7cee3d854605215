"""Who is on another host, and what the broker logs when it sends such a client to a loopback address."""

import sys
from functools import partial

import pytest

from odradek.broker.cluster.loopback_hint import LoopbackHint
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.connections.other_hosts import is_other_host

# The addresses are those for documentation: 198.51.100.0/24 and 2001:db8::/64, each with a gateway at 1.
ROUTES = """\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t016433C6\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t006433C6\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
"""
NONE, PREFIX = "0" * 32, "20010db8" + "0" * 23
ROUTES_6 = f"{PREFIX}0 40 {NONE} 00 {NONE} 0 0 0 1 eth0\n{NONE} 00 {NONE} 00 {PREFIX}1 0 0 0 3 eth0\n"
pytestmark = pytest.mark.skipif(sys.byteorder != "little", reason="the routing table is in the host's byte order")


@pytest.fixture
def root(tmp_path):
    (tmp_path / "proc/net").mkdir(parents=True)
    (tmp_path / "proc/net/route").write_text(ROUTES)
    (tmp_path / "proc/net/ipv6_route").write_text(ROUTES_6)
    return tmp_path


@pytest.mark.parametrize(
    ("host", "on_a_machine", "in_a_container"),
    [
        ("127.0.0.2", False, False),
        ("0:0:0:0:0:0:0:1", False, False),
        ("198.51.100.1", False, False),
        ("2001:db8:0:0:0:0:0:1", False, False),
        ("198.51.100.7", True, True),
        ("2001:db8:0:0:0:0:0:7", True, True),
        ("203.0.113.1", True, False),
        ("unknown", False, False),
    ],
)
def test_forwarded_ports_do_not_look_like_other_hosts(root, host, on_a_machine, in_a_container):
    assert is_other_host(host, root) == on_a_machine
    (root / ".dockerenv").touch()
    assert is_other_host(host, root) == in_a_container


def test_one_hint_names_the_listener_to_use(root, caplog):
    settings = {
        "zookeeper.connect": "zookeeper:2181",
        "listeners": "INTERNAL://:19092,EXTERNAL://:9092",
        "advertised.listeners": "INTERNAL://broker-0:19092,EXTERNAL://localhost:9093",
        "listener.security.protocol.map": "INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT",
        "inter.broker.listener.name": "INTERNAL",
    }
    hint = LoopbackHint(KafkaConfig(settings), partial(is_other_host, root=root))
    for listener, number in (("EXTERNAL", 1), ("INTERNAL", 7), ("EXTERNAL", 7), ("EXTERNAL", 7), ("EXTERNAL", 8)):
        hint.consider(ConnectionInfo("id", listener, client_host=f"198.51.100.{number}"))
    [line] = caplog.messages
    assert line.startswith("the client at 198.51.100.7 ")
    assert "loopback address localhost:9093" in line
    assert "connect it to INTERNAL://broker-0:19092, or" in line
