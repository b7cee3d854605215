"""A stream, an archive and a mirror go on in the copy of their topic, unless they are ahead of it."""

import contextlib
import json
import shutil
from unittest import mock

import pytest

from odradek.client.admin.origins import read_origins, write_origin
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.origin_tags import ORIGINAL, Closed
from odradek.spark_jobs.connector.cluster import ClusterMetadata, DataLossError
from odradek.spark_jobs.connector.offsets.planning import to_json
from odradek.spark_jobs.connector.offsets.position import INITIAL, Position
from odradek.spark_jobs.connector.reading.batch import OdradekReader
from odradek.spark_jobs.connector.reading.stream import StreamPlanner
from odradek.spark_jobs.jobs import archive, mirror, restore
from odradek.timer.clock import SystemClock
from tests.spark import connector
from tests.spark.test_archive_restore import invoke
from tests.spark.test_mirror import commit, committed
from tests.spark.test_same_rows import drain, source
from tests.spark.topics import copy_in_place, fill, make_topic, reader, remove_from_checkpoint
from tests.support.cluster import running_cluster
from tests.support.polling import eventually
from tests.unit.spark_jobs.made_up import read_options

AHEAD = "the query is ahead of the restored or migrated topic"
REWIND, KEEP = ({"odradek.ahead.of.copy": each} for each in ("rewind", "keep"))


def replace_by_copy(cluster, topic, end, **fields):
    """The copy has the topic's first `end` records, and then ten new ones."""
    copy_in_place(cluster, topic, end, lambda: fill(cluster, topic, end, 1), **fields)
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


def test_a_query_that_still_names_the_cluster_of_a_closed_topic(cluster, caplog):
    topic = make_topic(cluster, 1)
    fill(cluster, topic, 5, 1)
    with cluster.client() as client:
        write_origin(client, topic, Closed(ORIGINAL, bytes(range(16))))
    given = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic}
    OdradekReader({**given, "startingOffsets": json.dumps({topic: {"0": 5}})}).partitions()  # it finds no rows
    assert f"topic {topic} was closed by a switch" in caplog.text

    def start_after(minutes):
        options, clock = read_options(streaming=True, **given), SystemClock()
        later = mock.Mock(wraps=clock, wall_ms=lambda: clock.wall_ms() + minutes * 60_000)
        with ClusterMetadata(options) as metadata:
            StreamPlanner(options, metadata, later).latest_offset(to_json({(topic, 0): 5}), None)

    start_after(3)
    with pytest.raises(DataLossError, match="was closed by a switch"):
        start_after(6)


def test_queries_hold_no_request_thread_while_zookeeper_is_away(tmp_path):
    zookeeper = EmbeddedZooKeeper(tmp_path / "zookeeper", free_ports(1)[0], tmp_path / "zookeeper.log")
    with contextlib.ExitStack() as stack:
        stack.callback(zookeeper.stop)
        zookeeper.wait_until_ready(SystemClock())
        cluster = stack.enter_context(running_cluster(["odradek"], tmp_path / "cluster", zookeeper.connect))
        topic, client = make_topic(cluster, 1), stack.enter_context(cluster.client())
        fill(cluster, topic, 20, 1)
        zookeeper.stop()

        def is_refused():
            with pytest.raises((ApiError, OSError)) as caught:
                read_origins(client, [topic], is_optional=True)
            return "not connected to ZooKeeper" in str(caught.value)

        eventually(is_refused, "the broker to notice the outage")
        given = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": topic, "maxRecordsPerPartition": "1"}
        options = read_options(streaming=True, **given, startingOffsets="earliest")
        for _ in range(10):  # more than the broker has request threads
            assert len(OdradekReader(given).partitions()) == 20
            with ClusterMetadata(options) as metadata:
                end = StreamPlanner(options, metadata, SystemClock()).latest_offset(INITIAL, None)
            assert Position.parse(end).offsets == {(topic, 0): 20}


def test_a_checkpoint_of_the_connector(spark, cluster, tmp_path):
    connector.require()
    topic, ahead, on_copy = make_topic(cluster, 1), tmp_path / "ahead", tmp_path / "on the copy"

    def read(checkpoint, name="odradek", **options):
        return drain(source(spark, cluster, name, subscribe=topic, startingOffsets="earliest", **options), checkpoint)

    fill(cluster, topic, 10, 1)
    read(ahead, "kafka")
    replace_by_copy(cluster, topic, 7, may_lack=True)
    read(on_copy, "kafka")
    fill(cluster, topic, 1, 1)
    for checkpoint in (ahead, on_copy):
        with pytest.raises(Exception, match=f"the query may be ahead of the restored or migrated topic {topic}"):
            read(checkpoint, failOnDataLoss="false")
    assert (read(ahead, **REWIND), read(on_copy, **KEEP)) == (list(range(7, 18)), [17])
    fill(cluster, topic, 1, 1)
    assert (read(ahead, **{"odradek.group.id": topic}), read(on_copy, **REWIND)) == ([18], [18])


def test_an_archive_and_a_mirror(spark, cluster, tmp_path):
    topic = make_topic(cluster, 1)

    def run(name, *options, exit_code=0):
        copy = ["--to", cluster.bootstrap, "--prefix", f"{name}.", "--state", tmp_path / f"{name}-mirror"]
        jobs = {archive: [tmp_path / name], mirror: [*copy, "--groups", topic]}
        options = [*options, "--topics", topic]
        return [invoke(job, cluster, *more, *options, exit_code=exit_code)[1] for job, more in jobs.items()]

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
    for error, advice in zip(run("ahead", exit_code=1), ("start a new one", "use a new --state"), strict=True):
        assert f"Error: {AHEAD} {topic}: it has read {topic}-0 up to offset 10" in error
        assert advice in error

    # The archive then has offsets 7 to 9 twice, and a restore keeps them apart.
    run("ahead", "--option", "odradek.ahead.of.copy=rewind")
    expected = [*range(10), *range(100, 110)]
    assert numbers(reader(spark, cluster, f"ahead.{topic}", includeHeaders="true")) == expected
    invoke(restore, cluster, tmp_path / "ahead", "--to", f"{topic}-again")
    restored = reader(spark, cluster, f"{topic}-again", includeHeaders="true").orderBy("offset").collect()
    assert [int(row.headers[0].value) for row in restored] == expected
    assert committed(cluster, topic)[f"{topic}-again", 0] == expected.index(102)


def test_apache_kafka_has_no_copies(apache):
    topic = make_topic(apache, 1)
    with ClusterMetadata(read_options(**{"kafka.bootstrap.servers": apache.bootstrap})) as metadata:
        assert metadata.origins([topic]) == {}
