"""The README's performance table is derived from the tables of the performance page, so the two cannot disagree."""

import re

from tests.support.paths import ROOT

README = ROOT / "README.md"
PAGE = ROOT / "docs" / "performance" / "README.md"
_KAFKA = "Kafka 3.9.1"
_DEFAULT_CLIENTS = ("Java", "librdkafka", "kafka-python", "aiokafka")


def table(page, heading):
    """Return the section's first table: its cells by the names of their row and column."""
    section = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", page, re.MULTILINE | re.DOTALL)
    assert section, f"{PAGE} has no section {heading!r}"
    lines = re.search(r"(?:^\|.*\n)+", section[1], re.MULTILINE)[0].splitlines()
    (_, *columns), _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
    return {name: dict(zip(columns, cells, strict=True)) for name, *cells in rows}


def _number(cell):
    return float(re.sub("[>,]|MB", "", cell))


def _median_and_worst(page, heading, column):
    rows = table(page, heading)
    return [
        next(row[column].split()[0] for name, row in rows.items() if word in name.lower())
        for word in ("median", "worst")
    ]


def _throughput(page):
    name = "Median throughput without syncs, relative to Kafka"
    return name, *_median_and_worst(page, "Results: matrix", "Odradek"), "1"


def _durable_writes(page):
    name = "Median throughput of durable writes on one broker, relative to Kafka with `flush.messages=1`"
    return name, *_median_and_worst(page, "Synced writes on one machine", "Ratio"), "1"


def _latency(page):
    cells = {name: row["1,000 a second"].split(" / ") for name, row in table(page, "Latency").items()}
    slowest = max((name for name in cells if "TLS" not in name), key=lambda name: _number(cells[name][0]))
    ours, theirs = cells["Java"]
    worst = f"{cells[slowest][0]} ms ({slowest})"
    return "Median latency at 1,000 records a second", f"{ours} ms (Java)", worst, f"{theirs} ms (Java)"


def _fresh_cluster(page):
    row = table(page, "A fresh test cluster")["Three brokers, forked"]
    usual, worst = _number(row["Each further one"]), max(map(_number, row.values()))
    return "A test cluster of three brokers, from start to stop", f"{usual:.1f} s", f"{worst:.1f} s (the first)", ""


def _failed_machine(page):
    rows = table(page, "A failed machine")
    ours, worst, theirs = (
        max((rows[client][fault] for client in _DEFAULT_CLIENTS), key=_number)
        for fault in ("Cut off", "Lost", f"{_KAFKA}, cut off")
    )
    name = "Longest wait of default clients when a machine fails, with ZooKeeper sessions of 6 s"
    return name, f"{ours} s (cut off)", f"{worst} s (lost)", f"{theirs} s (cut off)"


def _memory(page):
    rows = table(page, "Kafka with a smaller heap")
    ours = rows.pop("Odradek")
    as_fast = (row for row in rows.values() if _number(row["Median rate"]) >= _number(ours["Median rate"]))
    theirs = min((row["Memory under load"] for row in as_fast), key=_number)
    name = "Memory of a broker under load, beside the smallest measured Kafka that is as fast"
    return name, ours["Memory under load"], "", theirs


def headline(page):
    rows = (row(page) for row in (_durable_writes, _throughput, _memory, _latency, _failed_machine, _fresh_cluster))
    head = f"| | Odradek | Its worst case | {_KAFKA} |\n|---|--:|--:|--:|\n"
    return head + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def current_readme():
    """Return the text of `README` with a current table."""
    current = headline(PAGE.read_text(encoding="utf-8"))
    pattern = r"(## Performance\n\n(?:.+\n)+\n)(?:\|.*\n)+"
    text, found = re.subn(pattern, lambda match: match[1] + current, README.read_text(encoding="utf-8"))
    assert found == 1, f"{README} has no performance table"
    return text
