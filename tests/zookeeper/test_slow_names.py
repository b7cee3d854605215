"""A broker whose `zookeeper.connect` has a name that never resolves. Its resolver is a stand-in."""

import os

from tests.support import wire
from tests.support.cluster import Cluster
from tests.support.paths import ROOT

RESOLVER = """
import socket, time
real = socket.getaddrinfo
socket.getaddrinfo = lambda host, *a, **k: time.sleep(3600) if host == "slow.test" else real(host, *a, **k)
"""


def test_a_broker_uses_the_other_server_and_stops_cleanly(tmp_path, chroot):
    (tmp_path / "sitecustomize.py").write_text(RESOLVER)
    cluster = Cluster(["odradek"], tmp_path, chroot)
    [broker] = cluster.brokers
    broker.settings["zookeeper.connect"] = f"slow.test:2181,{chroot}"
    broker.environment["PYTHONPATH"] = f"{tmp_path}{os.pathsep}{ROOT}"
    try:
        cluster.start()
        assert not wire.produce(broker, cluster.create_topic(), wire.batch([b"v"])).error_code
        assert broker.stop() == 0
    finally:
        cluster.kill()
