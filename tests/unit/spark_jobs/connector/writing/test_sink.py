"""Options and schemas of a write, and the spreading of rows over partitions."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np
import pyarrow as pa
import pytest

pytest.importorskip("pyspark.sql.datasource")

from pyspark.sql.types import StructType

from odradek.client.outgoing import Batch
from odradek.frames.records.columns import HEADERS_TYPE, timestamps
from odradek.frames.records.encoder import RowError, encode_batches
from odradek.frames.records.timestamps import with_header
from odradek.spark_jobs.connector.writing.sink import OdradekWriter, _Spread
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import Partition
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.source import OdradekDataSource
from tests.unit.frames.records.test_encoder import records_of

BASE = {"kafka.bootstrap.servers": "h:1"}


def schema(text: str) -> StructType:
    """A schema of ``name type`` pairs without a running Spark."""
    found = StructType()
    for pair in text.split(", "):
        name, type_ = pair.split(" ")
        found = found.add(name, type_)
    return found


@pytest.mark.parametrize(
    ("columns", "options", "cure"),
    [
        ("value string", {}, "topic is missing"),
        ("key string, topic string", {}, "'value' is missing"),
        ("value integer, topic string", {}, "string or binary"),
        ("value string, key integer, topic string", {}, "'key' has type int"),
        ("value string, topic integer", {}, "'topic' has type int"),
        ("value string, partition string", {"topic": "t"}, "must be integer"),
        ("value string, headers string", {"topic": "t"}, "array<struct<key:string,value:binary>>"),
        ("value string", {"topic": "a/b"}, "not a valid topic name"),
        ("value string", {"topic": "t", "kafka.acks": "0"}, "hide lost records"),
        ("value string", {"topic": "t", "kafka.acks": "1", "kafka.enable.idempotence": "true"}, "remove one"),
        ("value string", {"topic": "t", "kafka.compression.type": "rar"}, "zstd"),
        ("value string", {"topic": "t", "kafka.value.serializer": "x"}, "DataFrame"),
        ("value string", {"topic": "t", "includeTimestamp": "true"}, "column 'timestamp'"),
    ],
)
def test_wrong_schemas_and_options_name_the_cure(columns: str, options: dict[str, str], cure: str) -> None:
    with pytest.raises(OptionError, match=cure):
        OdradekWriter({**BASE, **options}, schema(columns), False)


def test_overwriting_is_refused() -> None:
    with pytest.raises(OptionError, match="append"):
        OdradekWriter({**BASE, "topic": "t"}, schema("value string"), True)


class Recorder:
    """Stands for the producer: three partitions in every topic."""

    def __init__(self) -> None:
        self.sent: dict[Partition, int] = {}

    def partition_count(self, topic: str) -> int:
        return 3

    def send(self, partition: Partition, batches: Iterable[Batch]) -> None:
        self.sent[partition] = self.sent.get(partition, 0) + sum(batch.count for batch in batches)


def spread(table: dict[str, pa.Array], **options: str) -> dict[Partition, int]:
    recorder = Recorder()
    _Spread(WriteOptions.parse({**BASE, **options}), recorder).send(pa.RecordBatch.from_pydict(table), 5)  # type: ignore[arg-type]
    return recorder.sent


VALUES = pa.array([b"x"] * 4, pa.binary())


def test_topics_by_column_and_by_option() -> None:
    topics = pa.array(["a", "b", "a", "b"])
    partitions = pa.array([0, 1, 2, 1], pa.int32())
    table = {"value": VALUES, "topic": topics, "Partition": partitions}
    assert spread(table) == {("a", 0): 1, ("a", 2): 1, ("b", 1): 2}
    assert spread(table, topic="c") == {("c", 0): 1, ("c", 1): 2, ("c", 2): 1}


def test_keys_decide_and_the_column_overrides() -> None:
    keys = pa.array([b"21", b"foobar", b"21", None], pa.binary())
    by_key = [(-973932308 & 0x7FFFFFFF) % 3, (-790332482 & 0x7FFFFFFF) % 3]
    partitions = pa.array([None, None, 2, 0], pa.int32())
    expected: dict[Partition, int] = {}
    for target in (by_key[0], by_key[1], 2, 0):
        expected["t", target] = expected.get(("t", target), 0) + 1
    assert spread({"key": keys, "value": VALUES, "partition": partitions}, topic="t") == expected


def test_rows_without_key_fill_one_batch_after_the_other() -> None:
    assert len(spread({"value": VALUES}, topic="t")) == 1
    assert sorted(spread({"value": VALUES}, topic="t", **{"kafka.batch.size": "30"}).values()) == [1, 1, 2]


def test_rows_that_can_not_be_sent() -> None:
    with pytest.raises(RowError, match="null topic"):
        spread({"value": VALUES, "topic": pa.array(["a", None, "a", "a"])})
    with pytest.raises(RowError, match="a row specifies partition 3"):
        spread({"value": VALUES, "partition": pa.array([0, 1, 2, 3], pa.int32())}, topic="t")


@pytest.mark.parametrize("pairs", [None, [{"key": "h", "value": b"1"}]])
def test_any_timestamp_is_written_as_it_was_read(pairs):
    times = np.array([5, 17 * 10**17, -1, 0, 2**63 - 1, 6])
    headers = pa.array([None, pairs, pairs, None, None, pairs], HEADERS_TYPE)
    read = pa.record_batch({"value": [b"v"] * 6, "timestamp": timestamps(times), "headers": headers})
    read = with_header(read, times)
    assert read["headers"].is_valid().true_count == (4 if pairs else 2)
    spreading = _Spread(WriteOptions.parse({**BASE, "topic": "t", "includeTimestamp": "true"}), Recorder())
    columns = spreading._columns({name: read[name][1:] for name in read.schema.names}, 5, 99)
    written = []
    for batch in encode_batches(columns, np.arange(5), 10_000, 0):
        batch.stamp(7, 1, 0)
        written += [(time, len(found)) for _, _, found, time in records_of(batch.data)]
    assert written == [(time, len(each or ())) for time, each in zip(times, headers.to_pylist(), strict=True)][1:]


def test_a_key_column_that_the_connector_would_ignore_is_warned_of_once(caplog):
    for name in ("key", "Key", "Key"):
        OdradekDataSource({**BASE, "topic": "t"}).streamWriter(schema(f"{name} string, value string"), False)
    (warning,) = caplog.messages
    assert "'Key' is taken for the record's key" in warning
