"""The README's performance table is derived from the tables of the performance page, so the two cannot disagree."""

import re
from statistics import median

from tests.support.paths import ROOT

README = ROOT / "README.md"
PAGE = ROOT / "docs" / "performance" / "README.md"
_CORES = "One process for each core"
_KAFKA = "Kafka 3.9.1"
_ACTIVITIES = {
    "-txn": "many short transactions",
    "produce-": "producing",
    "tail-": "producing and consuming",
    "catchup-": "reading a backlog",
    "commit-": "committing offsets",
}
"""The first key that occurs in a workload's name gives its description."""


def _section(page, heading):
    found = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", page, re.MULTILINE | re.DOTALL)
    assert found, f"{PAGE} has no section {heading!r}"
    return found[1]


def table(page, heading):
    """Return the cells of the section's first table, without its head."""
    lines = re.search(r"(?:^\|.*\n)+", _section(page, heading), re.MULTILINE)[0].splitlines()
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines[2:]]


def _machine(page):
    machines = {re.search(r"\d+ cores.*(?=, Python)", _section(page, each))[0] for each in ("Results", _CORES)}
    assert len(machines) == 1, f"the README's figures must come from one machine, not from {sorted(machines)}"
    return machines.pop().replace("(R)", "")


def _default_clients(page):
    (_, ours, theirs), (_, our_worst, their_worst), *_ = table(page, "What a cluster can carry")
    peer = f"{_KAFKA}: {theirs}, at worst {their_worst}"
    yield "Records a second from one default librdkafka producer", ours, f"{our_worst} (slower cores)", peer
    clients = [(name, cell.split(" / ")) for name, _, _, cell, *_ in table(page, "Latency") if "," not in name]
    ours, theirs = (
        sorted((float(re.sub("[>,]", "", cell[side])), f"{cell[side]} ms ({name})") for name, cell in clients)
        for side in (0, 1)
    )
    usual, kafkas = (f"{median(ms for ms, _ in each):.0f} ms" for each in (ours, theirs))
    yield "Latency at 1,000 records a second", usual, ours[-1][1], f"{_KAFKA}: {kafkas}, at worst {theirs[-1][1]}"


def _waits(page):
    gains, case = [], ""
    for title, client, _, one_broker, _, three_brokers in table(page, "What applications wait for"):
        case = title or case
        if case.endswith(", ms"):
            gains += [(float(each), case.removesuffix(", ms").lower(), client) for each in (one_broker, three_brokers)]
    least, case, client = min(gains)
    usual, worst = f"{median(gain for gain, *_ in gains):.1f} times as fast", f"{least} times ({case}, {client})"
    yield "A transaction, or a new topic's first record", usual, worst, f"The faster of {_KAFKA} and 4.4.0"


def _crash(page):
    gaps = {name: list(map(float, each)) for name, *each in table(page, "A crash")}
    kafkas = (f"{name}: {median(each)} s, at worst {max(each)} s" for name, each in gaps.items() if "Kafka" in name)
    ours = gaps["Odradek"]
    yield "Gap in writes after a crash and restart", f"{median(ours)} s", f"{max(ours)} s", "; ".join(kafkas)


def _under_load(page):
    summaries = {"one process": table(page, "Results: matrix"), "every core": table(page, _CORES)}
    for title, (medians, worst, _) in summaries.items():
        workloads, (ratio, name) = medians[0].partition("median of ")[2], worst[1].split()
        activity = next(text for part, text in _ACTIVITIES.items() if part in name)
        yield f"Raw rate, {title}, {workloads}", f"{medians[1]} of Kafka's", f"{ratio} ({activity})", _KAFKA
    _, _, memory = summaries["one process"]
    yield "Peak memory of a process", memory[1], "", f"{_KAFKA}, 1 GB heap: {memory[-1]}"


def headline(page):
    """Return the table, after a sentence that names the machine."""
    rows = [*_default_clients(page), *_waits(page), *_crash(page), *_under_load(page)]
    return (
        f"These figures are from {_machine(page)}, which brokers and clients share.\n\n"
        "| | Odradek | Worst case | Compared with |\n|---|---|---|---|\n"
    ) + "".join(f"| {' | '.join(row)} |\n" for row in rows)


def current_readme():
    """Return the text of `README` with a current table."""
    current = headline(PAGE.read_text(encoding="utf-8"))
    text, found = re.subn(r"(?<=## Performance\n\n).*\n\n(?:\|.*\n)+", current, README.read_text(encoding="utf-8"))
    assert found == 1, f"{README} has no performance table"
    return text
