"""Every kind of cell of the workload matrix runs on Odradek, and a wrong result fails it."""

import json
import sys

import pytest

from benchmarks.matrix import command, loads, measure
from benchmarks.matrix.cells import cell_named
from benchmarks.matrix.clusters import ODRADEK, USER, targets_of
from benchmarks.matrix.command import QUICK_PLAN
from benchmarks.matrix.loads import loaded
from benchmarks.matrix.loop import Loop
from benchmarks.matrix.records import batches
from benchmarks.matrix.writers import Producer
from benchmarks.method import raw_topic
from benchmarks.suite import parts
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages import alter_client_quotas as quotas
from tests.support.cluster import CLOCK


@pytest.fixture(scope="module")
def targets():
    """By the number of brokers."""
    with targets_of([ODRADEK], 1) as (one,), targets_of([ODRADEK], 3) as (three,):
        one.start()
        three.start()
        yield {1: one, 3: three}


@pytest.fixture(autouse=True)
def short_backlog(monkeypatch):
    monkeypatch.setattr(loads, "BACKLOG_BYTES", 50_000)


@pytest.mark.parametrize(
    "name",
    [
        "produce-gzip-3x10-c4",
        "produce-snappy-10x1-c2-idem-compact",
        "produce-lz4-3x3-c2-txn",
        "tail-zstd-3x3-c2-g2x2-idem",
        "catchup-lz4-3x80-c2",
        "commit-3-c4",
        "produce-none-3x3-c3-idem-tls-rf3",
        "tail-none-3x3-c3-g1x2-tls-rf3",
    ],
)
def test_a_cell_runs_window_after_window(targets, name):
    cell = cell_named(name)
    brokers = targets[cell.brokers].brokers
    with loaded(cell, brokers) as load:
        for compare_bytes in (True, False):
            sample = load.window(0.02, compare_bytes)
            assert sample.requests >= cell.connections
            assert sample.rate > 0
    assert not [path for each in brokers.log_dirs for path in each.glob("load-*")]


def test_an_error_in_one_partition_of_a_response_is_raised(targets):
    (batch, *_) = batches("none", 1)
    with raw_topic.raw_topic(targets[1].brokers, 2) as topic:
        producer = Producer(topic.connect(0), topic.name, [{0: batch, 7: batch, 1: batch}])
        with pytest.raises(RuntimeError, match="UNKNOWN_TOPIC_OR_PARTITION"):
            Loop([producer]).run(0)


def test_an_acknowledged_request_that_is_missing_fails_the_window(targets, monkeypatch):
    with loaded(cell_named("produce-none-3x3-c1"), targets[1].brokers) as load, monkeypatch.context() as patch:
        load.producers[-1].acknowledged += 1
        patch.setattr(raw_topic, "WAIT_S", 0)
        with pytest.raises(RuntimeError, match="the end offsets are"):
            load.window(0)


def test_a_consumer_raises_errors_and_foreign_records(targets, monkeypatch):
    cell = cell_named("catchup-none-1x80-c1")
    with loaded(cell, targets[1].brokers) as load:
        positions = load.fetchers[0].positions
        positions.update(dict.fromkeys(positions, 10**9))
        with pytest.raises(RuntimeError, match="with error 1 "):
            load.window(0)
    with loaded(cell, targets[1].brokers) as load:
        monkeypatch.setattr(loads, "batches", lambda *_: batches("none", 3))
        with pytest.raises(RuntimeError, match="that nobody wrote"):
            load.window(0, compare_bytes=True)


def test_tls_clients_are_subject_to_the_quota(targets):
    def set_quota(value):
        entry = quotas.EntryDataRequest(
            entity=[quotas.EntityData(entity_type="user", entity_name=USER)],
            ops=[quotas.OpData(key="producer_byte_rate", value=value)],
        )
        with ClusterClient(targets[3].brokers.bootstrap, "test", CLOCK) as client:
            assert client.call_any(quotas.AlterClientQuotasRequest(entries=[entry])).entries[0].error_code == 0

    set_quota(1000.0)
    try:
        with loaded(cell_named("produce-none-1x80-c1-tls"), targets[3].brokers) as load:  # noqa: SIM117
            with pytest.raises(RuntimeError, match=r"no error and a throttle time of [1-9]"):
                load.window(20)
    finally:
        set_quota(1e11)


def test_a_failure_costs_one_cell_and_replaces_the_broker(targets, monkeypatch):
    target, cell = targets[1], cell_named("produce-none-1x1-c1")
    run = measure.Matrix(QUICK_PLAN, 2)

    def dying(*_, **__):
        raise RuntimeError("the broker closed a connection")

    before = target.brokers.pids
    with monkeypatch.context() as patch:
        patch.setattr(loads.Load, "window", dying)
        assert run.measure(cell, [target]) == []
    assert run.failures == {f"odradek: {cell.name}": "RuntimeError: the broker closed a connection"}
    assert target.brokers.pids != before
    assert run.measure(cell, [target])[0].values["odradek"] > 0


def printed(main, arguments, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["benchmark", "--quick", "--json", *arguments])
    monkeypatch.setattr("signal.signal", lambda *_: None)
    monkeypatch.setattr("signal.setitimer", lambda *_: (0, 0))
    main()
    found = json.loads(capsys.readouterr().out)
    assert found["failures"] == {}
    return found


def test_the_command_measures_variants_and_writes_its_results(tmp_path, monkeypatch, capsys):
    output = tmp_path / "matrix.json"
    arguments = ["--targets", "odradek,pure", "--only", "commit-1-c2", "--latency", "--output", str(output)]
    found = printed(command.main, arguments, monkeypatch, capsys)
    assert found == json.loads(output.read_text())
    assert found["extension"]["pure"] is False
    rate, *_, latency = parts.MATRIX.read(found)
    assert (rate.name, list(rate.values), latency.name) == ("commit-1-c2", ["odradek", "pure"], "end-to-end latency")
    assert "| `commit-1-c2` | requests/s |" in output.with_suffix(".md").read_text(encoding="utf-8")
