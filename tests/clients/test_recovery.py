"""Producers with few retries and short timeouts must get over what they get over on Apache Kafka.

They run side by side, each with a topic of its own. A send may fail during an event, but not for ever after it.
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache, partial

import pytest

from odradek.timer.polling import wait_until
from tests.clients import impatient_producers
from tests.support.cluster import CLOCK, running_cluster
from tests.support.polling import eventually
from tests.support.wire import fresh_name

pytestmark = pytest.mark.long

BURST = ["a", "b", "c"]
RETRIES = {"Java": (0, 1, 2), "librdkafka": (0, 2), "kafka-python": (0, 3)}
RECOVERY_MS = 30_000
SETTINGS = {"auto.create.topics.enable": "false", "auto.leader.rebalance.enable": "false"}


class Writer:
    """One producer, which sends bursts from `start` on. `outcomes` has the errors of each burst."""

    def __init__(self, name, client):
        self.name, self.topic, self.partition = name, fresh_name(), 0
        self.outcomes = []
        self.is_open, self._wakes = threading.Event(), threading.Event()
        self._client, self._is_over = client, False

    def run(self, bootstrap):
        with self._client(bootstrap) as send:
            self.is_open.set()
            self._wakes.wait()
            while not self._is_over:
                self.outcomes.append(send(self.topic, self.partition, BURST))
                time.sleep(0.2)

    def start(self):
        self._wakes.set()

    def stop(self):
        self._is_over = True
        self._wakes.set()


def write(writers):
    """Until each has sent a whole burst from now on, whatever has become of it."""
    wanted = {writer: len(writer.outcomes) + 2 for writer in writers}
    for writer in writers:
        writer.start()
    eventually(lambda: all(len(writer.outcomes) >= count for writer, count in wanted.items()), "a burst of each")


def stuck(writers):
    """The last errors of those that do not get two successive bursts acknowledged from now on."""
    since = {writer: len(writer.outcomes) + 1 for writer in writers}
    for writer in writers:
        writer.start()

    def left():
        return {each.name: each.outcomes[-1:] for each in writers if each.outcomes[since[each] :][-2:] != [[], []]}

    wait_until(lambda: not left(), CLOCK, RECOVERY_MS)
    return left()


def warm_up(writers):
    assert stuck(writers) == {}


def create(cluster, writers):
    each_topic(writers, lambda topic: cluster.create_topic(topic, [[1, 0]], min_isr=2))


def each_topic(writers, change):
    with ThreadPoolExecutor(len(writers)) as pool:
        list(pool.map(change, (writer.topic for writer in writers)))


def restart(cluster, writers):
    """Broker 0 takes over and rejects all batches, since it is alone in the ISR."""
    cluster.brokers[1].stop()
    write(writers)
    assert all(writer.outcomes[-1] for writer in writers)
    cluster.brokers[1].start()
    cluster.wait_ready()
    each_topic(writers, lambda topic: cluster.elect(topic, 0))


def restart_after_writes(cluster, writers):
    warm_up(writers)
    restart(cluster, writers)


def leader_move(cluster, writers):
    def move(topic):
        cluster.reassign(topic, 0, [0, 1])
        cluster.elect(topic, 0)

    warm_up(writers)
    each_topic(writers, move)


def recreated_topic(cluster, writers):
    warm_up(writers)
    each_topic(writers, cluster.delete_topic)
    create(cluster, writers)


def added_partitions(cluster, writers):
    warm_up(writers)
    for writer in writers:
        writer.partition = 1
    each_topic(writers, lambda topic: cluster.add_partitions(topic, 2))


@pytest.fixture(scope="module")
def libraries(tmp_path_factory):
    with impatient_producers.running_jvm(tmp_path_factory.mktemp("java") / "producers.log") as jvm:
        yield {
            "Java": jvm.producer,
            "librdkafka": impatient_producers.librdkafka,
            "kafka-python": impatient_producers.kafkapython,
        }


@pytest.fixture(scope="module")
def clients(libraries):
    return {"aiokafka": impatient_producers.aio} | {
        f"{name}, {retries} retries, {in_flight} in flight": partial(client, retries=retries, in_flight=in_flight)
        for name, client in libraries.items()
        for retries in RETRIES[name]
        for in_flight in (1, 5)
    }


@pytest.fixture(scope="module")
def stuck_after(clients, zookeeper, tmp_path_factory):
    """A function that gives `stuck` for an event and a kind of cluster. Each pair runs once."""
    with ExitStack() as clusters:

        @cache
        def cluster_of(kind):
            directory = tmp_path_factory.mktemp(f"recovery-{kind}")
            started = running_cluster([kind] * 2, directory, f"{zookeeper}/{directory.name}", SETTINGS)
            return clusters.enter_context(started)

        yield cache(lambda event, kind: go_through(event, cluster_of(kind), clients))


def go_through(event, cluster, clients):
    writers = [Writer(*each) for each in clients.items()]
    create(cluster, writers)
    with ThreadPoolExecutor(len(writers)) as pool:
        runs = [pool.submit(writer.run, cluster.bootstrap) for writer in writers]
        try:
            eventually(lambda: all(writer.is_open.is_set() for writer in writers), "the start of the producers")
            event(cluster, writers)
            return stuck(writers)
        finally:
            for writer in writers:
                writer.stop()
            for run in runs:
                run.result()


@pytest.mark.parametrize("event", [restart, recreated_topic])
def test_a_producer_that_an_empty_partition_does_not_know_can_write_to_it(stuck_after, event):
    """Its sequence is above 0, and it gives each batch up within a second."""
    assert stuck_after(event, "odradek") == {}


@pytest.mark.parametrize("event", [restart, restart_after_writes, leader_move, recreated_topic, added_partitions])
def test_no_client_recovers_only_on_kafka(stuck_after, clients, event):
    on_kafka = stuck_after(event, "kafka")
    assert len(on_kafka) < len(clients) / 2, "too few recover on Kafka for a comparison"
    assert {name: errors for name, errors in stuck_after(event, "odradek").items() if name not in on_kafka} == {}


@pytest.mark.parametrize("library", RETRIES)
def test_no_first_send_to_a_new_or_recreated_topic_needs_a_retry(make_cluster, libraries, library, monkeypatch):
    """One broker announces the topic while its leader still creates the logs. No timeout is short here."""
    monkeypatch.setattr(impatient_producers, "REQUEST_TIMEOUT_MS", RECOVERY_MS // 2)
    monkeypatch.setattr(impatient_producers, "DELIVERY_TIMEOUT_MS", RECOVERY_MS)
    settings = {"auto.create.topics.enable": "true", "num.partitions": "6"}
    cluster, topics = make_cluster(["odradek"] * 3, settings=settings), [fresh_name() for _ in range(15)]
    for _ in ("new", "recreated"):
        with libraries[library](cluster.bootstrap, retries=0, in_flight=5) as send:
            assert [errors for topic in topics if (errors := send(topic, 0, BURST))] == []
        for topic in topics:
            cluster.delete_topic(topic)
