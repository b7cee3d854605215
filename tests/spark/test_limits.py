"""`maxOffsetsPerTrigger` beside the connector, through kills. `make spark-versions` runs all supported releases."""

import json
import subprocess
import sys

import pytest

from tests.spark import connector, releases
from tests.spark.topics import fill, make_topic
from tests.support.cluster import ROOT

# Of 150, 50 and 50 records in three partitions.
BATCHES = {
    str(number): {str(partition): list(range(*span)) for partition, span in enumerate(spans)}
    for number, spans in enumerate(
        [[(0, 60), (0, 20), (0, 20)], [(60, 120), (20, 40), (20, 40)], [(120, 150), (40, 50), (40, 50)]]
    )
}
SIZES = [100, 100, 50]
SERIES = [pytest.param(each, marks=pytest.mark.xdist_group(each)) for each in releases.CHOSEN]

before_admission_control = pytest.mark.parametrize("series", SERIES[:2], indirect=True)
pytestmark = pytest.mark.timeout(1500)  # may download PySpark first


def since(first):
    return {number: batch for number, batch in BATCHES.items() if int(number) >= first}


@pytest.fixture(scope="module", params=SERIES)
def series(request):
    return request.param


@pytest.fixture(scope="module")
def found(cluster, tmp_path_factory, series):
    connector.require()
    topic, directory = make_topic(cluster), tmp_path_factory.mktemp("limits")
    fill(cluster, topic, 150)
    fill(cluster, topic, 100, partitions=1)
    environment, results = releases.environment(releases.SUPPORTED[series]), {}
    for phase in ("first", "second"):
        command = [sys.executable, "-m", "tests.spark.limit_checks", cluster.bootstrap, topic, directory, phase]
        with (directory / "log").open("w") as log:
            done = subprocess.run(command, cwd=ROOT, env=environment, stdout=log, stderr=log, timeout=700)
        assert done.returncode == 0, (directory / "log").read_text()[-6000:]
        results |= json.loads((directory / f"{phase}.json").read_text())
    return results


def test_the_batches_are_the_connectors(found):
    assert found["whole"] == {"kafka": BATCHES, "odradek": BATCHES}


def test_a_kill_before_or_after_each_log_write(found):
    expected = [since(writes // 2) for writes in range(1, 5)]
    assert found["resumed"] == {"kafka": expected, "odradek": expected}
    assert (found["killed"] | since(2), found["after the kill"]) == (BATCHES, since(1))


def test_the_connectors_checkpoint_continues(found):
    assert found["taken over"] == [since(1), since(1)]


def test_a_partition_that_was_added_during_a_pause(found):
    assert found["grown"]["odradek"] == found["grown"]["kafka"]
    assert [len(batch["3"]) for batch in found["grown"]["odradek"].values()] == [80, 40]


@before_admission_control
def test_a_source_that_a_query_reads_twice(found):
    doubled = {number: {each: sorted(2 * offsets) for each, offsets in b.items()} for number, b in BATCHES.items()}
    assert found["twice"] == doubled


@before_admission_control
def test_a_limited_stream_never_ends_early(found):
    """All of these start the same DataFrame, most of them with the same writer."""
    started = {**found["started"], "unregistered": found["unregistered"]}
    assert (started.pop("repeating"), started.pop("table")) == (SIZES, SIZES)
    assert len(started) == 5
    for error in started.values():
        assert "only with the default or a processingTime trigger, after register(spark)" in error
        assert "UnboundLocalError" not in error


def test_an_error_ends_with_its_cause_without_register(found):
    last = [line for line in found["misspelled"].splitlines() if "Error: " in line][-1]
    assert "OptionError: option startingOffsets is 'earlest'; expected 'earliest', 'latest'" in last


def test_a_new_session_is_registered_and_not_activated(found):
    assert found["new session"] == [400, True]
