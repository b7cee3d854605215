"""By default our readers leave out aborted transactions, stop at an open one, and say so."""

import copy
import json

import pytest

from odradek import Cluster
from odradek.container.kafka_tools import run as run_tool
from tests.support import commands, wire
from tests.support.transactions import transactional_producer, wait_none_open

COMMITTED, EVERYTHING = ["committed"], ["committed", "aborted", "open", "plain"]
OPEN_AT, END = 4, 6
PLAIN_MS = wire.now_ms() + 3_000_000  # later than the markers


def write_transactions(cluster, topic):
    """Returns the producer whose transaction is still open."""
    producer = transactional_producer(cluster.bootstrap, wire.fresh_name("id"))
    for value, end in [("committed", producer.commit_transaction), ("aborted", producer.abort_transaction)]:
        producer.begin_transaction()
        producer.produce(topic, value, timestamp=1_000)
        assert producer.flush(60) == 0
        end(60)
        wait_none_open(cluster, topic, [0])
    producer.begin_transaction()
    producer.produce(topic, "open", timestamp=1_000)
    assert producer.flush(60) == 0
    assert wire.produce(cluster.brokers[0], topic, wire.batch([b"plain"], timestamps=[PLAIN_MS])).error_code == 0
    return producer


@pytest.fixture(scope="module")
def held(cluster):
    topic = cluster.create_topic(configs={"retention.ms": "-1"})
    producer = write_transactions(cluster, topic)
    yield topic
    producer.abort_transaction(60)


def notice(topic):
    return f"the read stops at an open transaction in {topic}-0 at offset {OPEN_AT};"


@pytest.mark.parametrize(
    ("arguments", "values", "is_held"),
    [
        (["-e"], COMMITTED, True),
        (["--from-beginning", "--timeout-ms", "300"], COMMITTED, True),
        (["-e", "--last", "1"], COMMITTED, True),
        (["-e", "-p", "0", "--offset", "5"], [], True),
        (["--until", str(PLAIN_MS)], COMMITTED, True),
        (["-e", "--max", "1"], COMMITTED, False),
        (["-e", "--read-uncommitted"], EVERYTHING, False),
        (["-e", "-X", "isolation.level=read_uncommitted"], EVERYTHING, False),
    ],
)
def test_consume(cluster, held, arguments, values, is_held):
    done = commands.run("consume", "-b", cluster.bootstrap, held, *arguments)
    assert (done.code, done.out.split(), done.err.count(notice(held))) == (0, values, int(is_held))


def shared(bootstrap, topic, count):
    """What `consume` does in a new share group. It waits for `count` records, and then until it is idle."""
    group = wire.fresh_name("workers")
    assert (
        commands.run("configs", "set", "-b", bootstrap, "--group", group, "share.auto.offset.reset=earliest").code == 0
    )
    arguments = "consume", topic, "-b", bootstrap, "-g", group, "--group-protocol", "share", "--timeout-ms"
    first, rest = commands.run(*arguments, "60000", "--max", str(count)), commands.run(*arguments, "1500")
    return (first.out + rest.out).split(), rest.err


@pytest.mark.parametrize("kafka4", ["odradek"], indirect=True)
def test_a_share_group(kafka4):
    topic = kafka4.create_topic(configs={"retention.ms": "-1"})
    producer = write_transactions(kafka4, topic)
    values, warnings = shared(kafka4.bootstrap, topic, 1)
    producer.abort_transaction(60)
    assert (values, warnings.count(notice(topic))) == (COMMITTED, 1)


def test_the_share_groups_of_a_test_cluster_keep_kafkas_default():
    with Cluster(1) as cluster:
        cluster.create_topic("jobs", 1)
        producer = transactional_producer(cluster.bootstrap_servers, "id")
        producer.begin_transaction()
        producer.produce("jobs", "open")
        assert producer.flush(60) == 0
        assert shared(cluster.bootstrap_servers, "jobs", 1) == (["open"], "")
        producer.abort_transaction(60)


def test_kafkas_console_consumer_keeps_its_default(cluster, held, capfd):
    line = f"--bootstrap-server {cluster.bootstrap} --topic {held} --from-beginning --max-messages 4 --timeout-ms 30000"
    assert run_tool("kafka-console-consumer", line.split()) == 0
    assert capfd.readouterr().out.split() == EVERYTHING


def read(reader):
    in_task = copy.copy(reader)  # Spark pickles it before it plans
    batches = (batch for task in reader.partitions() for batch in in_task.read(task))
    return [value.decode() for batch in batches for value in batch["value"].to_pylist()]


@pytest.mark.parametrize(
    ("options", "values", "is_held"),
    [
        ({}, COMMITTED, True),
        ({"endingOffsets": END}, COMMITTED, True),
        ({"endingOffsets": OPEN_AT}, COMMITTED, False),
        ({"startingOffsets": 5}, [], True),
        ({"startingTimestamp": str(PLAIN_MS)}, [], True),
        ({"kafka.isolation.level": "read_uncommitted"}, EVERYTHING, False),
    ],
)
def test_a_batch_read_of_spark(cluster, held, caplog, options, values, is_held):
    batch = pytest.importorskip("odradek.spark_jobs.connector.reading.batch")
    given = {name: json.dumps({held: {"0": each}}) if isinstance(each, int) else each for name, each in options.items()}
    assert (
        read(batch.OdradekReader({"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": held, **given})) == values
    )
    assert caplog.text.count(notice(held)) == int(is_held)


def test_a_reused_plan_warns_of_a_transaction_that_began_later(cluster, caplog):
    batch = pytest.importorskip("odradek.spark_jobs.connector.reading.batch")
    topic = cluster.create_topic(configs={"retention.ms": "-1"})
    reader = batch.OdradekReader({"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic})
    (task,) = reader.partitions()
    producer = write_transactions(cluster, topic)
    assert sum(each.num_rows for each in reader.read(task)) == len(COMMITTED)
    producer.abort_transaction(60)
    assert caplog.text.count(notice(topic)) == 1


def test_the_segments_format(cluster, held, caplog):
    segments = pytest.importorskip("odradek.spark_jobs.segments")
    (directory,) = cluster.brokers[0].directory.rglob(f"{held}-0")
    assert read(segments.SegmentsReader({"path": str(directory)})) == COMMITTED
    assert caplog.text.count(notice(held)) == 1
