"""The README's performance table is derived from the tables of the performance page, so the two cannot disagree."""

import re
from statistics import median

from tests.support.paths import ROOT

README = ROOT / "README.md"
PAGE = ROOT / "docs" / "performance" / "README.md"
_KAFKA = "Kafka 3.9.1"


def table(page, heading):
    """Return the section's first table: its cells by the names of their row and column."""
    section = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", page, re.MULTILINE | re.DOTALL)
    assert section, f"{PAGE} has no section {heading!r}"
    lines = re.search(r"(?:^\|.*\n)+", section[1], re.MULTILINE)[0].splitlines()
    (_, *columns), _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in lines)
    return {name: dict(zip(columns, cells, strict=True)) for name, *cells in rows}


def _number(cell):
    return float(re.sub("[>,]", "", cell))


def _rate(page):
    rows = table(page, "What a cluster can carry").values()
    ours, theirs = (sorted(_number(row[side]) for row in rows if row[side]) for side in ("Odradek", _KAFKA))
    our_range, their_range = (
        " to ".join(f"{float(f'{rate:.1g}'):,.0f}" for rate in (rates[0], rates[-1])) for rates in (ours, theirs)
    )
    return (
        "Records a second from one default librdkafka producer, with a p99 under 250 ms",
        f"{our_range}, by machine",
        f"{ours[0]:,.0f} (slower cores)",
        f"{_KAFKA}: {their_range}; with idempotence or another client, it is not so limited",
    )


def _latency(page):
    cells = {name: row["1,000 a second"].split(" / ") for name, row in table(page, "Latency").items()}
    ours, theirs = (
        sorted(((cell[side], name) for name, cell in cells.items() if "TLS" not in name), key=lambda x: _number(x[0]))
        for side in (0, 1)
    )
    named = "{} ms ({})".format
    return (
        "Median latency at 1,000 records a second, by client",
        f"{ours[0][0]} to {ours[-1][0]} ms",
        named(*ours[-1]),
        f"{_KAFKA}: from {named(*theirs[0])} to {named(*theirs[-1])}",
    )


def _fresh_cluster(page):
    rows = table(page, "A fresh test cluster")
    ours, previous = rows["Three brokers, forked"], rows["Three brokers, release 0.8.0"]
    usual, before = (_number(row["Each further one"]) for row in (ours, previous))
    worst, worst_before = (max(map(_number, row.values())) for row in (ours, previous))
    return (
        "A fresh test cluster of three brokers, from start to stop",
        f"{usual:.1f} s",
        f"{worst:.1f} s (a process's first cluster)",
        f"Odradek 0.8.0: {before:.1f} s, at worst {worst_before:.1f} s",
    )


def _crash(page):
    gaps = {name: list(map(_number, row.values())) for name, row in table(page, "A crash").items()}
    ours = [gap for name, each in gaps.items() if "Kafka" not in name and "--processes" not in name for gap in each]
    kafkas = (
        f"{name}: a median of {median(each)} s, at worst {max(each)} s"
        for name, each in gaps.items()
        if "Kafka" in name
    )
    failed = table(page, "A failed machine")
    clients = [failed[name] for name in ("Java", "librdkafka", "kafka-python", "aiokafka")]
    cut, lost = (max((row[fault] for row in clients), key=_number) for fault in ("Cut off, with the leaders", "Lost"))
    return (
        "Gap in writes after a crash and restart",
        f"{min(ours)} to {max(ours)} s",
        f"[A failed machine](docs/performance/README.md#a-failed-machine): {cut} s if cut off; "
        f"{lost} s if lost, with clients' defaults",
        "; ".join(sorted(kafkas)),
    )


def _memory(page):
    memory = table(page, "Results: matrix")["Memory under load"]
    return "Peak memory of a broker under load", memory["Odradek"], "", f"{_KAFKA}, 1 GB heap: {memory['Kafka']}"


def headline(page):
    rows = (row(page) for row in (_rate, _latency, _fresh_cluster, _crash, _memory))
    head = "| | Odradek | Worst case | Compared with |\n|---|---|---|---|\n"
    return head + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def current_readme():
    """Return the text of `README` with a current table."""
    current = headline(PAGE.read_text(encoding="utf-8"))
    pattern = r"(## Performance\n\n.*\n\n)(?:\|.*\n)+"
    text, found = re.subn(pattern, lambda match: match[1] + current, README.read_text(encoding="utf-8"))
    assert found == 1, f"{README} has no performance table"
    return text
