"""Runs a scenario with the given formats, on topics and a checkpoint of its own."""

import contextlib
import tempfile
import uuid
from pathlib import Path
from typing import NamedTuple

from odradek.timer.polling import wait_until
from tests.spark.differential.topics import Topics
from tests.spark.topics import remove_from_checkpoint
from tests.support.cluster import CLOCK

CRASH = "the scenario's crash"
TRIGGERS = {
    "availableNow": {"availableNow": True},
    "once": {"once": True},
    "processingTime": {"processingTime": "100 milliseconds"},
}


class Outcome(NamedTuple):
    """After one step: the rows of each batch so far that had any, and the step's error."""

    batches: list
    error: str | None
    has_batch_0: bool = True
    has_commit: bool = True

    @property
    def rows(self):
        return sorted(row for batch in self.batches for row in batch)


def run(spark, cluster, scenario, formats):
    """The outcome of each step."""
    prefix = f"d{scenario.seed}-{uuid.uuid4().hex[:8]}-"
    options = {name: value.replace("@", prefix) for name, value in scenario.options.items()}
    options["kafka.bootstrap.servers"] = cluster.bootstrap
    with contextlib.closing(Topics(cluster, prefix)) as topics, tempfile.TemporaryDirectory() as directory:
        kind = _Stream if scenario.streaming else _Batch
        query = kind(spark, scenario, options, topics, Path(directory))
        outcomes = []
        for step, name in zip(scenario.steps, formats, strict=True):
            topics.apply(step.changes)
            outcomes.append(query.run(step, name))
        return outcomes


def _rows(frame):
    """Without the prefix of the topic, and in a form that can be sorted."""
    return sorted((row.topic[-1], row.partition, row.offset, repr(row[:2] + row[5:])) for row in frame.collect())


def _message(error):
    """Without stack traces."""
    text = str(error).partition("=== Streaming Query ===")[0].rpartition("terminated with exception:")[2]
    return " ".join(line for line in text.strip().splitlines() if not line.startswith(("\t", " ")))[:1200]


class _Query:
    def __init__(self, spark, scenario, options, topics, directory):
        self.spark = spark
        self.is_sql = scenario.sql
        self.options = options
        self.topics = topics
        self.directory = directory
        self.view = f"v{uuid.uuid4().hex}"


class _Batch(_Query):
    """One DataFrame or view, used again by every step."""

    frame = None

    def run(self, step, name):
        try:
            if self.frame is None:
                self.frame = self._load(name)
            if self.is_sql:
                return Outcome([_rows(self.spark.sql(f"SELECT * FROM {self.view} WHERE {step.condition}"))], None)
            return Outcome([_rows(self.frame.where(step.condition))], None)
        except Exception as error:
            return Outcome([], _message(error))

    def _load(self, name):
        if not self.is_sql:
            return self.spark.read.format(name).options(**self.options).load()
        options = ", ".join(f"`{key}` '{value}'" for key, value in self.options.items())
        return self.spark.sql(f"CREATE TEMPORARY VIEW {self.view} USING {name} OPTIONS ({options})")


class _Stream(_Query):
    """The sink keeps one result for each batch id, as a transactional one does."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.written = {}

    def run(self, step, name):
        self.step, self.with_rows, self.crashed = step, 0, None
        self.pending = list(step.after_first_batch)
        error = None
        try:
            self._run_query(name)
        except Exception as failure:
            error = None if self.crashed is not None and CRASH in str(failure) else _message(failure)
        if self.crashed is not None and step.crash.when == "unplanned":
            remove_from_checkpoint(self.directory, "offsets", self.crashed)
        self.topics.apply(self.pending)
        logged = [(self.directory / log / "0").exists() for log in ("offsets", "commits")]
        return Outcome([rows for _, rows in sorted(self.written.items()) if rows], error, *logged)

    def _run_query(self, name):
        frame = self.spark.readStream.format(name).options(**self.options | self.step.options).load()
        if self.is_sql:
            frame.createOrReplaceTempView(self.view)
            frame = self.spark.sql(f"SELECT * FROM {self.view}")
        writer = frame.writeStream.foreachBatch(self._write).option("checkpointLocation", str(self.directory))
        query = writer.trigger(**TRIGGERS[self.step.trigger]).start()
        try:
            if self.step.trigger == "processingTime":
                query.processAllAvailable()
            else:
                assert wait_until(lambda: not query.isActive, CLOCK, 240_000, 200), "the query did not end"
                query.awaitTermination()
        finally:
            query.stop()

    def _write(self, frame, batch):
        rows = _rows(frame)
        self.with_rows += bool(rows)
        crash = self.step.crash
        is_crash = crash is not None and (bool(rows) and self.with_rows == crash.nth if crash.nth else batch == 0)
        # A batch that an earlier run planned cannot become unplanned.
        if is_crash and crash.when == "unplanned" and batch in self.written:
            is_crash = False
        if is_crash and crash.when != "written":
            self.written.setdefault(batch, [])
        else:
            self.written[batch] = rows
        if is_crash:
            self.crashed = batch
            raise RuntimeError(CRASH)
        if rows:
            pending, self.pending = self.pending, []
            self.topics.apply(pending)
