"""What becomes of the transactions of a write that ends early, task by task as Spark would run them."""

import pickle
import threading
import uuid
from types import SimpleNamespace

import pyarrow as pa
import pytest
from click.testing import CliRunner
from pyspark.sql.types import StringType, StructType

from odradek.cli.main import odradek
from odradek.client.transaction import TransactionError, TransactionFencedError
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ErrorCode
from odradek.spark_jobs.connector.writing import claims, markers
from odradek.spark_jobs.connector.writing.effectively_once import BATCH_ID, QUERY_ID
from odradek.spark_jobs.connector.writing.sink import OdradekStreamWriter, OdradekWriter
from tests.contract.test_spark_sink import Query
from tests.spark.topics import open_on
from tests.support.cluster import running_cluster
from tests.support.coordinators import GROUP, TRANSACTION, coordinator_of, wait_internal_topic
from tests.support.polling import eventually
from tests.support.spark_tasks import imitate_task

SCHEMA = StructType().add("value", StringType())


class Driver:
    """An application with one query. Like Spark, it gives the tasks a copy of a writer."""

    def __init__(self, query, monkeypatch, directory, is_stream):
        self.query, self._monkeypatch, self._is_stream = query, monkeypatch, is_stream
        self._directory = directory
        self.properties = {QUERY_ID: query.topic, BATCH_ID: "0", "spark.jobGroup.id": uuid.uuid4().hex}
        self.options = {
            "kafka.bootstrap.servers": query.cluster.bootstrap,
            "topic": query.topic,
            "odradek.delivery": "effectively-once",
        }

    def _writer(self):
        self._monkeypatch.setenv("SPARK_LOCAL_DIRS", str(self._directory))
        return OdradekStreamWriter(self.options, SCHEMA) if self._is_stream else OdradekWriter(self.options, SCHEMA, 0)

    def plan(self):
        self._pickled = pickle.dumps(self._writer())
        return self

    def task(self, number, values):
        context = SimpleNamespace(getLocalProperty=self.properties.get, partitionId=lambda: number)
        imitate_task(self._monkeypatch, context)
        return pickle.loads(self._pickled).write(pa.RecordBatch.from_pydict({"value": [each]}) for each in values)

    def _end(self, how, messages):
        if self._is_stream:
            getattr(self._writer(), how)(list(messages), 0)
        else:
            getattr(pickle.loads(self._pickled), how)(list(messages))

    def commit(self, *messages):
        self._end("commit", messages)

    def abort(self, *messages):
        self._end("abort", messages)

    def write(self, *tasks):
        """A whole batch, with the values of each task."""
        self.plan()
        self.commit(*(self.task(number, values) for number, values in enumerate(tasks)))

    def as_job(self, write_id):
        self.properties.clear()
        self.options["odradek.write.id"] = write_id
        return self.plan()


@pytest.fixture
def query(cluster):
    with cluster.client() as client:
        yield Query(cluster, client)


@pytest.fixture
def drivers(query, monkeypatch, tmp_path):
    monkeypatch.setattr("odradek.frames.records.spread.GATHER_BATCHES", 1)

    def new(is_stream=True, application=None):
        (directory := tmp_path / (application or uuid.uuid4().hex)).mkdir(exist_ok=True)
        return Driver(query, monkeypatch, directory, is_stream).plan()

    return new


def still_open(query):
    return open_on(query.client, query.topic)


def assert_seen(query, values):
    eventually(lambda: query.seen() == sorted(values))
    assert still_open(query) == []


@pytest.mark.parametrize("is_stream", [True, False], ids=["stream", "batch"])
def test_tasks_that_have_not_reported_are_aborted(query, drivers, is_stream):
    driver = drivers(is_stream)
    driver.task(0, "a")
    driver.task(1, "b")
    assert len(still_open(query)) == 2
    driver.abort(None, None, None)
    assert still_open(query) == []
    driver.plan()
    driver.commit(driver.task(0, "a"), driver.task(1, "b"), driver.task(2, "c"))
    assert_seen(query, "abc")


def test_a_committed_task_stays_committed(query, drivers):
    driver = drivers()
    first, _ = driver.task(0, "a"), driver.task(1, "b")
    query.commit_only(first.prepared)
    driver.abort(first, None)
    assert_seen(query, "a")
    driver.plan()
    driver.commit(driver.task(0, "a"), driver.task(1, "b"))
    assert_seen(query, "ab")


def test_a_newer_run_is_left_alone(query, drivers):
    old, new = drivers(), drivers()
    reported = old.task(0, "a")
    old.task(1, "b")
    old.task(2, "c")
    taken = [new.task(0, "a"), new.task(1, "b")]
    old.abort(reported, None, None)
    assert still_open(query) == [f"odradek-{query.topic}-{number}" for number in (0, 1)]
    with pytest.raises(TransactionError, match="the write has failed or was stopped"):
        old.task(1, "b")
    new.commit(*taken, new.task(2, "c"))
    assert_seen(query, "abc")


def test_a_newer_run_that_has_made_no_claim_is_left_alone(query, drivers):
    """As one of an earlier release, or one that takes the id between the driver's search and its abort."""
    old = drivers()
    old.task(0, "a")
    taken = query.task(0, "a")
    old.abort(None)
    query.commit(taken)
    assert_seen(query, "a")


def test_a_replaced_attempt_leaves_the_claim_of_its_successor(query, drivers):
    driver = drivers()

    def values():
        driver.task(0, "a")
        yield "a"

    with pytest.raises(TransactionFencedError):
        driver.task(0, values())
    assert len(still_open(query)) == 1
    driver.abort(None)
    assert still_open(query) == []


def test_a_write_that_ends_before_its_tasks_are_planned_gets_no_warning(drivers, caplog):
    driver = drivers()
    driver.commit(driver.task(0, "a"))
    driver.abort(None)
    assert "cannot abort" not in caplog.text


def test_a_task_that_outlives_the_abort_sends_nothing_more(query, drivers):
    driver = drivers()

    def values():
        yield "a"
        driver.abort(None)
        assert still_open(query) == []
        yield "b"

    with pytest.raises(TransactionError, match="the write has failed or was stopped"):
        driver.task(0, values())
    assert still_open(query) == []
    assert "b" not in query.seen("read_uncommitted")


def test_a_query_with_the_same_options_is_left_alone(query, drivers, caplog):
    failing, healthy = drivers(application="one"), drivers(application="one")
    failing.properties[QUERY_ID] += "-other"
    written = healthy.task(0, "a")
    failing.abort(None)
    assert "give each a checkpointLocation" in caplog.text
    healthy.commit(written)
    assert_seen(query, "a")


def test_the_command_frees_the_consumers_and_fails_a_live_run(query, drivers):
    def fence(prefix, *more):
        arguments = ["transactions", "fence", "-b", query.cluster.bootstrap, "--prefix", prefix, *more]
        done = CliRunner().invoke(odradek, arguments, catch_exceptions=False)
        assert done.exit_code == 0, done.output
        is_listed = f"odradek-{query.topic}-0" in done.output
        assert ("no open transaction matches" in done.output) != is_listed
        return is_listed

    driver = drivers()
    written = driver.task(0, "a")
    assert not fence("other-", "--topic", query.topic)
    assert not fence("odradek-", "--topic", f"{query.topic}-other")
    assert fence(f"odradek-{query.topic}-", "--dry-run")
    assert len(still_open(query)) == 1
    assert fence("odradek-", "--topic", query.topic)
    assert still_open(query) == []
    with pytest.raises(TransactionFencedError):
        driver.commit(written)

    def values():
        yield "a"
        assert fence("odradek-", "--topic", query.topic)
        yield "b"

    with pytest.raises(Exception, match=r"FENCED|INVALID_PRODUCER_EPOCH"):
        driver.plan().task(0, values())
    driver.commit(driver.plan().task(0, "ab"))
    assert_seen(query, "ab")


@pytest.mark.parametrize("is_stream", [True, False], ids=["stream", "batch"])
@pytest.mark.parametrize("again", [("ab", "cd"), ("",)], ids=["rows", "no rows"])
def test_a_run_with_fewer_tasks_ends_what_a_killed_one_left(query, drivers, is_stream, again):
    killed, rerun = (drivers() if is_stream else drivers(False).as_job(query.topic) for _ in range(2))
    for number in (0, 1, 2, 11):
        killed.task(number, "x")
    rerun.write(*again)
    assert_seen(query, "".join(again))


def test_a_restart_in_the_same_application_ends_what_was_left(query, drivers):
    stopped, restarted = drivers(application="one"), drivers(application="one")
    stopped.write("a", "b")
    stopped.properties[BATCH_ID] = restarted.properties[BATCH_ID] = "1"
    stopped.task(2, "x")
    restarted.write("c")
    assert_seen(query, "abc")


def test_writes_with_similar_names_are_left_alone(query, drivers):
    name = f"{query.topic}.x"
    others = [drivers(False).as_job(each) for each in (f"{name}-1", f"{name}-7", f"{name}2", f"{query.topic}_x")]
    written = [each.task(5, "o") for each in others]
    drivers(False).as_job(name).write("a")
    assert len(still_open(query)) == len(others)
    for each in written:
        query.commit_only(each.prepared)
    assert_seen(query, "aoooo")


def test_only_the_first_batch_of_a_run_looks_for_an_earlier_one(drivers, monkeypatch):
    driver, call, asked = drivers(), ClusterClient.call_broker, []

    def noting(client, broker, request, *more, **named):
        asked.append((driver.properties[BATCH_ID], type(request).__name__))
        return call(client, broker, request, *more, **named)

    monkeypatch.setattr(ClusterClient, "call_broker", noting)
    for batch in "347":
        driver.properties[BATCH_ID] = batch
        driver.write("a")
    assert [batch for batch, name in asked if name == "ListTransactionsRequest"] == ["3"]


def test_a_run_that_cannot_look_only_warns(query, drivers, monkeypatch, caplog):
    def refuse(*_):
        raise UnsupportedVersion("no ListTransactions")

    monkeypatch.setattr(claims, "open_transactions", refuse)
    drivers().write("a")
    assert "cannot abort the transactions of an earlier run" in caplog.text
    assert_seen(query, "a")


def test_an_abort_needs_no_new_thread(query, drivers, monkeypatch):
    """Python 3.12 starts none at exit. With a second address, the client would probe in threads."""

    def refuse(_):
        raise RuntimeError("can't create new thread at interpreter shutdown")

    driver = drivers()
    driver.options["kafka.bootstrap.servers"] += f",{query.cluster.bootstrap.replace('127.0.0.1', 'localhost')}"
    written = driver.plan().task(0, "a")
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        driver.abort(written)
    assert still_open(query) == []


@pytest.mark.long
def test_an_abort_outlasts_the_session_of_a_dead_coordinator(zookeeper, tmp_path, monkeypatch, caplog):
    settings = {"zookeeper.session.timeout.ms": "25000"}
    with (
        running_cluster(["odradek"] * 3, tmp_path, f"{zookeeper}/{tmp_path.name}", settings) as cluster,
        cluster.client() as client,
    ):
        for kind in (GROUP, TRANSACTION):
            wait_internal_topic(cluster, kind)
        query = Query(cluster, client)
        driver = Driver(query, monkeypatch, tmp_path, is_stream=True).plan()
        driver.task(0, "a")
        dead = coordinator_of(cluster, f"odradek-{query.topic}-0", TRANSACTION)
        dead.pause()  # as a lost machine, whose session nobody ends early
        driver.abort(None)
        assert "cannot abort" not in caplog.text
        with cluster.client() as survivor:
            assert open_on(survivor, query.topic) == []


def test_a_commit_outlasts_a_follower_that_stalls(zookeeper, tmp_path, monkeypatch):
    """The driver's offset commit expires while an in-sync replica of the group's partition does not fetch."""
    settings = {"offsets.commit.timeout.ms": "500", "offsets.topic.replication.factor": "2"}
    with (
        running_cluster(["odradek"] * 2, tmp_path, f"{zookeeper}/{tmp_path.name}", settings) as cluster,
        cluster.client() as client,
    ):
        for kind in (GROUP, TRANSACTION):
            wait_internal_topic(cluster, kind)
        query, commit, codes = Query(cluster, client), markers.commit_offsets, []
        query.commit(query.task(0, "a"))
        prepared = query.task(0, "b", batch=1)
        (follower,) = set(cluster.brokers) - {coordinator_of(cluster, prepared.place.write, GROUP)}

        def stalling(*arguments):
            if not codes:
                follower.pause()
            codes.extend((found := commit(*arguments)).values())
            follower.resume()
            return found

        monkeypatch.setattr(markers, "commit_offsets", stalling)
        query.commit(prepared)
        assert codes[0] is ErrorCode.REQUEST_TIMED_OUT
        assert_seen(query, "ab")
