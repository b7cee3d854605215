"""A request needs no more bytecodes than its ceiling (`benchmarks/request_path/ceilings.py`)."""

from __future__ import annotations

import subprocess
import sys

from benchmarks.request_path.ceilings import CEILINGS, COUNTED_ON, exceeded
from tests.support.paths import ROOT
from tests.support.platforms import linux_only
from tests.support.prerequisites import unavailable


@linux_only("the ceilings count Linux's code paths")
def test_no_path_has_grown() -> None:
    if sys.version_info[:2] != COUNTED_ON:
        # Opcode tracing misses instructions in 3.12.1, so the ceilings are for 3.11, which CI uses.
        unavailable("the ceilings are for another version of CPython")
    done = subprocess.run(
        [sys.executable, "-m", "benchmarks.request_path", "--check"],
        cwd=ROOT, capture_output=True, text=True, timeout=300, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr[-2000:]


def test_only_workloads_above_their_ceiling_or_without_a_count_are_named() -> None:
    ceiling = CEILINGS["fetch 1 record"]
    counts = {**CEILINGS, "produce 1 record": 1, "fetch 1 record": ceiling + 1, "commit 1 offset": 0}
    assert exceeded(counts) == [
        f"fetch 1 record: {ceiling + 1:,} bytecodes a request, above the ceiling of {ceiling:,}",
        "commit 1 offset: not counted",
    ]
