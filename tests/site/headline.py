"""The README's performance table is derived from the tables of the performance page, so the two cannot disagree."""

import re
from functools import partial

from tests.support.paths import ROOT

README = ROOT / "README.md"
PAGE = ROOT / "docs" / "performance" / "README.md"
_KAFKA = "Kafka 3.9.1"
_TRANSACTIONAL = ("Java", "librdkafka")
_DEFAULT_CLIENTS = ("Java", "librdkafka", "kafka-python", "aiokafka")


def table(page, heading):
    """Return the section's first table: its cells by the names of their row and column."""
    section = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", page, re.MULTILINE | re.DOTALL)
    assert section, f"{PAGE} has no section {heading!r}"
    lines = re.search(r"(?:^\|.*\n)+", section[1], re.MULTILINE)[0].splitlines()
    (_, *columns), _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
    return {name: dict(zip(columns, cells, strict=True)) for name, *cells in rows}


def _number(cell):
    return float(re.sub("[>,]", "", cell))


def _transaction(workers, page):
    """Our faster and our slower client, beside the fastest pair of a client and a Kafka."""
    rows = table(page, "Transactions")

    def medians(*sides):
        cells = [(rows[f"{client}: {workers}"][side], client, side) for client in _TRANSACTIONAL for side in sides]
        return sorted(((cell.split(" / ")[0], *names) for cell, *names in cells), key=lambda each: _number(each[0]))

    faster, slower = (f"{median} ms ({client})" for median, client, _ in medians("Odradek"))
    median, client, kafka = medians(_KAFKA, "Kafka 4.4.0")[0]
    theirs = f"{median} ms ({client}, {kafka.split()[1]})"
    return f"Median time of a transaction of six records and an offset, {workers}", faster, slower, theirs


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
    memory = table(page, "Results: matrix")["Memory under load"]
    return "Peak memory of a broker under load; Kafka has a 1 GB heap", memory["Odradek"], "", memory["Kafka"]


def headline(page):
    transactions = (partial(_transaction, workers) for workers in ("1 worker", "8 workers"))
    rows = (row(page) for row in (*transactions, _latency, _fresh_cluster, _failed_machine, _memory))
    head = "| | Odradek | Its worst case | Kafka |\n|---|--:|--:|--:|\n"
    return head + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def current_readme():
    """Return the text of `README` with a current table."""
    current = headline(PAGE.read_text(encoding="utf-8"))
    pattern = r"(## Performance\n\n(?:.+\n)+\n)(?:\|.*\n)+"
    text, found = re.subn(pattern, lambda match: match[1] + current, README.read_text(encoding="utf-8"))
    assert found == 1, f"{README} has no performance table"
    return text
