"""A dev cluster also takes console ports that are not bound yet."""

from odradek.cli.servers.dev import console_ports
from odradek.dev.cluster.brokers import DevCluster
from odradek.timer.clock import ManualClock


def test_each_broker_gets_its_port(tmp_path):
    ports = console_ports(2, 0, {})
    assert len(set(ports)) == 2
    cluster = DevCluster([1, 2], tmp_path, "unused:1", ManualClock(), console_ports=ports)
    assert cluster.consoles == [f"http://127.0.0.1:{port}/console/" for port in ports]
    assert console_ports(2, 0, {"odradek.console.access": "off"}) == []
