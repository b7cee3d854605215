"""``odradek produce`` and ``odradek consume`` while a partition leader is killed."""

import subprocess

import pytest

from odradek.network.client.group_offsets import fetch_offsets
from tests.support.replication import read_back
from tests.support.terminals import Output, running_command

# The failover takes longer than a request may, as with the default settings.
SETTINGS = {"zookeeper.session.timeout.ms": "11000", "offsets.topic.num.partitions": "1"}
TIMEOUT = ["--request-timeout-ms", "9s"]
CHUNK, CHUNKS = 5_000, 10


@pytest.mark.parametrize("distance", [0, 1], ids=["the coordinator", "a follower of the offsets topic"])
def test_each_line_is_stored_and_printed_once(make_cluster, distance):
    cluster = make_cluster(["odradek"] * 3, settings=SETTINGS)
    with cluster.client() as client:
        victim = (client.coordinator("readers").id + distance) % 3
    order = [(victim + step) % 3 for step in range(3)]
    cluster.create_topic("lines", [order, order[::-1]], min_isr=2)
    lines = [f"{number}:{number}" for number in range(CHUNK * CHUNKS)]
    address = ["lines", "-b", cluster.bootstrap, *TIMEOUT]
    reading = ["-g", "readers", "--from-beginning", "-n", str(len(lines)), "-f", r"%k:%s\n"]
    with (
        running_command("consume", *address, *reading, stdout=subprocess.PIPE) as consumer,
        running_command("produce", *address, "--key-separator", ":", stdin=subprocess.PIPE) as producer,
    ):
        output = Output(consumer.stdout)
        for chunk in range(CHUNKS):
            producer.stdin.write("".join(f"{line}\n" for line in lines[chunk * CHUNK :][:CHUNK]).encode())
            producer.stdin.flush()
            if chunk == 2:
                output.wait_for(2 * CHUNK)
                cluster.brokers[victim].kill()
        producer.stdin.close()
        assert (producer.wait(120), producer.stderr.read()) == (0, b"Produced 50000 records to lines.\n")
        assert sorted(output.wait_for(len(lines))) == sorted(lines)
        assert (consumer.wait(120), consumer.stderr.read()) == (0, b"")
    stored = [list(map(int, values)) for values in read_back(cluster, "lines", 2).values()]
    assert all(numbers == sorted(numbers) for numbers in stored)
    assert sorted(stored[0] + stored[1]) == list(range(len(lines)))
    with cluster.client() as client:
        assert sum(each.offset for each in fetch_offsets(client, "readers").values()) == len(lines)
