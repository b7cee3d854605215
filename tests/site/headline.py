"""The README's performance tables are derived from those of the performance page, so the two cannot disagree."""

import re

from tests.support.paths import ROOT

README = ROOT / "README.md"
PAGE = ROOT / "docs" / "performance" / "README.md"
_KAFKA = "Kafka 3.9.1"
_SQUARE_HEAD = (
    "Median rate on three brokers that sync, with the client's defaults",
    "Relative to Kafka with `flush.messages=1`",
    "Relative to Kafka's defaults, which do not sync",
)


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


def _durable_writes(page, where):
    name = f"Median rate of durable writes on {where}, one request in flight, relative to Kafka with `flush.messages=1`"
    return name, *_median_and_worst(page, f"Synced writes on {where}", "Ratio"), "1"


def _default_producer(page, client):
    cells = (_median_and_worst(page, "Default producers", f"{client}, {kafka}") for kafka in ("syncing", "defaults"))
    return f"{client} producer", *(f"{median} (worst {worst})" for median, worst in cells)


def _throughput(page):
    name = "Median rate with syncs turned off, relative to Kafka's defaults, which do not sync"
    return name, *_median_and_worst(page, "Results: matrix", "Odradek"), "1"


def _latency(page):
    rows = table(page, "Latency")
    slowest = max(rows, key=lambda name: _number(rows[name]["Odradek"]))
    ours, theirs = (f"{rows['Java'][column]} ms (Java)" for column in ("Odradek", "Kafka"))
    name = "Median latency at 1,000 records a second with both defaults, so that only Odradek syncs"
    return name, ours, f"{rows[slowest]['Odradek']} ms ({slowest})", theirs


def _memory(page):
    whole = table(page, "Results: matrix")["Memory under load"]
    heaps = [row for name, row in table(page, "Kafka with a smaller heap").items() if name != "Odradek"]
    least = min((row["Memory under load"] for row in heaps), key=_number)
    theirs = f"{whole['Kafka']} ({least} with a small heap, in five of them)"
    return "Memory of a broker in all workloads", whole["Odradek"], "", theirs


def _markdown(head, rows):
    lines = [f"| {' | '.join(row)} |\n" for row in (head, *rows)]
    return "".join([lines[0], "|---|" + "--:|" * (len(head) - 1) + "\n", *lines[1:]])


def headline(page):
    """Return the default producers as a square of client by Kafka's setting, and a table of the other figures."""
    square = _markdown(_SQUARE_HEAD, (_default_producer(page, client) for client in ("Java", "librdkafka")))
    durable = (_durable_writes(page, where) for where in ("three brokers", "one broker"))
    others = (*durable, _throughput(page), _latency(page), _memory(page))
    return square + "\n" + _markdown(("", "Odradek", "Its worst case", _KAFKA), others)


def current_readme():
    """Return the text of `README` with current tables."""
    current = headline(PAGE.read_text(encoding="utf-8"))
    pattern = r"(## Performance\n\n(?:.+\n)+\n)(?:\|.*\n)+\n(?:\|.*\n)+"
    text, found = re.subn(pattern, lambda match: match[1] + current, README.read_text(encoding="utf-8"))
    assert found == 1, f"{README} lacks the performance tables"
    return text
