"""Jobs as users deploy them: with the headers that they read, with changed columns, from threads, and for long."""

from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import pyarrow as pa
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.serialization import SerializationContext

from odradek.frames.schemas.encoding.derived import derived_schema
from odradek.schemas.errors import UnsupportedSchemaError
from odradek.schemas.framing import frame_head
from odradek.spark_jobs.schemas import from_schema_registry, to_schema_registry
from tests.spark.test_typed_writes import SMALL, chosen, deserializer, sink
from tests.spark.topics import fill, in_order, make_topic, reader, stored_batches


def test_the_header_of_the_former_schema_is_removed(spark, cluster, shared_registry):
    topic, url = make_topic(cluster, 1), shared_registry.url
    prefix = frame_head(chosen(shared_registry, f"{topic}-in", pa.struct({"n": pa.int32()}), SMALL).id)
    others = [("trace", b"t"), ("__key_schema_id", prefix)]
    given = [(b"\x52", [("__value_schema_id", prefix), *others]), (prefix + b"\x02", None)]
    records = spark.createDataFrame(given, "value binary, headers array<struct<key:string,value:binary>>").coalesce(1)
    typed = from_schema_registry(records, url, subject=f"{topic}-in")
    for factor in ("1.0", "1.50"):
        rows = typed.selectExpr(f"named_struct('n', value.n * {factor}) AS value", "headers")
        encoded = to_schema_registry(rows, url, subject=f"{topic}-value", register=True)
    encoded.write.format("odradek").options(**sink(cluster, topic)).save()
    written, read = (
        in_order(reader(spark, cluster, topic, includeHeaders="true").collect()),
        deserializer("avro", url, ""),
    )
    headers = [[(key, bytes(value)) for key, value in each.headers or ()] for each in written]
    assert headers == [others, []]
    found = read(bytes(written[0].value), SerializationContext(topic, "value", headers[0]))
    assert found["n"].as_tuple() == Decimal("61.5").as_tuple()


def test_a_registry_keeps_a_fields_number_through_a_rollback(shared_registry):
    client, subject = SchemaRegistryClient({"url": shared_registry.url}), "rolled-back"
    client.set_compatibility(subject, "FULL_TRANSITIVE")

    def deploy(names):
        kind = pa.struct({"price": pa.decimal128(9, 2), **dict.fromkeys(names, pa.int64())})
        return chosen(shared_registry, subject, kind, name="protobuf")

    assert [deploy("a"), deploy("ab")] == [deploy("a"), deploy("ab")]
    client.delete_version(subject, 2)
    assert "c = 4;" in deploy("ac").text
    assert "b = 3;" in deploy("abc").text


def test_deleting_a_version_settles_a_conflict(shared_registry):
    client, subject = SchemaRegistryClient({"url": shared_registry.url}), "two-scales"
    for kind in (pa.struct({"x": pa.decimal128(9, scale)}) for scale in (2, 4)):
        registered = chosen(shared_registry, subject, kind, derived_schema("AVRO", kind, None))
        assert chosen(shared_registry, subject, kind) == registered
    wider = pa.struct({"x": pa.decimal128(9, 3), "y": pa.string()})
    chosen(shared_registry, subject, pa.struct({"y": pa.string()}))  # or the latest version would decide on x
    with pytest.raises(UnsupportedSchemaError, match="field x: its scale is 2 in version 1 and 4 in version 2"):
        chosen(shared_registry, subject, wider)
    client.delete_version(subject, 1)
    assert '"scale":4' in chosen(shared_registry, subject, wider).text.replace(" ", "")
    client.delete_subject(subject)
    first, second = (chosen(shared_registry, subject, each) for each in (wider, pa.struct([wider[0]])))
    assert all('"scale":3' in each.text.replace(" ", "") for each in (first, second))


def in_new_thread(function):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function).result()


def test_reads_writes_and_streams_work_from_any_thread(spark, cluster, tmp_path):
    first, second = make_topic(cluster, 1), make_topic(cluster, 1)
    rows = spark.range(0, 5, 1, 1).selectExpr("string(id) AS value")
    in_new_thread(rows.write.format("odradek").options(**sink(cluster, first)).save)
    source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": first, "startingOffsets": "earliest"}
    records = in_new_thread(spark.readStream.format("odradek").options(**source).load)
    writer = records.writeStream.format("odradek").options(**sink(cluster, second), checkpointLocation=str(tmp_path))
    in_new_thread(writer.trigger(availableNow=True).start).awaitTermination()
    assert in_new_thread(lambda: reader(spark, cluster, second).count()) == 5


def test_a_stream_takes_a_producer_id_for_each_worker_and_not_for_each_task(spark, cluster, tmp_path):
    first, second = make_topic(cluster, 4), make_topic(cluster, 1)
    fill(cluster, first, 40, 4)
    source = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": first, "startingOffsets": "earliest"}
    records = spark.readStream.format("odradek").options(**source, maxOffsetsPerTrigger=4).load().select("value")
    writer = records.writeStream.format("odradek").options(**sink(cluster, second), checkpointLocation=str(tmp_path))
    writer.trigger(availableNow=True).start().awaitTermination()
    batches = stored_batches(cluster, second)
    assert len(batches) == 40
    # Spark rotates its idle workers, and each may replace its client once.
    assert len({each.producer_id for each in batches}) <= 16
