"""What the tasks of a write know about their cluster, and how long they wait for it."""

import contextlib
from types import SimpleNamespace

import pytest

from odradek.network.client.connection_pool import ConnectionPool
from odradek.network.protocol.messages.metadata import MetadataResponse
from odradek.spark_jobs.connector.writing import sink
from odradek.spark_jobs.connector.writing.effectively_once import BATCH_ID
from odradek.spark_jobs.connector.writing.outages import can_abort, look_up
from odradek.spark_jobs.connector.writing.sink import write_batches
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.workers.contact import Contact
from tests.support.spark_tasks import imitate_task

SERVERS = "kafka.bootstrap.servers"


@pytest.fixture
def properties(monkeypatch, tmp_path):
    """They are those of a stream's task."""
    found = {BATCH_ID: "0", "spark.jobGroup.id": "first run"}
    monkeypatch.setenv("SPARK_LOCAL_DIRS", str(tmp_path))
    imitate_task(monkeypatch, SimpleNamespace(getLocalProperty=found.get))
    return found


def test_a_task_without_rows_makes_contact_for_its_own_run(properties, monkeypatch):
    requests = []

    def respond(pool, broker, request, *_, **__):
        requests.append(request)
        return MetadataResponse()

    monkeypatch.setattr(ConnectionPool, "call", respond)
    monkeypatch.setattr(sink, "task", contextlib.nullcontext)
    for _ in range(2):
        write_batches(WriteOptions.parse({SERVERS: "127.0.0.1:1"}), iter([]))
    assert (len(requests), Contact("127.0.0.1:1").is_set()) == (1, True)
    properties["spark.jobGroup.id"] = "second run"
    assert not Contact("127.0.0.1:1").is_set()


@pytest.mark.parametrize(
    ("batch", "block", "expected"),
    [("0", "500", 500), ("0", "90000", 30_000), ("7", None, 30_000), ("7", "90000", 90_000)],
)
def test_the_time_for_an_executors_first_contact(properties, batch, block, expected):
    properties[BATCH_ID], timeouts = batch, []
    options = WriteOptions.parse({SERVERS: "127.0.0.1:1"} | ({"kafka.max.block.ms": block} if block else {}))
    look_up(options, SimpleNamespace(metadata=lambda _, timeout_ms: timeouts.append(timeout_ms)))
    assert timeouts == [expected]


def test_transactions_that_stay_open_are_named(caplog):
    def away(*_):
        raise OSError("no response")

    assert not can_abort(SimpleNamespace(metadata=away), ["a-0", "a-1"])
    assert "a-0, a-1 (no response); read_committed consumers may wait" in caplog.text
