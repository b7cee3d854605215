"""Apache Kafka and the previous release open a log directory in which a log is held for being too short."""

import os

import pytest

from odradek.network.protocol.errors import ErrorCode
from tests.support import wire
from tests.support.cluster import ROOT, SYNCS
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.releases import CLOSING_RELEASE, run_from, source_of

pytestmark = pytest.mark.without_kafka4


@pytest.mark.parametrize("other", [CLOSING_RELEASE, "kafka"])
def test_every_record_that_is_left_is_served(make_cluster, tmp_path, other):
    cluster = make_cluster(["odradek"], settings=SYNCS | {"zookeeper.session.timeout.ms": "4000"})
    (broker,) = cluster.brokers

    def write(topic, value):
        return eventually(lambda: not (it := wire.produce(broker, topic, wire.batch([value]))).error_code and it)

    def values(topic):
        found = eventually(lambda: not (it := wire.fetch(broker, topic, 0)).error_code and it, broker.log_tail)
        return [each.value for each in wire.records_of(found)]

    def health():
        return " ".join(run("cluster", "health", "-b", broker.address).out.split())

    segment = broker.data / "short-0" / f"{0:020d}.log"
    for topic in ("short", "whole"):
        write(cluster.create_topic(topic), b"first")
    size = segment.stat().st_size
    for topic in ("short", "whole"):
        write(topic, b"second")
    broker.kill()
    cluster.start()
    write("whole", b"third")
    assert broker.stop() == 0
    os.truncate(segment, size)
    cluster.start()
    eventually(lambda: "the last records of 1 partition: short-0" in health(), health)
    assert wire.fetch(broker, "short", 0).error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
    write("whole", b"fourth")
    assert broker.stop() == 0

    if other == "kafka":
        broker.kind = "kafka"
    else:
        run_from(broker, source_of(other, tmp_path / "source"))
    cluster.start()
    whole = [b"first", b"second", b"third", b"fourth"]
    assert (values("whole"), values("short")) == (whole, [b"first"])
    assert [write(topic, b"other").base_offset for topic in ("whole", "short")] == [4, 1]
    broker.stop()

    broker.kind = "odradek"
    run_from(broker, ROOT)
    cluster.start()
    assert (values("whole"), values("short")) == ([*whole, b"other"], [b"first", b"other"])
