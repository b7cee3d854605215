"""Both decoders on generated schemas, by the command that also runs further seeds."""

import subprocess
import sys

import pytest

from tests.spark.decoders.compare import FORMATS
from tests.support.cluster import ROOT


@pytest.mark.parametrize(
    "seeds", [(0, 8), pytest.param((100, 200), marks=[pytest.mark.system, pytest.mark.long, pytest.mark.timeout(900)])]
)
def test_generated_schemas_and_damaged_payloads(seeds):
    command = [sys.executable, "-m", "tests.spark.decoders", *map(str, seeds)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr[-4000:]
    lines = [line.split("\t") for line in done.stdout.splitlines()]
    assert [name for name, *_ in lines] == list(FORMATS)
    for _, *pairs in lines:
        counts = {key: int(value) for key, value in (each.split("=") for each in pairs)}
        assert counts["by_columns"] > counts["by_row"] > 0, counts
        assert counts["table by_columns"] > counts.get("table by_row", 0), counts
        assert min(counts["rejected"], counts["table rejected"]) > 100, counts
