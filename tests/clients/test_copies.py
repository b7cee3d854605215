"""Every tested client reads the copies that `odradek migrate` and `odradek backup restore` make.

The copies have gaps for markers and aborted records, a gap above 2^31 and a far start. One is then compacted, one is
tiered, and two are repaired. Each ends with a gap, after which a producer has added a record. Two more have gap batches
side by side, as after switches there and back.
"""

import asyncio
import contextlib
import itertools
import shutil
import subprocess
from typing import NamedTuple

import aiokafka
import confluent_kafka
import kafka as kafka_python
import pytest

from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.cluster_target import ClusterTarget
from odradek.copying.copier.marks import Opening, open_copies
from odradek.copying.copier.rounds import Copier
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.stored_checks import gap_batch, is_gap
from odradek.network.protocol.origin_tags import Opened
from tests.cluster.test_repairs import flip
from tests.reference import kafka, kraft
from tests.support import kafka4, share_consumers, tiering, wire
from tests.support.batches import iter_batches
from tests.support.cluster import CLOCK, Cluster, running_cluster
from tests.support.commands import run
from tests.support.filling import ORIGIN_ID, copied, fetched_batches, fill, set_origin, start_request
from tests.support.paths import ROOT
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.prerequisites import require
from tests.support.replication import QUIET, log_content, wait_in_sync
from tests.support.transactions import transactional_producer

pytestmark = pytest.mark.timeout(900)

FAR, BEYOND = 5_000_000_000, 5_000_000_000 + 2**33
SMALL = {"segment.bytes": "2000"}
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", **SMALL}
TIERED = tiering.TIERED_TOPIC | SMALL
COPIES = {
    "orders": ("orders", {}),
    "compacted": ("orders", COMPACTED),
    "repaired": ("orders", SMALL),
    "wide": ("wide", {}),
    "wide-tiered": ("wide", TIERED),
    "wide-repaired": ("wide", SMALL),
}
"""The source and the configs of each copy."""


class Copies(NamedTuple):
    cluster: Cluster
    expected: dict[str, list[tuple[int, str]]]
    """The offsets and values in each topic."""

    def lasts(self):
        return {topic: records[-1][0] for topic, records in self.expected.items()}


def write_orders(cluster):
    """Every third transaction is aborted. Most of the others have a key that a later one replaces."""
    cluster.create_topic("orders")
    producer = transactional_producer(cluster.bootstrap, "orders")
    for number in range(45):
        producer.begin_transaction()
        for each in range(2):
            producer.produce("orders", b"%d" % number * 40, b"key %d" % (each if number % 5 else number + 2))
        assert producer.flush(TIMEOUT_S) == 0
        (producer.abort_transaction if number % 3 == 2 else producer.commit_transaction)(TIMEOUT_S)


def write_wide(cluster):
    set_origin(cluster, cluster.create_topic("wide"))
    end = 0
    for start in (FAR, BEYOND):
        batches = [copied(at, at + 2, size=0, codec=Codec.GZIP) for at in range(start, start + 200, 4)]
        assert not fill(cluster, "wide", end, *batches).error_code
        end = start + 199
    fill(cluster, "wide", end, gap_batch(end, end + 5))
    wire.call(cluster.brokers[0], start_request("wide", FAR), 2)


def write_switched(cluster, topic, configs):
    """Runs of one to five gap batches lie before, between and behind the records. Returns those."""
    set_origin(cluster, cluster.create_topic(topic, [[1, 0]], configs=configs))
    end, records = 0, []
    for run_length in [2, 3, 1, 5, 2] * 8:
        gaps = [gap_batch(at, at + 2, wire.now_ms()) for at in range(end, end + 2 * run_length, 2)]
        for batch in (*gaps, copied(end + 2 * run_length, size=0)):
            assert not fill(cluster, topic, end, batch).error_code
            end = next(iter_batches(batch)).next_offset
        records.append((end - 1, str(end - 1)))
    fill(cluster, topic, end, gap_batch(end, end + 1), gap_batch(end + 1, end + 2))
    assert len(up_to_the_end(cluster.bootstrap, topic)) == len(records)
    fill(cluster, topic, end + 2, copied(end + 2, size=0))
    return [*records, (end + 2, str(end + 2))]


def up_to_the_end(bootstrap, topic):
    """The committed records. A consumer must find the end also behind a last gap."""
    settings = {"bootstrap.servers": bootstrap, "group.id": "unused", "enable.partition.eof": True}
    with contextlib.closing(confluent_kafka.Consumer(settings | QUIET)) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
        return list(itertools.takewhile(lambda each: not each.error(), map(consumer.poll, itertools.repeat(20))))


def copy(cluster, name):
    """Returns the end at the opening."""
    source, configs = COPIES[name]
    with cluster.client() as client:
        create = lambda _: cluster.create_topic(name + "-copy", [[1, 0]], configs=configs)  # noqa: E731
        target = ClusterTarget(client, create, {source: name + "-copy"})
        copier = Copier(ClusterSource(client), target, CLOCK, [source])
        copier.catch_up(closing=True)
        assert not copier.failures
        ends = (copier.ends[source, 0],)
        assert not open_copies(client, {name + "-copy": Opening(Opened(copier.topics[source].topic_id, ends), ends)})
    return ends[0]


def damage_and_repair(cluster, topics):
    """The leader has a gap batch flipped in each of its closed segments, and gets them back from its follower."""
    leader = cluster.brokers[1]
    eventually(lambda: tiering.local_start(leader, topics[-1]) == FAR, "the deletion below the start")
    before = {topic: log_content(leader, topic, 0) for topic in topics}
    leader.stop()
    for topic in topics:
        for path in sorted(leader.replica(topic, 0).glob("*.log"))[:-1]:
            if gaps := [each.position for each in iter_batches(path.read_bytes()) if is_gap(each)]:
                flip(path, gaps[-1] + 30)
        assert log_content(leader, topic, 0) != before[topic]
    leader.start()
    cluster.wait_ready()
    run("log", "scrub", "-b", cluster.bootstrap)
    for topic in topics:
        eventually(lambda topic=topic: log_content(leader, topic, 0) == before[topic], f"the repair of {topic}")
        assert not list(leader.replica(topic, 0).glob("*.salvaged")), "nothing was given up"
    for name in COPIES:
        wait_in_sync(cluster, f"{name}-copy")
        cluster.elect(f"{name}-copy", 0)


@pytest.fixture(scope="module")
def copies(zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp("copies")
    settings = (
        kafka4.SETTINGS | tiering.folder_settings(directory / "store") | {"offsets.topic.replication.factor": "2"}
    )
    with running_cluster(["odradek"] * 2, directory, f"{zookeeper}/{wire.fresh_name('copies')}", settings) as cluster:
        cluster.brokers[1].stop()  # so that the sources are on the other
        write_orders(cluster)
        write_wide(cluster)
        cluster.brokers[1].start()
        cluster.wait_ready()
        originals = {name: up_to_the_end(cluster.bootstrap, name) for name in ("orders", "wide")}
        leader, expected = cluster.brokers[1], {}
        for name, (source, _) in COPIES.items():
            end, messages = copy(cluster, name), originals[source]
            if name == "orders":
                assert len(up_to_the_end(cluster.bootstrap, f"{name}-copy")) == len(messages) == 60
            elif name == "compacted":
                messages = sorted({each.key(): each for each in messages}.values(), key=lambda each: each.offset())
            assert wire.produce(leader, f"{name}-copy", copied(0, key=b"last", size=1850)).base_offset == end
            last = wire.records_of(wire.fetch(leader, f"{name}-copy", end))[0].value
            expected[f"{name}-copy"] = [(it.offset(), it.value().decode()) for it in messages] + [(end, last.decode())]
        for topic, configs in {"switched": {}, "switched-small": SMALL}.items():
            expected[topic] = write_switched(cluster, topic, configs)
        damage_and_repair(cluster, ["repaired-copy", "wide-repaired-copy"])
        tiering.wait_tiered(cluster.brokers, "wide-tiered-copy", BEYOND + 200)
        kept = len(expected["compacted-copy"])
        eventually(
            lambda: sum(it.record_count for it in fetched_batches(leader, "compacted-copy")) == kept, "cleaning", 30
        )
        yield Copies(cluster, expected)


def test_only_the_switched_topics_have_two_empty_batches_side_by_side(copies):
    for topic in copies.expected:
        counts = [each.record_count for each in iter_batches(log_content(copies.cluster.brokers[1], topic, 0))]
        assert ((0, 0) in itertools.pairwise(counts)) == topic.startswith("switched"), topic
        assert 0 in counts or topic == "wide-tiered-copy"


def with_confluent(bootstrap, isolation, topic):
    settings = {"bootstrap.servers": bootstrap, "group.id": "unused", "isolation.level": isolation, "check.crcs": True}
    consumer = confluent_kafka.Consumer(settings | QUIET)
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)])
    try:
        while message := consumer.poll(TIMEOUT_S):
            yield message.offset(), message.value()
    finally:
        consumer.close()


def with_kafka_python(bootstrap, isolation, topic):
    settings = {"isolation_level": isolation, "auto_offset_reset": "earliest", "consumer_timeout_ms": 1000 * TIMEOUT_S}
    consumer = kafka_python.KafkaConsumer(bootstrap_servers=bootstrap, **settings)
    consumer.assign([kafka_python.TopicPartition(topic, 0)])
    try:
        yield from ((each.offset, each.value) for each in consumer)
    finally:
        consumer.close()


def with_aiokafka(bootstrap, isolation, topic):
    async def start():
        settings = {"bootstrap_servers": bootstrap, "isolation_level": isolation, "auto_offset_reset": "earliest"}
        await (consumer := aiokafka.AIOKafkaConsumer(topic, **settings)).start()
        return consumer

    with asyncio.Runner() as runner:
        consumer = runner.run(start())
        try:
            while message := runner.run(asyncio.wait_for(consumer.getone(), TIMEOUT_S)):
                yield message.offset, message.value
        finally:
            runner.run(consumer.stop())


ISOLATIONS = pytest.mark.parametrize("isolation", ["read_committed", "read_uncommitted"])


@ISOLATIONS
@pytest.mark.parametrize("read", [with_confluent, with_kafka_python, with_aiokafka])
def test_a_python_client_reads_them(copies, read, isolation):
    for topic, expected in copies.expected.items():
        records = read(copies.cluster.bootstrap, isolation, topic)
        found = [(offset, value.decode()) for offset, value in itertools.islice(records, len(expected))]
        records.close()
        assert found == expected, topic


@pytest.fixture(scope="module")
def go_reader(tmp_path_factory):
    program = tmp_path_factory.mktemp("go") / "readers"
    build = [require("go", "golang"), "build", "-mod=readonly", "-buildvcs=false", "-o", program, "."]
    subprocess.run(build, cwd=ROOT / "tests" / "peers" / "readers_go", check=True)
    return program


@pytest.fixture(scope="module")
def node_reader(tmp_path_factory):
    directory = shutil.copytree(ROOT / "tests" / "peers" / "member_node", tmp_path_factory.mktemp("node") / "reader")
    subprocess.run([require("npm"), "ci", "--ignore-scripts", "--no-audit"], cwd=directory, check=True)
    return directory / "reader.js"


def printed(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=40, check=False)
    assert done.returncode == 0, done.stderr[-3000:]
    found = {}
    for topic, offset, value in (line.split(" ", 2) for line in done.stdout.splitlines()):
        found.setdefault(topic, []).append((int(offset), value))
    return found


@pytest.fixture(params=["kafka-go", "sarama", "franz-go", "kafkajs", "java"])
def reader_command(request):
    if request.param == "java":
        source = ROOT / "tests" / "clients" / "java" / "Reader.java"
        return kafka.java_command(kafka.require(kraft.VERSION), str(source), tool=True)
    if request.param == "kafkajs":
        return [require("node", "nodejs"), request.getfixturevalue("node_reader")]
    return [request.getfixturevalue("go_reader"), request.param]


@ISOLATIONS
def test_another_client_reads_them(copies, reader_command, isolation):
    lasts = [f"{topic}:{last}" for topic, last in copies.lasts().items()]
    assert printed(*reader_command, copies.cluster.bootstrap, isolation, *lasts) == copies.expected


def ending_with_gaps(cluster):
    """An open copy with the records 0 to 2, whose next record gets the offset 6."""
    set_origin(cluster, topic := cluster.create_topic(assignment=[[0]]))
    fill(cluster, topic, 0, copied(0, 1, 2, size=0), gap_batch(3, 4), gap_batch(4, 6))
    assert set_origin(cluster, topic, Opened(ORIGIN_ID, (6,))) is None
    return topic


def write_later(cluster, topic):
    wire.pause(2)
    assert wire.produce(cluster.brokers[0], topic, wire.batch([b"6"])).base_offset == 6


def test_another_client_waits_at_a_last_gap_and_delivers_nothing_for_it(copies, reader_command):
    topic = ending_with_gaps(copies.cluster)
    command = [*reader_command, copies.cluster.bootstrap, "read_committed", f"{topic}:6"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as reader:
        try:
            lines = [reader.stdout.readline() for _ in range(3)]
            write_later(copies.cluster, topic)
            lines.append(reader.stdout.readline())
        finally:
            reader.kill()
    assert [int(each.split()[1]) for each in lines] == [0, 1, 2, 6]


@ISOLATIONS
@pytest.mark.parametrize("read", [with_confluent, with_kafka_python, with_aiokafka])
def test_a_python_client_delivers_nothing_for_a_last_gap(copies, read, isolation):
    topic = ending_with_gaps(copies.cluster)
    with contextlib.closing(read(copies.cluster.bootstrap, isolation, topic)) as records:
        offsets = [offset for offset, _ in itertools.islice(records, 3)]
        write_later(copies.cluster, topic)
        assert [*offsets, next(records)[0]] == [0, 1, 2, 6]


def test_the_own_consumer_delivers_nothing_for_a_last_gap(copies):
    topic = ending_with_gaps(copies.cluster)
    for options, offsets in ((["--from-beginning"], "0 1 2 "), (["--last", "1"], "2 ")):
        assert run("consume", topic, *options, "-e", "-f", "%o ", "-b", copies.cluster.bootstrap).out == offsets


@ISOLATIONS
def test_kcat_reads_them(copies, isolation):
    command = [require("kcat"), "-b", copies.cluster.bootstrap, "-Ce", "-X", f"isolation.level={isolation}"]
    for topic, expected in copies.expected.items():
        assert printed(*command, "-f", r"%t %o %s\n", "-t", topic) == {topic: expected}


@ISOLATIONS
def test_a_share_group_reads_them(copies, isolation):
    cluster, group = copies.cluster, f"share-{isolation}"
    cluster.alter_configs(32, group, {"share.isolation.level": isolation, "share.auto.offset.reset": "earliest"})
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": group, "share.acknowledgement.mode": "explicit"}
    for topic, last in copies.lasts().items():
        consumer = share_consumers.ConfluentConsumer(topic, settings)
        try:
            accepted = share_consumers.accept_through(consumer, last)
        finally:
            consumer.close()
        assert [(each.offset, each.value) for each in accepted] == copies.expected[topic], topic
