"""Chaos exposes the bugs of the applications, and fails none of their correct versions; and what pytest says of it."""

import asyncio
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from aiokafka import AIOKafkaConsumer
from confluent_kafka import Consumer, Producer
from kafka import KafkaConsumer

from odradek import Cluster
from odradek.dev.faults.chaos import Run
from odradek.dev.faults.kinds import BY_EVENT, DELIVERIES
from tests.cluster.chaos_applications import CASES, PATIENCE_S, RELAYS, run_until, stop_aiokafka, stored
from tests.cluster.test_pytest_plugin import run_pytest
from tests.support.wire import fresh_name


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1, {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}) as made:
        yield made


def failures(cluster, seed, *, has_bug):
    found = failures_of(CASES, ["default"], cluster, seed, has_bug)
    return found | failures_of(RELAYS, ["default", "failed-delivery"], cluster, seed, has_bug)


def failures_of(cases, chosen, cluster, seed, has_bug):
    """Runs the applications side by side, since they mostly wait. Chaos counts for each topic and group apart."""
    names = {case: fresh_name() for case in cases}
    for name in names.values():
        cluster.create_topic(name)
    if seed is not None:
        cluster._ask("begin_chaos", seed=str(seed), test="test_applications", choice={"chosen": chosen})
    with ThreadPoolExecutor(len(cases)) as pool:
        runs = {case: pool.submit(each, cluster, names[case], case[1], has_bug) for case, each in cases.items()}
    if seed is not None:
        cluster._ask("end_chaos")
    return {case: each.exception() for case, each in runs.items() if each.exception()}


def test_the_bugs_hide_without_chaos(cluster):
    assert failures(cluster, None, has_bug=True) == {}


def test_five_seeds_expose_every_bug(cluster):
    found = [failures(cluster, seed, has_bug=True) for seed in range(1, 6)]
    counts = {case: sum(case in each for each in found) for case in CASES | RELAYS}
    print(counts)
    assert all(counts.values()), counts
    assert [error for each in found for error in each.values() if type(error) is TimeoutError] == []


@pytest.mark.parametrize("seed", range(1, 51))
def test_a_seed_fails_no_correct_version(cluster, seed):
    assert failures(cluster, seed, has_bug=False) == {}


EVERY_WAY = """
import pytest
from confluent_kafka import Producer
from odradek import Cluster
from odradek.testing import KafkaContainer

def send(servers, topic):
    errors = []
    producer = Producer({"bootstrap.servers": servers, "retries": 0})
    for _ in range(3):
        producer.produce(topic, "an order", on_delivery=lambda error, _: errors.append(error))
        producer.flush(30)
    assert errors == [None] * 3

@pytest.fixture(scope="module")
def container():
    with KafkaContainer() as made:
        yield made

def test_container(container):
    send(container.get_bootstrap_server(), "a")

def test_own():
    with Cluster() as cluster:
        send(cluster.bootstrap_servers, "b")

def test_fixture(kafka):
    send(kafka.bootstrap_servers, "c")
"""


@pytest.mark.parametrize("arguments", [(), ("-n", "1")])
def test_it_reaches_every_cluster_and_explains_each_failure(tmp_path, arguments):
    shown = run_pytest(tmp_path, EVERY_WAY, "--kafka-chaos=1", *arguments, passes=False)
    assert "3 failed" in shown
    for name, topic in (("container", "a"), ("own", "b"), ("fixture", "c")):
        assert f"To repeat it: pytest --kafka-chaos=1 test_it.py::test_{name}\n" in shown
        assert f"- A write to topic {topic} " in shown
    assert "Tests with a cluster: 3 of 3.\nFired: " in shown
    assert "No test gave a chance to faults of: fetches, joins, rebalances, commits," in shown


def test_a_run_without_a_cluster_fails_and_one_without_a_fault_warns(tmp_path):
    assert "chaos reached no cluster" in run_pytest(tmp_path, "def test_it(): pass", "--kafka-chaos=1", passes=False)
    source = "def test_it(kafka): kafka.produce('t', 'a')"
    assert "WARNING: no fault fired" in run_pytest(tmp_path, source, "--kafka-chaos=1")


def read_with_confluent_kafka(servers, topic):
    settings = {"bootstrap.servers": servers, "group.id": topic, "auto.offset.reset": "earliest", "log_level": 0}
    with contextlib.closing(Consumer(settings | {"partition.assignment.strategy": "cooperative-sticky"})) as consumer:
        consumer.subscribe([topic])
        while True:
            yield [each.value() for each in consumer.consume(100, 0.2) if not each.error()]


def read_with_kafka_python(servers, topic):
    consumer = KafkaConsumer(topic, bootstrap_servers=servers, group_id=topic, auto_offset_reset="earliest")
    with contextlib.closing(consumer):
        while True:
            yield [each.value for records in consumer.poll(200).values() for each in records]


def read_with_aiokafka(servers, topic):
    async def start():
        made = AIOKafkaConsumer(topic, bootstrap_servers=servers, group_id=topic, auto_offset_reset="earliest")
        await made.start()
        return made

    with asyncio.Runner() as runner:
        consumer = runner.run(start())
        try:
            while True:
                yield [
                    each.value for records in runner.run(consumer.getmany(timeout_ms=200)).values() for each in records
                ]
        finally:
            runner.run(stop_aiokafka(consumer))


@pytest.fixture(scope="module")
def two_brokers():
    """Without the delay, kafka-python joins twice, and loses its assignment if a poll ends during the second join."""
    with Cluster(2, {"offsets.topic.num.partitions": 2, "group.initial.rebalance.delay.ms": 1_000}) as made:
        yield made


@pytest.mark.parametrize("seed", range(1, 6))
def test_a_stream_reaches_other_clients_through_two_brokers(two_brokers, seed):
    sent = {b"%d" % number for number in range(600)}

    def stream(read, topic):
        settings = {"enable.idempotence": True, "batch.num.messages": 10, "compression.type": "gzip", "log_level": 0}
        producer, received = Producer(two_brokers.client_config | settings), set()
        for each in sent:
            producer.produce(topic, each, key=each)
        assert producer.flush(PATIENCE_S) == 0
        assert sorted(stored(two_brokers, topic)) == sorted(sent)
        with contextlib.closing(read(two_brokers.bootstrap_servers, topic)) as polls:
            run_until(
                lambda: received.update(next(polls)),
                lambda: received == sent,
                lambda: f"{read.__name__}, which got {len(received)} records",
            )

    readers = {fresh_name(): each for each in (read_with_confluent_kafka, read_with_kafka_python, read_with_aiokafka)}
    for topic in readers:
        two_brokers.create_topic(topic, 2)
    two_brokers._ask("begin_chaos", seed=str(seed), test="")
    with ThreadPoolExecutor(len(readers)) as pool:
        list(pool.map(stream, readers.values(), readers))
    names = [BY_EVENT[each["event"]].name for each in two_brokers._ask("end_chaos")["fired"]]
    if Run(str(seed), "").draw(DELIVERIES, "a topic"):
        assert names.count("rebalance") + names.count("handover") >= len(readers), names
