"""What counts as a replay: the same records for the same topics, however Spark cuts them into tasks."""

import json
import pickle
import uuid
from types import SimpleNamespace

import pyarrow as pa
import pytest
from pyspark.sql.pandas.types import from_arrow_schema

from odradek.network.client.group_offsets import commit_offsets, fetch_offsets
from odradek.spark_jobs.connector.writing import effectively_once as once
from odradek.spark_jobs.connector.writing.effectively_once import BATCH_ID, QUERY_ID
from odradek.spark_jobs.connector.writing.replays import ReplayError
from odradek.spark_jobs.connector.writing.sink import OdradekWriter, write_batches
from odradek.spark_jobs.schemas import _letter_options
from odradek.spark_jobs.workers.scratch import scratch_file
from tests.contract.test_spark_aborts import assert_seen, query  # noqa: F401
from tests.contract.test_spark_sink import PARTITIONS, Query
from tests.support.polling import eventually
from tests.support.spark_tasks import imitate_task

# ruff: noqa: F811

HEADERS = pa.list_(pa.struct([("key", pa.string()), ("value", pa.binary())]))
TYPES = {"topic": pa.string(), "value": pa.string(), "headers": HEADERS, "partition": pa.int32()}
SCHEMA = pa.schema(TYPES | {"timestamp": pa.timestamp("us", "UTC")})
COUNT = {"odradek.replay.check": "count"}
AB = {"value": "ab", "headers": [("h", b"1"), ("i", b"2")], "partition": 0, "timestamp": 1000}


class Job:
    """A batch write. A row is a dict or a value, which in upper case is for the other topic."""

    def __init__(self, query, monkeypatch):
        self.query, self.other, self._monkeypatch = query, Query(query.cluster, query.client), monkeypatch
        self.properties = {}
        self.options = {
            "kafka.bootstrap.servers": query.cluster.bootstrap,
            "odradek.delivery": "effectively-once",
            "odradek.write.id": query.topic,
        }

    def _row(self, row):
        row = row if isinstance(row, dict) else {"value": row}
        return {"topic": (self.other if row["value"].isupper() else self.query).topic, **row}

    def task(self, number, rows):
        imitate_task(
            self._monkeypatch, SimpleNamespace(getLocalProperty=self.properties.get, partitionId=lambda: number)
        )
        return self.writer.write(iter([pa.RecordBatch.from_pylist(list(map(self._row, rows)), SCHEMA)]))

    def prepare(self, *tasks):
        self.writer = pickle.loads(pickle.dumps(OdradekWriter(self.options, from_arrow_schema(SCHEMA), False)))
        return [self.task(*each) for each in enumerate(tasks)]

    def write(self, *tasks):
        messages = self.prepare(*tasks)
        self.writer.commit(messages)

    def write_partly(self, *tasks):
        """The driver dies after it has committed the first task."""
        resumed = once._resumed
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(once, "_resumed", lambda *given: 1 / 0 if given[-1].place.task else resumed(*given))
            with pytest.raises(ZeroDivisionError):
                self.write(*tasks)


@pytest.fixture
def job(query, monkeypatch, tmp_path):
    monkeypatch.setenv("SPARK_LOCAL_DIRS", str(tmp_path))
    return Job(query, monkeypatch)


def test_headers_and_partitions_tell_writes_apart_but_timestamps_do_not(query, job):
    job.options["includeTimestamp"] = "true"
    job.write([AB, "c"])
    others = [[("h", b"1")], [("h", b"1"), ("i", None)], [("i", b"2"), ("h", b"1")], [("h", b"2"), ("i", b"1")], None]
    for change in [{"partition": 1}, {"partition": None}, *({"headers": each} for each in others)]:
        with pytest.raises(ReplayError, match="replayed with different rows"):
            job.write([AB | change, "c"])
    with pytest.raises(ReplayError, match="replayed with different rows"):
        job.write([AB | {"headers": None}, {"value": "c", "headers": AB["headers"]}])
    job.write([{"value": "c", "headers": []}, AB | {"timestamp": 2000}])
    assert_seen(query, ["ab", "c"])


@pytest.mark.parametrize("tasks", [0, {"topic": ""}], ids=["0.10", "0.11"])
def test_a_marker_of_an_earlier_release_counts_for_all_topics_and_any_headers(query, job, tasks):
    job.write([AB, "C"], "d")
    eventually(query.seen)
    group = f"odradek-{query.topic}"
    own = [json.loads(each.metadata) for each in eventually(lambda: stable(query, f"{group}-0")).values()]
    old = {"records": 2, "checksum": sum(each["checksum"] for each in own) % 2**63, "tasks": tasks}
    job.options["odradek.write.id"] += "old"
    commit_offsets(query.client, f"{group}old-0", {(query.topic, 0): (1, json.dumps(old))})
    commit_offsets(query.client, f"{group}old", {(query.topic, 0): (1, '{"records": 0, "checksum": 0, "tasks": 2}')})
    job.write([AB, "C"], "d")
    job.write("d", "C", [AB])
    assert_seen(query, ["ab", "d", "d"])
    assert_seen(job.other, "C")


def test_a_connect_server_may_keep_the_scratch_file_of_an_earlier_release(query, job):
    scratch_file("run", query.cluster.bootstrap, f"odradek-{query.topic}").write_text('["session", 0]')
    job.write("a")
    assert_seen(query, "a")


def stable(query, group):
    found = fetch_offsets(query.client, group, stable=True)
    return not any(each.error for each in found.values()) and found


@pytest.mark.parametrize("check", [{}, COUNT], ids=["content", "count"])
def test_a_committed_batch_is_replayed_in_any_cut(query, job, check):
    job.options |= check
    for cut in (("aB", "", "cd"), ("dcBa",), ("a", "B", "c", "", "d"), ("", "aBcd"), ("cd", "", "aB")):
        job.write(*cut)
    for cut in (("aB",), ("aB", "e", "cd"), ("aB", "", "cd", "e")):
        with pytest.raises(ReplayError, match="committed with 4 records but replayed with"):
            job.write(*cut)
    assert_seen(query, "acd")
    assert_seen(job.other, "B")


@pytest.mark.parametrize("check", [{}, COUNT], ids=["content", "count"])
@pytest.mark.parametrize("cure", ["earlier cut", "new id"])
def test_the_advice_for_a_partly_committed_batch_works(query, job, check, cure):
    job.options |= check
    job.write_partly("ab", "cd", "ef")
    for cut in (("ac", "bdef"), ("a", "b", "cd", "ef")):
        with pytest.raises(
            ReplayError, match=r"partly committed \(2 of 6 records\).* odradek.write.id .* repeats 2 rec"
        ):
            job.write(*cut)
        assert_seen(query, "ab")
    if cure == "new id":
        job.options["odradek.write.id"] += ".2"
        job.write("ac", "bdef")
    else:
        job.write("ab", "cd", "ef")
    assert_seen(query, "abcdef" + "ab" * (cure == "new id"))


@pytest.mark.parametrize("again", [("aB", "cD"), ("aBcD",)], ids=["same cut", "another cut"])
@pytest.mark.parametrize("which", ["query", "other"])
def test_only_a_recreated_topic_is_written_again(query, job, which, again):
    job.write("aB", "cD")
    assert_seen(query, "ac")
    assert_seen(job.other, "BD")
    recreate(getattr(job, which))
    for _ in range(2):
        job.write(*again)
    assert_seen(query, "ac")
    assert_seen(job.other, "BD")


def recreate(query):
    query.cluster.delete_topic(query.topic)
    query.cluster.create_topic(query.topic, partitions=PARTITIONS)


def test_a_marker_that_outlives_its_topic_does_not_count(query, job):
    job.options["topic"], group = query.topic, f"odradek-{query.topic}-0"
    job.write("a")
    stored = eventually(lambda: stable(query, group))
    recreate(query)
    eventually(lambda: not fetch_offsets(query.client, group))
    commit_offsets(query.client, group, {place: (each.offset, each.metadata) for place, each in stored.items()})
    job.write("a")
    assert_seen(query, "a")


def test_under_count_a_second_write_in_a_micro_batch_fails_in_every_run(query, job):
    job.options |= COUNT
    for _ in range(2):
        job.properties |= {QUERY_ID: "q", BATCH_ID: "0", "spark.jobGroup.id": str(uuid.uuid4())}
        job.write("ab")
        job.writer.commit([job.task(0, "xy")])  # a retry within the same write
        with pytest.raises(ReplayError, match=r"already written in this run .* its own odradek\.write\.id"):
            job.write("cd", "e")
        assert_seen(query, "ab")
    job.properties |= {BATCH_ID: "1", "spark.jobGroup.id": "named by the program, and the same after a restart"}
    job.write("c")
    job.write("x")
    assert_seen(query, "abc")


def test_dead_letters_are_delivered_with_the_options_of_an_effectively_once_sink(query, job):
    job.prepare("")
    options = _letter_options("dead-letter", {**job.options, "topic": query.topic, "includeTimestamp": "true"})
    for value in "ab":
        write_batches(options, iter([pa.RecordBatch.from_pydict({"value": [value]})]))
    assert_seen(query, "ab")
