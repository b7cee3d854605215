"""Effectively-once writes of a user with few ACLs: their abort, and the replay of what an earlier release began."""

import json
import uuid

import pytest
from confluent_kafka.admin import AclBinding, AclBindingFilter, AdminClient, NewTopic

from odradek.network.client.group_offsets import fetch_offsets
from odradek.spark_jobs.options.write import WriteOptions
from tests.spark.programs import NUMBERS, running
from tests.spark.test_effectively_once import ONCE
from tests.spark.test_secured import secured  # noqa: F401
from tests.spark.topics import open_on
from tests.support.cluster import CLOCK
from tests.support.releases import CLAIMS_RELEASE, source_of

# ruff: noqa: F811

pytestmark = pytest.mark.timeout(600)

HALT = """
import pathlib, time
_real_resumed = _resumed

def _resumed(client, clock, options, task):
    if (task.place.batch, task.place.task) == ({batch}, 1) and not pathlib.Path({file!r}).exists():
        pathlib.Path({file!r}).touch()
        time.sleep(120)
    return _real_resumed(client, clock, options, task)
"""
"""Appended to a release's module, this halts its driver once between the commits of two tasks."""


class Writer:
    """Bob, who may write to one new topic."""

    def __init__(self, secured):
        self.topic = f"rows-{uuid.uuid4().hex[:8]}"
        self._admin, self._login, self._grants = AdminClient(secured.client("admin")), secured.options("bob"), []
        self._admin.create_topics([NewTopic(self.topic, 1, 1)])[self.topic].result(30)
        self.options = {**self._login, "topic": self.topic, "odradek.write.id": self.topic, **ONCE}
        admin = WriteOptions.parse(secured.options("admin"))
        self.client = admin.client.open(admin.bootstrap_servers, "admin", admin.security, CLOCK)

    def grant(self, prefix):
        rows = [("TOPIC", self.topic, "READ"), ("TOPIC", self.topic, "WRITE")]
        rows += [("GROUP", prefix, "READ"), ("TRANSACTIONAL_ID", prefix, "WRITE")]
        self._grants = [(kind, name, "PREFIXED", "User:bob", "*", operation, "ALLOW") for kind, name, operation in rows]
        for each in self._admin.create_acls([AclBinding(*each) for each in self._grants]).values():
            each.result(30)

    def close(self):
        self.client.close()
        for each in self._admin.delete_acls([AclBindingFilter(*each) for each in self._grants]).values():
            each.result(30)

    def seen(self, spark):
        options = {**self._login, "subscribe": self.topic, "kafka.isolation.level": "read_committed"}
        return sorted(bytes(row.value).decode() for row in spark.read.format("odradek").load(**options).collect())


@pytest.fixture
def writer(secured):
    made = Writer(secured)
    yield made
    made.close()


def test_a_failed_job_aborts_with_acls_for_only_its_write_id(spark, writer):
    writer.grant(f"odradek-{writer.topic}")
    numbers = spark.range(0, 60, 1, 3)
    # The last task starts only when one of the others has prepared its transaction.
    failing = numbers.selectExpr("if(id = 59, string(raise_error('a bad row')), string(id)) value")
    with pytest.raises(Exception, match="a bad row"):
        failing.write.format("odradek").save(**writer.options)
    assert open_on(writer.client, writer.topic) == []
    numbers.selectExpr("string(id) value").write.format("odradek").save(**writer.options)
    assert writer.seen(spark) == NUMBERS


@pytest.mark.parametrize(
    ("kind", "check", "prefix", "batch"),
    [
        ("sink", "content", "odradek-", 1),
        ("foreachBatch", "count", "odradek-", 1),
        ("job", "content", "odradek-{}", 0),
    ],
)
def test_what_a_release_has_half_committed_is_replayed_exactly(spark, writer, tmp_path, kind, check, prefix, batch):
    writer.grant(prefix.format(writer.topic))
    options = {**writer.options, "odradek.replay.check": check}
    release, halted = source_of(CLAIMS_RELEASE, tmp_path / "release"), tmp_path / "halted"
    with (release / "spark_jobs/_writing/effectively_once.py").open("a") as module:
        module.write(HALT.format(batch=batch, file=str(halted)))
    with running(tmp_path, kind, options, source=release) as program:
        program.run_until(halted.exists)
    (left,) = open_on(writer.client, writer.topic)
    (marker,) = fetch_offsets(writer.client, f"{left.removesuffix('-1')}-0", stable=True).values()
    assert (marker.offset, json.loads(marker.metadata)["tasks"]) == (batch + 1, 0)
    assert bool(fetch_offsets(writer.client, f"{left}:claim")) == (kind != "job")
    with running(tmp_path, kind, options) as program:
        program.finish()
        assert "open" not in program.log()
    assert (open_on(writer.client, writer.topic), writer.seen(spark)) == ([], NUMBERS)
    if kind == "job":  # a return to the release finds markers that it can read
        with running(tmp_path, kind, options, source=release) as program:
            program.finish()
        assert writer.seen(spark) == NUMBERS
