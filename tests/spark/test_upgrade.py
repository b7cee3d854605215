"""Archives and streaming checkpoints, written by an earlier release, continue where they stopped."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import uuid

import pytest

import odradek
from odradek.spark_jobs.jobs import archive
from tests.spark.test_byte_limit import produce_in_order
from tests.spark.test_same_rows import source
from tests.support import release_data as data
from tests.support.releases import CLOSING_RELEASE, RELEASES, data_of, source_of

TWO_BATCHES = """
import json, sys
from odradek.spark_jobs.connector.reading.stream import OdradekStreamReader

reader = OdradekStreamReader(json.loads(sys.argv[1]))
end = reader.initialOffset()
for _ in range(2):
    end = reader.latestOffset(end, reader.getDefaultReadLimit())
    print(json.dumps(end))
"""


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


def test_a_stream_that_was_limited_by_bytes_replays_its_last_batch_and_continues(spark, cluster, tmp_path):
    """The source of 0.14.0 plans two batches, of which only the first is committed."""
    sizes = [200, 20_000, 200] * 100
    options = {"subscribe": produce_in_order(cluster, sizes, 3), "startingOffsets": "earliest"}
    options["maxBytesPerTrigger"] = "512k"
    old, checkpoint = source_of(CLOSING_RELEASE, tmp_path / "source"), tmp_path / "checkpoint"
    command = [sys.executable, "-c", TWO_BATCHES, json.dumps(options | {"kafka.bootstrap.servers": cluster.bootstrap})]
    ends = subprocess.check_output(command, cwd=old, env=os.environ | {"PYTHONPATH": str(old)}, text=True).splitlines()
    batch = json.dumps({"batchWatermarkMs": 0, "batchTimestampMs": 0, "conf": {"spark.sql.shuffle.partitions": "2"}})
    files = {f"offsets/{number}": f"v1\n{batch}\n{end}" for number, end in enumerate(ends)}
    files |= {"commits/0": 'v1\n{"nextBatchWatermarkMs":0}', "metadata": json.dumps({"id": str(uuid.uuid4())})}
    for name, text in files.items():
        (checkpoint / name).parent.mkdir(parents=True, exist_ok=True)
        (checkpoint / name).write_text(text)
    batches = []
    records = source(spark, cluster, **options).select("partition", "offset")
    writer = records.writeStream.foreachBatch(lambda rows, _: batches.append(sorted(map(tuple, rows.collect()))))
    writer.trigger(availableNow=True).start(checkpointLocation=str(checkpoint)).awaitTermination()
    first, second = (json.loads(end)[options["subscribe"]] for end in ends)
    unread = [(number, at) for number in range(3) for at in range(first[str(number)], 100)]
    assert batches[0] == [(number, at) for number, at in unread if at < second[str(number)]]
    assert sorted(row for each in batches for row in each) == unread
    assert len(batches) > 1
