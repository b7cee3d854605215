"""`odradek spark table --debezium` keeps a copy of a PostgreSQL table, in both formats, through changes and kills.

ODRADEK_TEST_SEED selects other changes.
"""

import contextlib
import json
import os
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from tests.applications.changing_table import ChangingTable
from tests.applications.job import Job
from tests.spark.table_driver import driver, jar_environment
from tests.spark.tables import RELEASES, read_table, values
from tests.support.cluster import running_cluster


class Copy:
    """A lake table, and the process that writes it."""

    def __init__(self, job, kind, topic):
        self._kind, self._path = kind, job.directory / kind / "items"
        self._command = ["table", self._path, "--format", kind, "--topics", topic, "-b", job.cluster.bootstrap]
        self._command += ["--debezium", "--no-compact"]
        self._process = job.cleanup.enter_context(contextlib.ExitStack())
        self._path.parent.mkdir()
        self._start()

    def _start(self):
        self._driver = self._process.enter_context(driver(self._path.parent, jar_environment(RELEASES[self._kind])))

    def run(self):
        assert self._driver.run(*self._command)["dead_letters"] == 0

    def run_until_killed(self):
        """Run the job, and kill it with its JVM as soon as its MERGE has created a data file."""
        files = "*.parquet" if self._kind == "delta" else "data/*.parquet"
        before = set(self._path.glob(files))
        with ThreadPoolExecutor(1) as pool, self._process:
            running = pool.submit(self.run)
            while set(self._path.glob(files)) <= before:
                assert not wait([running], 0.05).done, running.exception()
        assert running.exception() is not None, "the job ended before the kill"
        self._start()

    def rows(self):
        table = read_table(self._kind, self._path).sort_by("id")
        assert not any(each["unavailable"] for each in table.column("_kafka_change").to_pylist())
        return values(table)


class Pipeline:
    """The database table, Debezium, and a copy in each format. Every test leaves the copies up to date."""

    def __init__(self, job):
        self._job = job
        self.items = ChangingTable(job, int(os.environ.get("ODRADEK_TEST_SEED", "1")))
        self.items.change(30)
        topic = self.items.capture("shop")
        self._results = job.results(topic)
        job.wait(self._results.count, "the snapshot")
        self._copies = [Copy(job, kind, topic) for kind in RELEASES]

    def on_both(self, action):
        """Wait for the events of all changes so far, then call `action` on both copies at once."""
        marker = self.items.mark()

        def has_marker():
            keys = (each.key() for partition in self._results.messages().values() for each in partition)
            return any(key and json.loads(key)["payload"]["id"] == marker for key in keys)

        self._job.wait(has_marker, f"the event of the row {marker}")
        pool = ThreadPoolExecutor()
        try:
            list(pool.map(action, self._copies))
        finally:
            pool.shutdown(wait=False)  # after a failure, the other job ends with its process

    def compare(self):
        self.on_both(Copy.run)
        for copy in self._copies:
            assert copy.rows() == self.items.rows()


@pytest.fixture(scope="module")
def pipeline(zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp("debezium")
    with (
        running_cluster(["odradek"], directory / "cluster", f"{zookeeper}/debezium-table") as cluster,
        contextlib.ExitStack() as cleanup,
    ):
        yield Pipeline(Job(cluster, directory, cleanup))


def test_the_snapshot_and_changes(pipeline):
    pipeline.items.change(40)
    pipeline.compare()


def test_a_truncate(pipeline):
    pipeline.items.change(20)
    pipeline.items.truncate()
    pipeline.items.change(40)
    pipeline.compare()


def test_an_added_column_and_a_kill(pipeline):
    pipeline.items.change(30)
    pipeline.items.add_column()
    pipeline.items.change(30)
    pipeline.on_both(Copy.run_until_killed)
    pipeline.items.change(20)
    pipeline.compare()
