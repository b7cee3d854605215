"""A broker finds damage in its only replica, tells its readers and its operator, and serves the rest."""

import re
from contextlib import closing
from itertools import takewhile
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, TopicPartition

from odradek.dev.ports import free_ports
from odradek.log.records.old_formats import iter_entries
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchPartition, FetchRequest, FetchTopic
from odradek.timer.clock import SystemClock
from tests.cluster.test_lost_data import QUIET, TOPIC, produce
from tests.contract.test_admin_commands import odradek
from tests.support.cluster import HOST, Cluster
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.spoiling import evict

RATE = "odradek.log.scrub.bytes.per.second"


@pytest.fixture
def cluster(tmp_path, chroot):
    settings = {RATE: "0", "log.initial.task.delay.ms": "0", "odradek.http.port": str(free_ports(1)[0])}
    cluster = Cluster(["odradek"], tmp_path, chroot, settings, {})
    try:
        cluster.brokers[0].start()
        cluster.wait_ready()
        cluster.create_topic(TOPIC, [(0,)], min_isr=1, configs={"segment.bytes": "2000"})
        produce(cluster.brokers[0].address, 0, 80)
        yield cluster
    finally:
        cluster.kill()


def flip(cluster, number, at):
    """A bit of a segment's second batch. Returns its first and last offset."""
    path = sorted(cluster.brokers[0].replica(TOPIC, 0).glob("*.log"))[number]
    data = path.read_bytes()
    batch = list(iter_entries(data))[1]
    with path.open("r+b") as file:
        file.seek(batch.position + at)
        file.write(bytes([data[batch.position + at] ^ 0x10]))
    return batch.base_offset, batch.last_offset


def fetch(cluster, offset):
    """The error, and the base offsets of the batches."""
    host, port = cluster.brokers[0].address.rsplit(":", 1)
    asked = FetchTopic(
        topic=TOPIC, partitions=[FetchPartition(partition=0, fetch_offset=offset, partition_max_bytes=9999)]
    )
    with Connection(host, int(port), "test", SystemClock(), 30_000, 30_000) as connection:
        answer = connection.call(FetchRequest(max_bytes=9999, topics=[asked]), 11).responses[0].partitions[0]
    return answer.error_code, [batch.base_offset for batch in iter_entries(answer.records or b"")]


def metric(cluster, name):
    with urlopen(f"http://{HOST}:{cluster.brokers[0].settings['odradek.http.port']}/metrics", timeout=30) as page:
        return float(re.search(rf"^kafka_log_logscrubber_{name} (\S+)", page.read().decode(), re.M)[1])


def test_damage_that_nobody_reads_is_found(cluster):
    assert "no damage is left" in odradek(cluster, "log", "scrub", "--wait-ms", "60000").err
    first, last = flip(cluster, 1, 70)
    odradek(cluster, "configs", "set", "--broker", "0", "odradek.log.scrub.bytes.per.second=100000000")
    eventually(lambda: metric(cluster, "damagedranges") == metric(cluster, "damagedrangesfound_total") == 1)

    assert fetch(cluster, first) == (ErrorCode.CORRUPT_MESSAGE, [])
    assert max(fetch(cluster, first - 1)[1]) < first
    assert fetch(cluster, last + 1)[1][0] == last + 1
    health = odradek(cluster, "cluster", "health", "--disk-warning", "100", code=2).out
    assert f"CRITICAL: {TOPIC}-0 is damaged on broker 0 at offsets {first} to {last}" in health
    assert f"{TOPIC}-0, offset {first}: " in odradek(cluster, "consume", TOPIC, "-e", code=1).err
    other, _ = flip(cluster, 2, 11)
    found = odradek(cluster, "log", "scrub", "--topic", TOPIC, "--wait-ms", "60000", code=1)
    assert [int(line.split()[3]) for line in found.out.splitlines()[1:]] == [first, other]


@linux_only("posix_fadvise")
@pytest.mark.parametrize("after", ["a restart", "an eviction"])
def test_a_consumer_that_checks_no_checksums_gets_no_damaged_record(cluster, after):
    broker = cluster.brokers[0]
    intact = consumed(cluster, 0)
    assert len(intact) == 80
    if after == "a restart":
        broker.stop()
    damaged = flip(cluster, 1, 5)[0], flip(cluster, 2, 70)[0]  # a base offset, which no client can check, and a record
    if after == "a restart":
        broker.start()
        cluster.wait_ready()
    else:
        for path in broker.replica(TOPIC, 0).glob("*.log"):
            evict(path)
    for count, first in enumerate(damaged, 1):
        assert consumed(cluster, first - 1).items() <= {(first - 1, intact[first - 1])}
        eventually(lambda count=count: metric(cluster, "damagedranges") == count)
        assert consumed(cluster, first - 1) == {first - 1: intact[first - 1]}


def consumed(cluster, offset):
    """What librdkafka gets with its defaults, up to the end or the first error."""
    settings = {"bootstrap.servers": cluster.brokers[0].address, "group.id": "unused", "enable.partition.eof": True}
    with closing(Consumer(settings | {"enable.auto.commit": False, "fetch.wait.max.ms": 10} | QUIET)) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, offset)])
        messages = takewhile(lambda message: not message.error(), iter(lambda: consumer.poll(30), None))
        return {message.offset(): message.value() for message in messages}
