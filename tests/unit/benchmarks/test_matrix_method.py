"""The workload matrix without brokers: its cells, its records, its statistics and their publication."""

import json
import statistics
import sys
from dataclasses import replace
from types import SimpleNamespace

import pytest

from benchmarks import suite
from benchmarks.matrix import command
from benchmarks.matrix.cells import (
    CONNECTIONS,
    DELIVERIES,
    FIXED,
    GROUPS,
    KINDS,
    PARTITIONS,
    RECORDS,
    cell_named,
    drawn,
    selected,
)
from benchmarks.matrix.loads import Sample
from benchmarks.matrix.measure import Round, Run, rows_of
from benchmarks.matrix.records import batches
from benchmarks.matrix.report import Summary, summary, summary_table
from benchmarks.method.results import Machine, Results, Row, shortcomings
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import iter_records


def test_the_fixed_cells_cover_every_value():
    producing = [cell for cell in FIXED if cell.kind == "produce"]
    for dimension, values in {
        "codec": ("none", "gzip", "snappy", "lz4", "zstd"),
        "records": RECORDS,
        "partitions": PARTITIONS,
        "connections": CONNECTIONS,
        "delivery": DELIVERIES,
        "compacted": (False, True),
        "secured": (False, True),
        "replicas": (1, 3),
    }.items():
        assert {getattr(cell, dimension) for cell in producing} == set(values), dimension
    assert {cell.kind for cell in FIXED} == set(KINDS)
    assert {(cell.groups, cell.members) for cell in FIXED if cell.groups} == set(GROUPS)
    assert len(set(FIXED)) == len(FIXED) == 25


def test_a_seed_draws_the_same_new_cells_and_their_names_identify_them():
    cells = drawn(7, 300)
    assert cells[:10] == drawn(7, 10) != drawn(8, 10)
    assert len(set(cells) - set(FIXED)) == 300
    assert [cell_named(cell.name) for cell in cells] == cells
    assert {cell.kind for cell in cells} == set(KINDS)


def test_cells_are_selected_by_name_or_by_a_part_of_it():
    names = [cell.name for cell in selected(FIXED, "commit-1-c8, txn,produce-gzip-7x7-c7,commit-1-c8")]
    assert names == ["commit-1-c8", "produce-lz4-3x10-c20-txn", "produce-gzip-7x7-c7"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--only brotli", "not the name of a cell"),
        ("--only tail-none-1x1-c1", "have groups"),
        ("--only produce-none-50x2000-c1", "at most 4000 records"),
        ("--cells 3", "needs --seed"),
        ("--synced --only catchup", "writes to all brokers"),
        ("--sync-delay 10", "needs --synced"),
        ("--brokers 1 --only rf3", "no such cell"),
        ("--rounds 0", "not a positive integer"),
        ("--seconds -1", "a number of seconds"),
        ("--targets pulsar", "no such target"),
        ("--targets odradek --kafka-heap 128", "needs the target kafka"),
        ("--tree docs", "not a source tree"),
    ],
)
def test_bad_options_are_explained(arguments, message, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["matrix", *arguments.split()])
    with pytest.raises(SystemExit, match="2"):
        command.main()
    assert message in capsys.readouterr().err


def test_records_are_keyed_uneven_json_and_half_have_a_header():
    records = [record for batch in batches("lz4", 10) for record in iter_records(RecordBatch(batch))]
    sizes = [len(record.key) + len(record.value) for record in records]
    assert all(json.loads(bytes(record.value)) for record in records)
    assert 180 < statistics.mean(sizes) < 220
    assert len(set(sizes)) > 100
    assert 0.45 < statistics.mean(bool(record.headers) for record in records) < 0.55


def rows(name, client_s=0.1, **rates):
    """A negative rate is a round on a busy machine."""
    cell = cell_named(name)
    runs = [
        Run(
            cell,
            SimpleNamespace(name=target),
            [Round(Sample(abs(rate), abs(rate), 1.0, 0.5, client_s), 50.0, 0.0, rate < 0) for rate in own],
        )
        for target, own in rates.items()
    ]
    return rows_of(cell, runs)


def test_the_ratio_is_the_median_of_the_rounds_ratios():
    rate, cpu, *_ = rows("commit-1-c8", odradek=[100, 400, 90], pure=[50, 50], kafka=[200, 100, 10])
    assert rate.ratios == {"odradek": 4.0, "pure": 0.375}
    assert (rate.of_kafka, rate.values["odradek"], cpu.values["odradek"]) == (4.0, 100, 5000)


def test_busy_rounds_are_discarded_and_a_majority_of_them_invalidates_the_figure():
    rate = rows("commit-1-c8", odradek=[100, -1, 100], kafka=[-50, -50, 50], client_s=0.9)[0]
    assert rate.spread["odradek"] == (100, 100)
    assert rate.flags == {"odradek": ["client-bound"], "kafka": ["invalid", "client-bound"]}


VALID = [
    *rows(FIXED[0].name, odradek=[200], kafka=[100]),
    *rows(FIXED[1].name, odradek=[70], kafka=[100]),
    *rows(FIXED[2].name, odradek=[110], kafka=[100]),
]
INVALID = rows(FIXED[3].name, odradek=[-10], kafka=[100])


def test_the_summary_has_the_median_and_the_worst_of_the_valid_cells():
    assert summary([*VALID, *INVALID], "odradek") == Summary(3, 1.1, 0.7, FIXED[1].name)
    assert summary(INVALID, "odradek") is None


@pytest.fixture
def stored(tmp_path, monkeypatch):
    """Runs the suite on a stored result with one invalid cell, and returns the page."""
    document, path = tmp_path / "performance.md", tmp_path / "stored.json"
    monkeypatch.setattr(suite, "DOCUMENT", document)
    parts = {"matrix": [*VALID, *INVALID], "start-up": [Row("start to serving", "s", {"odradek": 0.5, "kafka": 3.0})]}
    path.write_text(Results("2026-01-01", False, Machine(2, "Linux", "3.11", 0.0), parts, {}).to_json())

    def run(*arguments):
        line = ["suite", "--docs", "--stored", str(path), "--directory", str(tmp_path), *arguments]
        monkeypatch.setattr(sys, "argv", line)
        suite.main()
        return document.read_text()

    return run


def test_an_invalid_cell_is_measured_again_alone_and_the_page_gets_the_summary(stored, monkeypatch, tmp_path):
    with pytest.raises(SystemExit, match="1"):
        stored()

    def run_part(part, quick):
        assert part.arguments == ("--targets", "odradek,kafka", "--only", FIXED[3].name)
        return rows(FIXED[3].name, odradek=[50], kafka=[100]), {}

    monkeypatch.setattr(suite, "run_part", run_part)
    document = stored("--again")
    assert "median of 4 workloads | 0.90 |" in document
    assert "worst workload | 0.50 (lz4 batches of 80 records) |" in document
    assert "| start to serving | s | 0.50 | 3.00 |" in document
    details = (tmp_path / "results.md").read_text()
    assert f"| `{FIXED[1].name}` | requests/s | 70.0 / 100 | 0.70 | 7,143 / 5,000 | 10 / 10 |" in details


def test_the_summary_counts_a_loss_to_a_compiling_kafka_but_no_win():
    def table(*cold):
        flagged = [replace(row, flags={"kafka": ["compiling"]}) for row in cold]
        return "\n".join(summary_table([*VALID, *flagged]))

    assert table(*rows(FIXED[3].name, odradek=[900], kafka=[100])) == table()
    assert "worst workload | 0.10" in table(*rows(FIXED[3].name, odradek=[10], kafka=[100]))


def test_discarded_cells_are_named(stored):
    document = stored("--discard-invalid")
    assert "median of 3 workloads | 1.10 |" in document
    assert f"Left out because the machine was busy: {FIXED[3].name}." in document


def test_the_cpu_of_the_load_generator_is_no_shortcoming():
    client = replace(VALID[2], values={"odradek": 40.0, "kafka": 20.0})
    assert shortcomings(Results("", False, Machine(2, "", "", 0.0), {"matrix": [client]}, {})) == []
