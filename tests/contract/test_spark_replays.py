"""A write is skipped only if it is a replay, and an error's advice loses no row. Task by task, as Spark would run."""

import json

import pytest

from odradek.network.client.group_offsets import commit_offsets, fetch_offsets
from odradek.spark_jobs.connector.writing.effectively_once import BATCH_ID
from odradek.spark_jobs.connector.writing.replays import ReplayError
from tests.contract.test_spark_aborts import assert_seen, drivers, query  # noqa: F401
from tests.contract.test_spark_sink import Query

# ruff: noqa: F811

CHECK = "odradek.replay.check"


def refusal(driver, *tasks):
    with pytest.raises(ReplayError) as failure:
        driver.write(*tasks)
    return str(failure.value)


@pytest.mark.parametrize("check", ["content", "count"])
@pytest.mark.parametrize("is_stream", [True, False], ids=["sink", "foreachBatch"])
def test_a_write_to_another_topic_is_no_replay(query, drivers, check, is_stream):
    driver, other = drivers(is_stream), Query(query.cluster, query.client)
    driver.options[CHECK] = check
    driver.write("ab")
    driver.options["topic"] = other.topic
    message = refusal(driver, "ab")
    assert f"committed to topic {query.topic}, but these rows are for topic {other.topic}" in message
    assert "give this write its own odradek.write.id" in message
    assert CHECK not in message
    driver.options["odradek.write.id"] = "second"
    driver.write("ab")
    assert_seen(other, "ab")


def test_the_count_is_advised_only_to_a_streams_own_sink(query, drivers):
    sink, in_batches, job = drivers(), drivers(False), drivers(False).as_job(f"job-{query.topic}")
    sink.write("ab")
    job.write("cd")
    for other in (in_batches, job):
        message = refusal(other, "xy")
        assert ("its own odradek.write.id" in message, CHECK in message) == (True, False)
    assert f"{CHECK}=count" in refusal(sink, "xy")
    for each in (sink, job):
        each.options[CHECK] = "count"
        each.write("xy")
    assert_seen(query, "abcd")


@pytest.mark.parametrize("check", ["content", "count"])
def test_beside_a_stream_only_a_checksum_or_a_batch_number_proves_a_replay(query, drivers, check):
    driver = drivers(False).as_job(query.topic)
    driver.options[CHECK] = check
    driver.properties["odradek.beside.stream"] = "true"
    driver.write("ab")
    driver.write("ba")
    for rows in ("cd", "c", ""):
        message = refusal(driver, rows)
        assert ("set odradek.batch.id to the batch id" in message, CHECK in message) == (True, False)
    driver.options["odradek.batch.id"] = "1"
    driver.write("cd")
    assert_seen(query, "abcd")


def test_a_marker_without_the_topic_option_is_judged_by_its_count(query, drivers):
    driver, other, group = drivers(), Query(query.cluster, query.client), f"odradek-{query.topic}-0"
    marker = json.dumps({"records": 2, "checksum": 1, "tasks": 0})
    commit_offsets(query.client, group, {(query.topic, 0): (1, marker)})
    assert CHECK not in refusal(driver, "ab")  # a copy of the checkpoint may have written elsewhere
    driver.options |= {"topic": other.topic, CHECK: "count"}
    driver.write("ab")
    assert_seen(other, "")
    driver.properties[BATCH_ID] = "1"
    driver.write("c")
    assert_seen(other, "c")
    driver.write("d")
    assert_seen(other, "c")
    assert fetch_offsets(query.client, group)[other.topic, 0].offset == 2


def test_a_copy_of_the_checkpoint_is_named_when_it_stops_the_original(query, drivers):
    original, copy, other = drivers(), drivers(), Query(query.cluster, query.client)
    copy.options["topic"], copy.properties[BATCH_ID] = other.topic, "2"
    copy.write("x")
    message = refusal(original, "a")
    assert f"already written to topic {other.topic}. The checkpoint was rolled back, or a copy of it has run" in message
    original.options["odradek.write.id"] = "original"
    original.write("a")
    assert_seen(query, "a")


def test_a_task_names_the_write_whose_id_collides(query, drivers):
    drivers(False).as_job(f"{query.topic}-1").write("a")
    message = refusal(drivers(False).as_job(query.topic), "", "b")
    assert f"the writes odradek-{query.topic} and odradek-{query.topic}-1 collide" in message


def test_a_driver_leaves_the_marker_of_a_write_whose_id_collides(query, drivers, caplog):
    for _ in range(2):
        drivers(False).as_job(query.topic).write("a", "b")
        drivers(False).as_job(f"{query.topic}-1").write("c")
    assert caplog.text.count(f"the writes odradek-{query.topic} and odradek-{query.topic}-1 collide") == 1
    assert_seen(query, "abc")


def test_an_executor_warns_once_of_speculation(drivers, caplog):
    driver = drivers()
    driver.write("a")
    assert "spark.speculation" not in caplog.text
    driver.properties |= {"spark.speculation": "true", BATCH_ID: "1"}
    driver.write("a", "b")
    assert caplog.text.count("one slow task can fail the job") == 1
