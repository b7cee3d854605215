"""`odradek spark table --debezium` keeps a copy of a PostgreSQL table, in both formats, through changes and kills.

ODRADEK_TEST_SEED selects other changes.
"""

import contextlib
import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.applications.changing_table import ChangingTable
from tests.spark.table_driver import driver, jar_environment
from tests.spark.tables import RELEASES, read_table, values


@pytest.fixture
def cluster(make_cluster):
    return make_cluster(["odradek"])


class Copy:
    """A lake table, and the process that writes it."""

    def __init__(self, job, kind, topic):
        self._job, self._kind, self._path = job, kind, job.directory / kind / "items"
        self._command = ["table", self._path, "--format", kind, "--topics", topic, "-b", job.cluster.bootstrap]
        self._command += ["--debezium", "--no-compact"]
        self._process = job.cleanup.enter_context(contextlib.ExitStack())
        self._path.parent.mkdir()
        self._start()

    def _start(self):
        self._driver = self._process.enter_context(driver(self._path.parent, jar_environment(RELEASES[self._kind])))

    def run(self):
        assert self._driver.run(*self._command)["dead_letters"] == 0

    def kill_at(self, pattern):
        """Run the job, and kill it with its JVM as soon as the table's directory has a new file of this pattern."""
        before = set(self._path.glob(pattern))
        with ThreadPoolExecutor(1) as pool, self._process:
            running = pool.submit(self.run)
            self._job.wait(lambda: running.done() or set(self._path.glob(pattern)) - before, f"a new {pattern}")
        assert set(self._path.glob(pattern)) - before, running.exception()
        assert running.exception() is not None, "the job ended before the kill"
        self._start()

    def rows(self):
        table = read_table(self._kind, self._path).sort_by("id")
        assert not any(each["unavailable"] for each in table.column("_kafka_change").to_pylist())
        return values(table)


def test_the_table_equals_the_databases(job):
    items = ChangingTable(job, int(os.environ.get("ODRADEK_TEST_SEED", "1")))
    items.change(30)
    topic = items.capture("shop")
    results = job.results(topic)

    def wait_for_debezium():
        marker = items.mark()

        def has_marker():
            keys = (each.key() for partition in results.messages().values() for each in partition)
            return any(key and json.loads(key)["payload"]["id"] == marker for key in keys)

        job.wait(has_marker, f"the event of the row {marker}")

    def compare():
        wait_for_debezium()
        for copy in copies:
            copy.run()
            assert copy.rows() == items.rows()

    job.wait(results.count, "the snapshot")
    copies = [Copy(job, kind, topic) for kind in RELEASES]
    items.change(40)
    compare()

    items.change(20)
    items.truncate()
    items.change(40)
    compare()

    items.change(30)
    items.add_column()
    items.change(30)
    wait_for_debezium()
    delta, iceberg = copies
    delta.kill_at("*.parquet")
    iceberg.kill_at("data/*.parquet")
    items.change(20)
    compare()
