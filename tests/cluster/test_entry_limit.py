"""A request with too many entries closes its connection before it has taken much memory."""

import re
import socket
import struct
from pathlib import Path

import pytest

from odradek.network.protocol.messages.metadata import MetadataRequest
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.platforms import linux_only

COUNT = 2_000_000
TOPIC = struct.pack(">ih1si", 1, 1, b"t", COUNT)
REQUESTS = {
    "Produce": (0, 3, struct.pack(">hhi", -1, 1, 1000) + TOPIC, struct.pack(">ii", 7, -1)),
    "Fetch": (1, 4, struct.pack(">iiiib", -1, 0, 1, 1000, 0) + TOPIC, struct.pack(">iqi", 7, 0, 1000)),
    "OffsetCommit": (8, 2, struct.pack(">h1sihq", 1, b"g", -1, 0, -1) + TOPIC, struct.pack(">iqh", 7, 0, 0)),
    "ListOffsets": (2, 1, struct.pack(">i", -1) + TOPIC, struct.pack(">iq", 7, -1)),
    "OffsetFetch": (9, 1, struct.pack(">h1s", 1, b"g") + TOPIC, struct.pack(">i", 7)),
    "DescribeGroups": (15, 0, struct.pack(">i", COUNT), struct.pack(">h1s", 1, b"g")),
}


@pytest.fixture(scope="module")
def broker(zookeeper, tmp_path_factory):
    cluster = Cluster(["odradek"], tmp_path_factory.mktemp("entries"), f"{zookeeper}/entry-limit")
    try:
        cluster.start()
        yield cluster.brokers[0]
    finally:
        cluster.kill()


@linux_only("/proc")
@pytest.mark.parametrize("name", REQUESTS)
def test_two_million_entries_are_refused(broker, name):
    key, version, head, entry = REQUESTS[name]
    frame = struct.pack(">hhih", key, version, 1, -1) + head + entry * COUNT
    with socket.create_connection((HOST, broker.port), timeout=120) as client:
        client.sendall(len(frame).to_bytes(4) + frame)
        assert client.recv(4) == b""
    assert re.search(rf"{name} .* has more than 500,000 entries.* 250,000 partitions", broker.log_file.read_text())
    peak_kb = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())[1])
    assert peak_kb < 300_000
    assert wire.call(broker, MetadataRequest(topics=[]), 9).brokers
