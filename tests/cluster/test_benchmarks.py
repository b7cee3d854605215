"""The benchmarks' clients give figures on a real broker, and fail on a wrong result."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from types import SimpleNamespace

import pytest

from benchmarks.latency.end_to_end import BATCH, LATENCY
from benchmarks.latency.ordinary.command import main as ordinary
from benchmarks.method import raw_topic
from benchmarks.method.closed_loop import write
from benchmarks.method.raw_clients import CLASSIC, MODERN, Versions
from benchmarks.method.targets import OdradekTarget
from benchmarks.throughput.producers.loads import CLIENTS, LOADS, Client
from odradek.dev.ports import free_ports
from tests.reference import kafka
from tests.support.cluster import CLOCK
from tests.support.zookeeper_servers import zookeeper_server


@pytest.fixture(scope="module")
def target(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OdradekTarget]:
    """One broker, as the benchmarks start it."""
    directory = tmp_path_factory.mktemp("bench")
    server = zookeeper_server("embedded", directory / "zookeeper", free_ports(1)[0])
    try:
        server.wait_until_ready(CLOCK)
        broker = OdradekTarget(directory, server.connect)
        try:
            broker.start()
            yield broker
        finally:
            broker.stop()
    finally:
        server.stop()


@pytest.fixture
def brokers(target: OdradekTarget) -> raw_topic.Brokers:
    """Without log directories, so that nothing waits for deleted files."""
    return raw_topic.Brokers(target.address, [target.pid], [])


def test_the_latency_is_measured_window_after_window(brokers: raw_topic.Brokers) -> None:
    with LATENCY.prepare(brokers) as window:
        for _ in range(2):
            assert next(iter(window(0.01).values())) > 0


@pytest.mark.parametrize("name", CLIENTS)
def test_a_default_producer_counts_the_records_that_the_topic_has(brokers, name, monkeypatch):
    if name == "java":
        kafka.require()
    monkeypatch.setattr("benchmarks.throughput.producers.loads.os.sync", lambda: None)
    target = SimpleNamespace(name="odradek", brokers=brokers)
    with closing(Client(name)) as client, client.sending(LOADS[1], target) as sending:
        assert sending.window(0.01).amount > 0
        write([sending.topic.producer(MODERN.produce, 0, BATCH, acks=-1)], 0)
        monkeypatch.setattr("benchmarks.throughput.producers.loads.WAIT_S", 0)
        with pytest.raises(RuntimeError, match="acknowledged were"):
            sending.window(0.01)


@pytest.mark.parametrize("versions", [CLASSIC, MODERN])
def test_raw_clients_raise_the_errors_of_responses(brokers: raw_topic.Brokers, versions: Versions) -> None:
    with raw_topic.raw_topic(brokers) as topic:
        with pytest.raises(RuntimeError, match="error_code=21"):
            write([topic.producer(versions.produce, 0, BATCH, acks=2)], 0)
        fetcher = topic.fetcher(versions.fetch, 0, BATCH)
        fetcher.offset = 5
        fetcher.send()
        with pytest.raises(RuntimeError, match=r"error codes \[0, 1\]"):
            fetcher.receive()


def test_an_acknowledged_record_that_is_missing_fails_the_window(
    brokers: raw_topic.Brokers, monkeypatch: pytest.MonkeyPatch
) -> None:
    with raw_topic.raw_topic(brokers) as topic:
        producer = topic.producer(MODERN.produce, 0, BATCH, acks=1)
        write([producer], 0)
        producer.acknowledged += 1
        monkeypatch.setattr(raw_topic, "WAIT_S", 0)
        with pytest.raises(RuntimeError, match=r"end offsets are \{0: 1\}, acknowledged were \{0: 2\}"):
            topic.verify()


@pytest.mark.parametrize(
    ("arguments", "rows", "figure"),
    [
        (["--parts", "loads,tls,distance", "--only", "flush"], 6, "delivered %"),
        (["--parts", "partitions", "--only", "12"], 1, "delivered %"),
        (["--parts", "curve", "--only", ": 2,000", "--sustain", "3"], 1, "records a request"),
        (["--parts", "commits"], 2, "a second"),
        (["--parts", "transactions", "--only", "8 workers", "--warm-up", "1"], 2, "brokers' CPU ms each"),
        (["--parts", "duplicates", "--only", "rolling"], 1, "acknowledged"),
    ],
)
def test_ordinary_loads_give_figures(tmp_path, arguments, rows, figure):
    file = tmp_path / "rows.json"
    ordinary(["--sides", "odradek", "--seconds", "1", "--attempts", "1", "--save", str(file), *arguments])
    found = [row["odradek"][figure] for part in json.loads(file.read_text()).values() for row in part.values()]
    assert len(found) == rows
    assert min(found) > 0
