"""The workloads of `make bench` with clients of their own run, a little of each, and give a figure in every unit."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator

import pytest

from benchmarks.components import group_load
from benchmarks.footprint import connections
from benchmarks.latency.ordinary.command import main as ordinary
from benchmarks.method import raw_topic
from benchmarks.method.closed_loop import write
from benchmarks.method.raw_clients import CLASSIC, MODERN, Versions
from benchmarks.method.raw_comparison import Workload
from benchmarks.method.rounds import Workloads
from benchmarks.method.targets import OdradekTarget
from benchmarks.throughput import batches, client_load, small_requests
from odradek.dev.children.child import free_ports
from odradek.dev.polling import wait_until
from tests.support.cluster import CLOCK
from tests.support.zookeeper_servers import zookeeper_server


@pytest.fixture(scope="module")
def target(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OdradekTarget]:
    """One broker, as the benchmarks start it."""
    directory = tmp_path_factory.mktemp("bench")
    server = zookeeper_server("embedded", directory / "zookeeper", free_ports(1)[0])
    try:
        server.wait_until_ready(CLOCK)
        broker = OdradekTarget(directory, server.connect, group_load.DELAY)
        try:
            broker.start()
            yield broker
        finally:
            broker.stop()
    finally:
        server.stop()


def of_clients(target: OdradekTarget) -> Callable[[int], Workloads]:
    loads = (client_load.Load(codec="lz4"), client_load.Load(size=100, acks="all", partitions=3))
    return client_load.workloads(target, client_load.Scale(1, 1_000_000, 0.1, loads))


def of_connections(target: OdradekTarget) -> Callable[[int], Workloads]:
    return connections.workloads(target, 30)


def of_groups(target: OdradekTarget) -> Callable[[int], Workloads]:
    group_load.prepare(target)
    return group_load.workloads(target)


@pytest.mark.parametrize(("make", "count"), [(of_clients, 6), (of_connections, 1), (of_groups, 1)])
def test_every_workload_gives_figures(
    target: OdradekTarget, make: Callable[[OdradekTarget], Callable[[int], Workloads]], count: int
) -> None:
    workloads = make(target)(0)
    assert len(workloads) == count
    for name, work in workloads.items():
        found = work()
        assert found, name
        assert all(value >= 0 for unit, value in found.items() if unit != "KB each"), (name, found)
        assert all(found[unit] > 0 for unit in ("MB/s", "per s", "s", "ms, p50") if unit in found), (name, found)


@pytest.fixture
def brokers(target: OdradekTarget) -> raw_topic.Brokers:
    """Without log directories, so that nothing waits for deleted files."""
    return raw_topic.Brokers(target.address, [target.pid], [])


@pytest.mark.parametrize(
    "workload",
    [each for each in (*small_requests.WORKLOADS, *batches.WORKLOADS) if each.brokers == 1 and each.family != "TLS"],
    ids=lambda each: each.name,
)
def test_raw_workloads_run_window_after_window(brokers: raw_topic.Brokers, workload: Workload) -> None:
    with workload.prepare(brokers) as window:
        for _ in range(2):
            assert next(iter(window(0.01).values())) > 0


@pytest.mark.parametrize("versions", [CLASSIC, MODERN])
def test_raw_clients_raise_the_errors_of_responses(brokers: raw_topic.Brokers, versions: Versions) -> None:
    with raw_topic.raw_topic(brokers) as topic:
        with pytest.raises(RuntimeError, match="error_code=21"):
            write([topic.producer(versions.produce, 0, small_requests.BATCH, acks=2)], 0)
        fetcher = topic.fetcher(versions.fetch, 0, small_requests.BATCH)
        fetcher.offset = 5
        fetcher.send()
        with pytest.raises(RuntimeError, match=r"error codes \[0, 1\]"):
            fetcher.receive()


def test_an_acknowledged_record_that_is_missing_fails_the_window(
    brokers: raw_topic.Brokers, monkeypatch: pytest.MonkeyPatch
) -> None:
    with raw_topic.raw_topic(brokers) as topic:
        producer = topic.producer(MODERN.produce, 0, small_requests.BATCH, acks=1)
        write([producer], 0)
        producer.acknowledged += 1
        monkeypatch.setattr(raw_topic, "WAIT_S", 0)
        with pytest.raises(RuntimeError, match=r"end offsets are \{0: 1\}, acknowledged were \{0: 2\}"):
            topic.verify()


def test_files_are_found_that_the_system_is_to_forget(target: OdradekTarget) -> None:
    target.create_topic("forgotten", 2)
    try:
        files = target.directory.glob
        assert wait_until(lambda: len(list(files("data/forgotten-*/*.log"))) == 2, CLOCK, 30_000)
        client_load.forget_files(target.directory, "forgotten")
    finally:
        target.delete_topic("forgotten")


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
