"""A request needs no more bytecodes than are stored (`benchmarks/request_path/bytecodes.json`)."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from benchmarks.request_path.bytecode_bound import grown, load, shrunk, store, this_version
from tests.support.paths import ROOT
from tests.support.platforms import linux_only
from tests.support.prerequisites import unavailable

BOUND = {"produce": {"a.py f": 900.0, "b.py g": 100.0}}
ONE_CONNECTION = {"produce 1 record", "produce 100 records", "fetch 1 record", "commit 1 offset"}
TURNS = {
    "turn of 100 produces": ("produce 1 record", 1600, 0.72),
    "turn of 100 idempotent produces, 20 partitions": ("produce 1 record", 2000, 0.89),
    "turn of 100 commits": ("commit 1 offset", 1900, 0.85),
    "turn of 100 fetches woken by a produce": ("fetch 1 record", 1600, 0.35),
}
"""Each with the lone request whose work it shares, and the most bytecodes to store: absolute, and as a part of it."""
REPLICATED = {f"replicated {what}, {side}" for what in ("produce", "commit") for side in ("leader", "follower")}


@linux_only("the bounds count Linux's code paths")
def test_no_path_has_grown() -> None:
    if this_version() not in load():
        # Opcode tracing misses instructions in 3.12.1, so counts are stored for 3.11, which CI uses.
        unavailable(f"nothing is stored of CPython {this_version()}")
    done = subprocess.run(
        [sys.executable, "-m", "benchmarks.request_path", "--check"],
        cwd=ROOT, capture_output=True, text=True, timeout=300, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr[-2000:]


def test_the_stored_paths_are_whole() -> None:
    for workloads in load().values():
        assert set(workloads) == ONE_CONNECTION | set(TURNS) | REPLICATED
        assert all(sum(workloads[name].values()) > 1000 for name in ONE_CONNECTION | REPLICATED)
        for name, (lone, limit, share) in TURNS.items():
            assert 500 < sum(workloads[name].values()) < min(limit, share * sum(workloads[lone].values()))


def test_what_grew_is_named_and_by_how_much() -> None:
    told = grown({"produce": {"a.py f": 890.0, "b.py g": 150.0, "c.py new": 20.0}}, BOUND)
    assert told == [
        "produce: 1,060 bytecodes a request, 1,000 are stored",
        "      +50.0 b.py g (100.0 before)",
        "      +20.0 c.py new (0.0 before)",
    ]


def test_a_path_that_is_as_stored_or_shorter_is_not_named() -> None:
    assert grown(BOUND, BOUND) == []
    assert grown({"produce": {"a.py f": 949.0, "b.py g": 100.0}}, BOUND) == [], "within the allowed 5%"
    assert grown({"produce": {"a.py f": 10.0}}, BOUND) == []


def test_a_bound_that_is_too_generous_is_named() -> None:
    assert shrunk({"produce": {"a.py f": 953.0}}, BOUND) == []
    assert shrunk({"produce": {"a.py f": 950.0}}, BOUND) == ["produce: only 950 bytecodes a request, 1,000 are stored"]


def test_a_workload_of_which_nothing_is_stored_is_named() -> None:
    assert grown({"fetch": {"a.py f": 1.0}}, BOUND) == ["fetch: nothing is stored of it"]


def test_storing_leaves_other_interpreters_alone(tmp_path: Path) -> None:
    file = tmp_path / "bound.json"
    file.write_text(json.dumps({"2.7": BOUND, this_version(): {}}))
    store(BOUND, file)
    assert load(file) == {"2.7": BOUND, this_version(): BOUND}
