"""A healthy cluster logs no warning, whatever its operator does while clients use it."""

import re
import threading
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, Producer

from tests.cluster.eos_worker import persist
from tests.support import commands
from tests.support.cluster import running_cluster
from tests.support.polling import eventually

SETTINGS = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "auto.leader.rebalance.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "controlled.shutdown.retry.backoff.ms": "5000",
}
PARTITIONS = 6


@contextmanager
def in_use(cluster):
    """A plain and a transactional producer write, and a group reads. Yields a wait for their next records."""
    settings, stopping, read = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}, threading.Event(), []

    def work():
        plain, atomic = Producer(settings), Producer(settings | {"transactional.id": "writer"})
        persist(lambda: atomic.init_transactions(30))
        member = {"group.id": "readers", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200}
        newer = {"group.id": "newer", "group.protocol": "consumer"}
        with closing(Consumer(settings | member)) as consumer, closing(Consumer(settings | member | newer)) as other:
            consumer.subscribe(["orders"])
            other.subscribe(["orders"])
            while not stopping.wait(0.05):
                atomic.begin_transaction()
                for partition in range(PARTITIONS):
                    plain.produce("orders", b"plain", partition=partition)
                    atomic.produce("orders", b"atomic", partition=partition)
                persist(lambda: atomic.commit_transaction(30))
                read.extend(consumer.consume(100, 0))
                other.consume(100, 0)
        plain.flush(30)

    def advance():
        wanted = len(read) + 4 * PARTITIONS
        eventually(lambda: len(read) >= wanted, "further records")

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    advance()
    try:
        yield advance
    finally:
        stopping.set()
        thread.join(60)


def test_routine_operations_log_no_warning(zookeeper, tmp_path):
    found, seen = [], dict.fromkeys(range(3), 0)

    def note(step):
        for broker in cluster.brokers:
            text = broker.log_file.read_text()
            lines = text[seen[broker.broker_id] :].splitlines()
            found.extend(f"{step}: {each}" for each in lines if re.search(r"\b(WARN(ING)?|ERROR|CRITICAL)\b", each))
            seen[broker.broker_id] = len(text)

    def odradek(line):
        done = commands.run(*line.split(), "-b", cluster.bootstrap)
        assert done.code == 0, done

    def wait_healthy():
        odradek("cluster health --brokers 3 --wait-ms 120000 --disk-warning 101 --disk-critical 101")

    with running_cluster(["odradek"] * 3, tmp_path, f"{zookeeper}/quiet", SETTINGS) as cluster:
        odradek(f"topics create orders --partitions {PARTITIONS}")
        with in_use(cluster) as advance:
            note("start")
            for _ in range(3):
                odradek("topics create brief --partitions 20")
                odradek("topics delete brief")
            cluster.add_partitions("orders", PARTITIONS + 3)
            note("topics")
            for replicas in ([1, 2], [2, 0, 1], [0, 1], [1, 2, 0]):
                for partition in range(2):
                    cluster.reassign("orders", partition, replicas)
                odradek("elect-leaders --all")
                advance()
            note("reassignments")
            for broker in cluster.brokers:
                assert broker.stop() == 0
                advance()
                note(f"stop of {broker.broker_id}")
                broker.start()
                wait_healthy()
                note(f"start of {broker.broker_id}")
            odradek("elect-leaders --all")
            advance()
            note("elections")
        for broker in cluster.brokers:
            assert broker.stop() == 0
        note("stops in turn")
        for broker in cluster.brokers:  # the first has to wait for the last leader
            broker.start()
            broker.wait_listening()
        wait_healthy()
        note("start of all")
        cluster.stop()
        note("stop of all")
    assert not found, "\n".join(found)
