"""Records for the `table` job, and its tables as deltalake and pyiceberg read them."""

import contextlib
import io
import json
from pathlib import Path
from typing import NamedTuple

import fastavro
import pyarrow as pa
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.support.polling import eventually
from tests.support.until_end import until_end

# The Spark version on which each format runs unless another is asked for.
RELEASES = {"delta": "4.2", "iceberg": "4.1"}


class Record(NamedTuple):
    key: bytes | None
    value: bytes | None
    partition: int = 0
    timestamp: int = 1_700_000_000_000


def send(cluster, topic, records, *, abort=False):
    transactional = {"transactional.id": topic} if abort else {"enable.idempotence": True}
    producer = Producer({"bootstrap.servers": cluster.bootstrap, **transactional})
    if abort:
        producer.init_transactions(60)
        producer.begin_transaction()
    errors = []
    for key, value, partition, timestamp in records:
        producer.produce(
            topic,
            value,
            key,
            partition,
            lambda error, _: errors.append(error),
            timestamp=timestamp,
            headers={"h": b"1"},
        )
    assert producer.flush(60) == 0
    assert not any(errors), {str(error) for error in errors if error}
    if abort:
        producer.abort_transaction(60)


def committed_records(cluster, topic):
    """Of a topic with one partition. The marker of a transaction is written some time after its commit returns."""
    config = {"bootstrap.servers": cluster.bootstrap, "group.id": "reads", "enable.partition.eof": True}
    with (
        contextlib.closing(Consumer({**config, "isolation.level": "read_uncommitted"})) as other,
        contextlib.closing(Consumer({**config, "isolation.level": "read_committed"})) as consumer,
    ):
        start = TopicPartition(topic, 0, 0)
        _, end = other.get_watermark_offsets(start, 60)
        eventually(lambda: consumer.get_watermark_offsets(start, 60)[1] >= end, "the end of open transactions")
        consumer.assign([start])
        return until_end(consumer)


class AvroFolder:
    """A directory of schemas for --registry."""

    def __init__(self, path):
        self.path = path
        path.mkdir()

    def register(self, number, **fields):
        """Returns a function that encodes a value of the schema."""
        schema = record("Order", **fields)
        (self.path / f"{number}.avsc").write_text(json.dumps(schema))

        def encode(**value):
            out = io.BytesIO()
            fastavro.schemaless_writer(out, schema, value)
            return b"\0" + number.to_bytes(4) + out.getvalue()

        return encode


def record(name, /, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def read_table(kind, path, s3=None, *, by_files=False):
    """The table as an Arrow table, sorted by partition and offset. No Spark is involved.

    The query engine of `deltalake` cannot read a map whose values have gained a field. With `by_files`, PyArrow reads
    the files of a Delta table, which must be local and have neither partitions nor deletion vectors.
    """
    if kind == "delta":
        from deltalake import DeltaTable, QueryBuilder
        from pyarrow.dataset import dataset

        table = DeltaTable(str(path), storage_options=s3 and s3.delta_options())
        schema = pa.schema(table.schema().to_arrow())
        if by_files:
            rows = dataset(table.file_uris(), schema).to_table()
        else:
            rows = pa.table(QueryBuilder().register("t", table).execute("select * from t").read_all())
        rows = pa.Table.from_pylist(rows.to_pylist(), schema)
    else:
        from pyiceberg.table import StaticTable

        rows = StaticTable.from_metadata(str(path), s3.iceberg_properties() if s3 else {}).scan().to_arrow()
    return rows.sort_by([("_kafka_partition", "ascending"), ("_kafka_offset", "ascending")])


def values(table):
    """The rows without the record's own columns."""
    return table.select([name for name in table.column_names if not name.startswith("_kafka_")]).to_pylist()


def forget_last_commit(path, kind):
    """Leave the checkpoint as a driver does that is killed just after it committed to the table."""
    commits = path / "_odradek_table" / kind / "commits"
    last = max((each for each in commits.iterdir() if each.name.isdigit()), key=lambda each: int(each.name))
    last.unlink()
    last.with_name(f".{last.name}.crc").unlink(missing_ok=True)
    for name in ("version-hint.text", ".version-hint.text.crc"):  # Iceberg replaces its hint after a commit
        (path / "metadata" / name).unlink(missing_ok=True)


def table_command(cluster, kind, path, topic, *more):
    return ["table", path, "--format", kind, "--topics", topic, "-b", cluster.bootstrap, *more]


def sql_name(job, kind, path):
    """The name of the table at a path in the driver's session."""
    return job.call(_sql_name, kind, path)


def _sql_name(spark, kind, path):
    from odradek.spark_jobs.jobs.table import open_table

    return open_table(kind, path, None, spark).name


def way_back(job, kind, path):
    """The statement that will roll the table back to its current version; None if it has none."""
    name = sql_name(job, kind, path)
    if kind == "delta":
        return f"RESTORE {name} TO VERSION AS OF {job.sql(f'DESCRIBE HISTORY {name} LIMIT 1')[0]['version']}"
    rows, catalog = job.sql(f"SELECT snapshot_id FROM {name}.refs"), name.partition(".")[0]
    return f"CALL {catalog}.system.set_current_snapshot('{name}', {rows[0]['snapshot_id']})" if rows else None


def erase_history(job, kind, path):
    """Maintenance by someone else, after which none of the job's commits is in the table's history."""
    job.call(_erase_history, kind, path)


def _erase_history(spark, kind, path):
    from pyspark.sql.functions import lit

    name = _sql_name(spark, kind, path)
    if kind == "iceberg":
        spark.table(name).writeTo(name).overwrite(lit(True))
        catalog = name.partition(".")[0]
        spark.sql(f"CALL {catalog}.system.expire_snapshots('{name}', TIMESTAMP '2999-01-01 00:00:00')").collect()
        assert spark.table(f"{name}.snapshots").count() == 1
        return
    spark.sql(f"ALTER TABLE {name} SET TBLPROPERTIES ('maintained' = 'yes')")
    logs = spark._jvm.org.apache.spark.sql.delta.DeltaLog
    logs.forTable(spark._jsparkSession, path).checkpoint()
    files = [each for each in Path(path, "_delta_log").iterdir() if each.name.lstrip(".")[:20].isdigit()]
    latest = max(each.name.lstrip(".")[:20] for each in files)
    for each in files:
        if each.name.lstrip(".")[:20] < latest:
            each.unlink()
    logs.clearCache()
