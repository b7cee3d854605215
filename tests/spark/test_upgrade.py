"""An archive and its streaming checkpoint, written by an earlier release, continue where they stopped."""

from __future__ import annotations

import pytest

import odradek
from odradek.spark_jobs.jobs import archive
from tests.support import release_data as data
from tests.support.releases import RELEASES, data_of


@pytest.mark.parametrize("release", RELEASES)
def test_an_archive_continues_from_its_checkpoint(spark, tmp_path, release):
    path = str(data_of(release, tmp_path) / "archive")
    partitions = range(data.TOPICS["orders"][0])
    assert archive.Archive(spark, path).read().count() == data.ARCHIVED * len(partitions)
    with odradek.Cluster(data.BROKERS, data.SETTINGS, data_dir=tmp_path) as cluster:
        source = {"kafka.bootstrap.servers": cluster.bootstrap_servers, "subscribe": "orders"}
        archive.run(spark, path, source, None, compact=True)
    rows = archive.Archive(spark, path).read().select("partition", "offset", "key", "value").collect()
    assert sorted(map(tuple, rows)) == [(partition, *record) for partition in partitions for record in data.ORDERS]
