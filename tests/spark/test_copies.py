"""A stream, an archive and a mirror go on in the copy of their topic, unless they are ahead of it."""

import shutil

import pytest

from odradek.client.admin.origins import Origin, write_origin
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.jobs import archive, mirror
from odradek.spark_jobs.options.connection import open_cluster
from tests.spark.test_archive_restore import invoke
from tests.spark.test_mirror import commit, committed
from tests.spark.test_same_rows import drain, source
from tests.spark.topics import fill, make_topic, reader, remove_from_checkpoint
from tests.unit.spark_jobs.made_up import read_options

AHEAD = "the query is ahead of the restored or migrated topic"


def replace_by_copy(cluster, topic, end):
    """The copy has the topic's first `end` records, and then ten new ones."""
    with open_cluster({"kafka.bootstrap.servers": cluster.bootstrap}) as client:
        origin_id = client.topic(topic).topic_id
        cluster.delete_topic(topic)
        fill(cluster, make_topic(cluster, 1, name=topic), end, 1)
        write_origin(client, topic, Origin(origin_id))
        write_origin(client, topic, Origin(origin_id, (end,)))
    fill(cluster, topic, 10, 1, first=100)


def numbers(frame):
    return sorted(int(row.headers[0].value) for row in frame.select("headers").collect())


def test_a_stream(spark, cluster, tmp_path):
    topic, behind, ahead = make_topic(cluster, 1), tmp_path / "behind", tmp_path / "ahead"

    def read(checkpoint, **options):
        return drain(source(spark, cluster, subscribe=topic, startingOffsets="earliest", **options), checkpoint)

    fill(cluster, topic, 5, 1)
    read(behind)
    shutil.copytree(behind, ahead)
    remove_from_checkpoint(behind, "commits", 0)
    fill(cluster, topic, 5, 1, first=5)
    read(ahead)
    replace_by_copy(cluster, topic, 7)
    assert read(behind) == list(range(17))
    with pytest.raises(Exception, match=AHEAD):
        read(ahead, **{"odradek.group.id": topic})
    assert committed(cluster, topic) == {}
    assert read(ahead, failOnDataLoss="false") == list(range(7, 17))


def test_an_archive_and_a_mirror(spark, cluster, tmp_path):
    topic = make_topic(cluster, 1)

    def run(name, exit_code=0):
        copy = ["--to", cluster.bootstrap, "--prefix", f"{name}.", "--state", tmp_path / f"{name}-mirror"]
        jobs = {archive: [tmp_path / name], mirror: [*copy, "--groups", topic]}
        return [invoke(job, cluster, *more, "--topics", topic, exit_code=exit_code)[1] for job, more in jobs.items()]

    fill(cluster, topic, 5, 1)
    run("behind")
    fill(cluster, topic, 5, 1, first=5)
    run("ahead")
    replace_by_copy(cluster, topic, 7)
    commit(cluster, topic, topic, {0: 9})
    run("behind")
    expected = [*range(7), *range(100, 110)]
    assert numbers(archive.Archive(spark, str(tmp_path / "behind")).read()) == expected
    assert numbers(reader(spark, cluster, f"behind.{topic}", includeHeaders="true")) == expected
    assert committed(cluster, topic)[f"behind.{topic}", 0] == 9
    assert [f"Error: {AHEAD} {topic}: it has read {topic}-0 up to offset 10" in each for each in run("ahead", 1)] == [
        True
    ] * 2


def test_apache_kafka_has_no_copies(apache):
    topic = make_topic(apache, 1)
    with ClusterMetadata(read_options(**{"kafka.bootstrap.servers": apache.bootstrap})) as metadata:
        assert metadata.origins([topic]) == {}
