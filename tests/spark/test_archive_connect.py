"""`archive` and `restore` as clients of a Spark Connect server."""

from tests.spark.connect import running_connect
from tests.spark.table_driver import SMALL, driver, jar_environment
from tests.spark.topics import fill, make_topic


def test_archive_and_restore(cluster, tmp_path):
    topic, path = make_topic(cluster, 1), tmp_path / "an archive"
    fill(cluster, topic, 20, 1)
    options = ["--topics", topic, "-b", cluster.bootstrap]
    with running_connect(tmp_path, SMALL) as url, driver(tmp_path, jar_environment(), ["--master", url]) as job:
        assert job.run("archive", path, *options, "--option", "maxOffsetsPerTrigger=10") == {
            "batches": 2,
            "files": 2,
            "files_compacted": 1,
            "partitions": [{"topic": topic, "partition": 0, "records": 20, "first": 0, "last": 19, "missing": 0}],
        }
        assert job.run("restore", path, *options, "--to", f"{topic}-new") == {"records": 20, "mismatches": []}
        assert "needs an absolute path on the server" in job.fail("archive", "relative", *options)
    assert len(list(path.glob("topic=*/*/*/*.parquet"))) == 1
