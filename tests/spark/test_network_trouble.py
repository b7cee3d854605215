"""Streams beside those of Spark's connector, on a network that refuses, resets, delays and drops connections."""

import contextlib
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.dev.ports import free_ports
from odradek.timer.polling import wait_until
from tests.spark import connector
from tests.spark.test_effectively_once import ONCE
from tests.spark.topics import make_topic, reader
from tests.spark.unactivated import run_unactivated
from tests.support import wire
from tests.support.cluster import CLOCK, HOST, Cluster
from tests.support.troubled_network import TroubledNetwork

# An outage is longer than a request and than one attempt at a lookup, but the connector bears it.
OUTAGE_S = 10
TIMES = {
    "source": {"kafka.request.timeout.ms": 3_000, "kafka.default.api.timeout.ms": 8_000},
    "sink": {"kafka.request.timeout.ms": 3_000, "kafka.delivery.timeout.ms": 40_000},
}
SERVERS = "kafka.bootstrap.servers"
FAILING_QUERIES = """
from pyspark.sql import SparkSession

spark = SparkSession.builder.master("local[1]").getOrCreate()
spark.sparkContext.setLogLevel("OFF")
read = spark.read.format("odradek").load(**options, subscribe=topic)
stream = spark.readStream.format("odradek").load(**options, subscribe=topic).writeStream.format("noop")
write = spark.sql("SELECT 'a' AS value").write.format("odradek").options(**options, topic=topic).mode("append")
for query in (read.collect, lambda: stream.start().awaitTermination(), write.save):
    try:
        query()
    except Exception as error:
        print("The error has advice:", "advertised.listeners" in str(error), flush=True)
"""


class Scene:
    """The only broker has a listener behind the network, and a direct one."""

    def __init__(self, spark, folder, zookeeper, stack):
        self.spark, self.folder, self.stack = spark, folder, stack
        self.cluster = Cluster(["odradek"], folder, f"{zookeeper}/{wire.fresh_name()}")
        (self.broker,), (port,) = self.cluster.brokers, free_ports(1)
        self.behind_network = f"{HOST}:{port}"
        self.network = stack.enter_context(contextlib.closing(TroubledNetwork(self.behind_network)))
        self.broker.settings |= {
            "listeners": f"PLAINTEXT://{self.broker.address},FAR://{HOST}:{port}",
            "advertised.listeners": f"PLAINTEXT://{self.broker.address},FAR://{self.network.address}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT",
        }
        stack.callback(self.cluster.kill)
        self.cluster.start()
        self.topic, self.sent = make_topic(self.cluster, 1), []
        self.send()

    def send(self):
        self.sent.append(b"%d" % len(self.sent))
        assert not wire.produce(self.broker, self.topic, wire.batch(self.sent[-1:])).error_code

    def copy(self, format_, side, options):
        """Start a query that is named after its target topic, with one side behind the network."""
        given = {each: {SERVERS: self.cluster.bootstrap} for each in TIMES}
        given[side], target = {SERVERS: self.network.address, **options}, make_topic(self.cluster, 1)
        source = self.spark.readStream.format(format_).options(**given["source"])
        frame = source.load(subscribe=self.topic, startingOffsets="earliest").select("value")
        writer = frame.writeStream.format(format_).options(**given["sink"]).trigger(processingTime="0.5 seconds")
        query = writer.start(queryName=target, topic=target, checkpointLocation=str(self.folder / target))
        self.stack.callback(query.stop)
        self.catch_up(query)
        return query

    def catch_up(self, query):
        def is_done():
            return not query.isActive or sum(each.numInputRows for each in query.recentProgress) >= len(self.sent)

        assert wait_until(is_done, CLOCK, 180_000, 500)
        assert query.exception() is None, str(query.exception())

    def copied(self, query):
        rows = reader(self.spark, self.cluster, query.name, **{"kafka.isolation.level": "read_committed"}).collect()
        return [bytes(each.value) for each in rows]


@pytest.fixture
def scene(spark, tmp_path, zookeeper):
    with contextlib.ExitStack() as stack:
        yield Scene(spark, tmp_path, zookeeper, stack)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("side", "more"), [("source", {}), ("sink", {}), ("sink", ONCE)], ids=["source", "sink", "once"]
)
def test_a_stream_survives_what_the_connectors_does(scene, side, more):
    connector.require()
    queries = scene.copy("kafka", side, TIMES[side]), scene.copy("odradek", side, TIMES[side] | more)
    network = scene.network
    for trouble in (network.refusing(), network.resetting(), network.delaying(1.5), network.dropping()):
        with trouble:
            scene.send()
            time.sleep(OUTAGE_S)
        for query in queries:
            scene.catch_up(query)
    assert list(map(scene.copied, queries)) == [scene.sent] * 2


def test_the_only_broker_may_be_away_for_45_seconds_by_default(scene):
    queries = [scene.copy("odradek", side, {}) for side in TIMES]
    with scene.network.refusing():
        scene.send()
        time.sleep(45)
    for query in queries:
        scene.catch_up(query)
        assert scene.copied(query) == scene.sent


def test_queries_stop_during_an_outage_and_new_ones_do_not_wait(scene):
    hour = dict.fromkeys(["kafka.default.api.timeout.ms", "kafka.delivery.timeout.ms"], 3_600_000)
    options = hour | {"kafka.request.timeout.ms": 3_000} | ONCE
    queries = [scene.copy("odradek", side, options) for side in TIMES]
    with ThreadPoolExecutor() as pool, scene.network.dropping():
        scene.send()
        time.sleep(OUTAGE_S)
        for query in queries:
            assert query.isActive
            pool.submit(query.stop).result(60)
        for side in TIMES:
            with pytest.raises(AssertionError, match="no response to MetadataRequest"):
                scene.copy("odradek", side, options)


@pytest.mark.timeout(600)
def test_the_user_sees_an_advertised_address_that_cannot_be_reached(tmp_path, zookeeper):
    with contextlib.ExitStack() as stack:
        scene = Scene(None, tmp_path, zookeeper, stack)
        options = {SERVERS: scene.behind_network, "kafka.delivery.timeout.ms": 9_000}
        options |= dict.fromkeys(["kafka.request.timeout.ms", "kafka.default.api.timeout.ms"], 3_000)
        with scene.network.refusing():
            program = f"options, topic = {options, scene.topic}{FAILING_QUERIES}"
            shown = run_unactivated(program, tmp_path, PYSPARK_PYTHON=sys.executable)
    warning = rf"still waiting for {scene.network.address} after \d+ s: .*advertised\.listeners"
    assert [bool(re.search(warning, each)) for each in shown.split("The error has advice: True")[:-1]] == [True] * 3, (
        shown
    )
