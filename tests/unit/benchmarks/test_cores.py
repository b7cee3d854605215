"""The published section of the benchmark with one process for each core."""

from benchmarks.matrix.cores import HEADING, publish
from benchmarks.matrix.report import CPU, MEMORY
from benchmarks.method.results import CLIENT, Row
from tests.support.platforms import linux_only


def cell(name, ratio, *flags):
    values, flagged = {"cores": 200, "odradek": 70, "kafka": 900}, {"kafka": list(flags)}
    rate = Row(name, "requests/s", values, True, {}, flagged, {"cores": ratio, "odradek": 0.5})
    return [rate, *(Row(name, unit, values, flags=flagged) for unit in (CPU, CLIENT, MEMORY))]


@linux_only("/proc/cpuinfo")
def test_the_summary_counts_only_valid_cells_beside_a_warm_kafka(tmp_path):
    page = tmp_path / "docs" / "performance" / "README.md"
    page.parent.mkdir(parents=True)
    page.write_text(f"## Results\n\nold\n\n## {HEADING}\n\n## The workloads\n")
    others = cell("produce-lz4-3x1-c1", 9, "compiling") + cell("produce-lz4-3x2-c1", 9, "invalid")
    assert not publish(others, [], tmp_path)
    for ratio in (1.1, 1.2):
        assert publish(others + cell("commit-1-c8", ratio), [], tmp_path)
    assert page.read_text().startswith(f"## Results\n\nold\n\n## {HEADING}\n")
    assert "to one process, median of 2 workloads | 2.86 |" in page.read_text()
    assert "| 200 MB (one process: 70 MB) |" in page.read_text()
    assert "| `commit-1-c8` |" not in page.read_text()
    details = page.read_text()
    assert "the machine was busy: produce-lz4-3x2-c1." in details
    assert "tail-lz4-10x10-c4-g4x2-idem" in details.partition("Not measured on every side: ")[2]
