"""Archives restore whole: after compaction, also by earlier releases, and without aborted transactions."""

import json
import threading

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource

from odradek.spark_jobs.driver import batches
from odradek.spark_jobs.jobs import archive, restore
from odradek.spark_jobs.tables.formats.delta import COLUMNS
from tests.spark.topics import fill, make_topic, reader

INFERENCE = "spark.sql.sources.partitionColumnTypeInference.enabled"
THREE_AM = 1_700_017_200  # 2023-11-15 03:00 UTC


@pytest.fixture(autouse=True)
def new_session_settings(spark):
    """As in a new job. Reading an archive turns the inference off for the rest of a session."""
    zone = spark.conf.get("spark.sql.session.timeZone")
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    spark.conf.unset(INFERENCE)
    yield
    spark.conf.set("spark.sql.session.timeZone", zone)


def invoke(job, cluster, *arguments, exit_code=0):
    done = CliRunner().invoke(job.main, [*map(str, arguments), "-b", cluster.bootstrap, "--json"])
    assert done.exit_code == exit_code, (done.output, done.exception)
    return json.loads(done.stdout) if exit_code == 0 else None, done.stderr


def write_batch(spark, stored, batch, topics):
    """Five records of each topic, at 03:00."""
    rows = spark.range(batch * 5, batch * 5 + 5, 1, 1).selectExpr(
        "id", f"explode(array({', '.join(map(repr, topics))})) as topic"
    )
    columns = ["binary(topic) as key", "binary(string(id)) as value", "topic", "0 as partition", "id as offset"]
    columns += [f"timestamp_seconds({THREE_AM}) as timestamp", "0 as timestampType"]
    stored.write_batch(rows.selectExpr(*columns, "cast(null as array<struct<key:string,value:binary>>) headers"), batch)


def compact_as_earlier_releases(spark, stored, path):
    spark.conf.unset(INFERENCE)
    for directory in sorted(path.glob("topic=*/*/*")):
        files = sorted(directory.glob("*.parquet"))
        if len(files) > 1:
            frame = spark.read.option("basePath", str(path)).parquet(*map(str, files)).coalesce(1)
            stored._commit(f"compact-{files[0].stem}", frame, [str(each.relative_to(path)) for each in files])


def directories(path):
    return sorted(f"{each.parts[-4]}/{each.parts[-2]}" for each in path.glob("topic=*/*/*/*.parquet"))


def counts(frame):
    """By the topic that the archive reports, the topic that the key names, and the hour."""
    rows = frame.groupBy("topic", "key", "hour").count().collect()
    return {(row.topic, row.key.decode(), row.hour): row["count"] for row in rows}


def test_compaction_keeps_hours_and_topic_names(spark, tmp_path):
    topics = ["000", "1.50", "__HIVE_DEFAULT_PARTITION__"]
    path = tmp_path / "a b`[c]{d}"
    stored = archive.Archive(spark, str(path))
    for batch in range(2):
        write_batch(spark, stored, batch, topics)
    assert stored.compact() == 3
    assert directories(path) == [f"topic={name}/hour=03" for name in topics]
    assert counts(stored.read()) == {(name, name, "03"): 10 for name in topics}


def test_an_archive_that_an_earlier_release_rewrote(spark, cluster, tmp_path):
    stored = archive.Archive(spark, str(tmp_path))
    for batch in range(6):
        write_batch(spark, stored, batch, ["000"])
        if batch in (1, 3):
            compact_as_earlier_releases(spark, stored, tmp_path)
    compact_as_earlier_releases(spark, stored, tmp_path)
    assert set(directories(tmp_path)) == {"topic=0/hour=3"}
    result, said = invoke(restore, cluster, tmp_path, "--topics", "000", "--where", "hour = '03'")
    assert result == {"records": 30, "mismatches": []}
    assert "created topic 000" in said
    assert sorted(int(row.value) for row in reader(spark, cluster, "000").collect()) == list(range(30))
    stored.compact()
    assert directories(tmp_path) == ["topic=000/hour=03"]
    assert counts(stored.read()) == {("000", "000", "03"): 30}


def test_topics_that_an_earlier_release_merged_are_reported(spark, cluster, tmp_path):
    stored = archive.Archive(spark, str(tmp_path))
    for batch in range(2):
        write_batch(spark, stored, batch, ["07", "007"])
    for _ in range(2):
        compact_as_earlier_releases(spark, stored, tmp_path)
    assert directories(tmp_path) == ["topic=7/hour=3"]
    for arguments in ([], ["--topics", "07", "--to", "merged"]):
        assert (
            "merged records of the topics 007 and 07" in invoke(restore, cluster, tmp_path, *arguments, exit_code=1)[1]
        )
    assert stored.repair() == 1
    result, said = invoke(restore, cluster, tmp_path, "--topics", "07,007", "--to", "merged", "--no-verify")
    assert result == {"records": 20}
    assert "cannot be told apart" in said


def test_an_interrupted_compaction_is_read_without_duplicates(spark, tmp_path, monkeypatch):
    stored = archive.Archive(spark, str(tmp_path))
    for batch in range(2):
        write_batch(spark, stored, batch, ["t"])

    def crash(name):
        raise InterruptedError(name)

    monkeypatch.setattr(stored.files, "delete", crash)
    with pytest.raises(InterruptedError):
        stored.compact()
    assert len(directories(tmp_path)) == 3
    assert counts(stored.read()) == {("t", "t", "03"): 10}


def test_aborted_transactions_are_left_out(spark, cluster, tmp_path, monkeypatch):
    """The first run reads uncommitted records, as earlier releases did, and stops inside a transaction."""
    topic = make_topic(cluster, 1)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": topic})
    producer.init_transactions(60)

    def begin(value):
        producer.begin_transaction()
        producer.produce(topic, value)
        assert producer.flush(60) == 0

    begin(b"open")
    invoke(archive, cluster, tmp_path, "--topics", topic, "--option", "KAFKA.isolation.level=read_uncommitted")
    waiting = threading.Event()

    def end_transactions(text):
        if "waiting for an open transaction" in text:
            waiting.set()
            producer.commit_transaction(60)
            begin(b"aborted")
            producer.abort_transaction(60)
            begin(b"committed")
            producer.commit_transaction(60)

    monkeypatch.setattr(batches, "say", end_transactions)
    invoke(archive, cluster, tmp_path, "--topics", topic, "--no-compact")
    assert waiting.is_set()
    rows = archive.Archive(spark, str(tmp_path)).read().collect()
    assert sorted(bytes(row.value) for row in rows) == [b"committed", b"open"]


def test_an_empty_topic_then_a_restore_to_a_new_one(spark, cluster, tmp_path):
    topic, small = make_topic(cluster, 4), make_topic(cluster, 1)
    assert "there is no archive" in invoke(restore, cluster, tmp_path, exit_code=1)[1]
    assert invoke(archive, cluster, tmp_path, "--topics", topic)[0]["partitions"] == []
    assert invoke(restore, cluster, tmp_path) == (
        {"records": 0},
        "warning: nothing was restored: the archive is empty\n",
    )
    fill(cluster, topic, 30)  # the last partition stays empty
    invoke(archive, cluster, tmp_path, "--topics", topic)
    stored = archive.Archive(spark, str(tmp_path)).read()
    assert stored.dtypes == spark.createDataFrame([], COLUMNS).dtypes
    new = f"{topic}-new"
    result, said = invoke(restore, cluster, tmp_path, "--to", new, "--topics", f"{topic},typo")
    assert result == {"records": 30, "mismatches": []}
    assert f"no records of typo; archived: {topic}" in said
    cluster.wait_topic(new, 4)
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    assert len(admin.list_topics(new, 30).topics[new].partitions) == 4
    (configs,) = admin.describe_configs([ConfigResource("topic", new)]).values()
    assert configs.result(30)["retention.ms"].value == "-1"
    assert "has 1 partition and the archive has 4" in invoke(restore, cluster, tmp_path, "--to", small, exit_code=1)[1]
    result, said = invoke(restore, cluster, tmp_path, "--where", "hour = '99'")
    assert result == {"records": 0}
    assert "no archived record matches --where hour = '99'" in said
