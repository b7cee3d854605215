"""How queries end, and what they report. `make spark-versions` runs all supported releases."""

import json
import re
import subprocess
import sys

import pytest

from tests.spark import releases
from tests.support.cluster import ROOT

pytestmark = pytest.mark.timeout(1500)  # may download PySpark first


@pytest.fixture(scope="module", params=[pytest.param(s, marks=pytest.mark.xdist_group(s)) for s in releases.CHOSEN])
def series(request):
    return request.param


@pytest.fixture(scope="module")
def found(cluster, tmp_path_factory, series):
    directory = tmp_path_factory.mktemp("endings")
    command = [sys.executable, "-m", "tests.spark.ending_checks", cluster.bootstrap, directory]
    environment = releases.environment(releases.SUPPORTED[series])
    with (directory / "log").open("w") as log:
        done = subprocess.run(command, cwd=ROOT, env=environment, stdout=log, stderr=log, timeout=900)
    text = (directory / "log").read_text()
    assert done.returncode == 0, text[-6000:]
    return {**json.loads((directory / "found.json").read_text()), "log": text}


@pytest.mark.parametrize("case", ["failed", "failed without register", "failed in foreachBatch", "failed batch"])
def test_a_failed_write_leaves_no_open_transaction(found, case):
    assert "CAST_INVALID_INPUT" in found[case]["error"]
    assert (found[case]["open"], found[case]["is exact"]) == ([], True)


@pytest.mark.parametrize("case", ["stopped", "stopped in foreachBatch", "stopped before its commit"])
def test_a_stopped_write_leaves_no_open_transaction(found, case):
    assert (found[case]["open"], found[case]["is exact"]) == ([], True)


def test_lag_is_measured_against_the_logs_end(found):
    """Neither the idle stream nor its restart plans another batch."""
    steps = [300, 200, 100, 0]
    assert found["lag"] == {"described": [steps, []], "listener": steps, "batches": ["0", "1", "2", "3"]}


def test_late_windows_are_announced(found, series):
    warned = {name: each for name, each in found["windows"].items() if each}
    assert list(warned) == (["availableNow"] if series in ("4.0", "4.1") else [])
    for (warning,) in warned.values():
        assert re.fullmatch(r'windows come a run late: .* Use Spark 4\.2 .* format\("kafka"\)', warning)


@pytest.mark.parametrize("call", ["save", "start"])
def test_a_write_without_a_topic_is_refused_at_once(found, call):
    assert found["columns"][call] == "OptionError: the topic is missing; set the option topic or add a column 'topic'"


@pytest.mark.parametrize("call", ["read", "readStream"])
def test_another_schema_is_refused_at_once(found, call):
    assert re.fullmatch(r"OptionError: the format has the fixed schema struct<key:.*", found["columns"][call] or "")
    assert "the format has the fixed schema" in found["columns"]["unchecked"]
    assert (found["columns"]["the same"], found["columns"]["fewer"]) == (None, None)


def test_a_changed_build_loses_only_the_patches(found, series):
    changed = found["changed"]
    assert (changed["parquet"], changed["append"], changed["stream"]) == ([None, None], None, None)
    assert "ErrorIfExists" in changed["no mode"]
    assert ("maxOffsetsPerTrigger needs Spark 4.2" in (changed["limited"] or "")) == (series in ("4.0", "4.1"))
    patches = sorted(each.split('"')[1] for each in changed["warnings"])
    assert patches == ["columns", "save mode", "stopped writes", "stream start"]


def test_the_log_has_no_needless_warning(found):
    assert "WARN DataSourceManager" not in found["log"]
    assert 'patch "' not in found["log"]
    assert "cannot abort" not in found["log"]
