"""`to_schema_registry` in Spark, read by Confluent's own deserializers."""

import json
from datetime import UTC, datetime
from decimal import Decimal

import pyarrow as pa
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format, message_factory
from pyspark.sql import Observation

from odradek.frames.schemas.encoding.choice import Choice
from odradek.schemas.errors import RegistryError, UnsupportedSchemaError
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import HttpRegistry
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.schemas import from_schema_registry, to_schema_registry
from tests.spark.topics import fill, in_order, make_topic, reader

AT = datetime(2026, 1, 2, 3, 4, 5, 6, tzinfo=UTC)
ORDER = """if(id = 1, null, named_struct(
    'id', int(id), 'at', timestamp'2026-01-02 03:04:05.000006Z', 'note', if(id = 0, 'é"', null), 'price', 1.25,
    'items', array(named_struct('sku', 'a')), 'tags', map('k', 'v'))) AS value"""
COMMON = {"id": 0, "note": 'é"', "items": [{"sku": "a"}], "tags": {"k": "v"}, "at": "2026-01-02T03:04:05.000006Z"}
READ = {
    "avro": {**COMMON, "at": AT, "price": Decimal("1.25")},
    "json": {**COMMON, "price": 1.25},
    "protobuf": {**COMMON, "price": {"value": "fQ==", "scale": 2}},
}
SMALL = json.dumps({"type": "record", "name": "Small", "fields": [{"name": "n", "type": "int"}]})


def sink(cluster, topic):
    return {"kafka.bootstrap.servers": cluster.bootstrap, "topic": topic}


def deserializer(name, url, subject):
    client = SchemaRegistryClient({"url": url})
    if name != "protobuf":
        return AvroDeserializer(client) if name == "avro" else JSONDeserializer(None, schema_registry_client=client)
    file = compile_schema(HttpRegistry(url).by_subject(subject, "latest"))
    read = ProtobufDeserializer(message_factory.GetMessageClass(file.message_types_by_name["Row"]))
    return lambda *record: json_format.MessageToDict(read(*record))


@pytest.mark.parametrize("name", READ)
def test_keys_and_values_with_derived_schemas(spark, cluster, shared_registry, name):
    topic, url = make_topic(cluster, 1), shared_registry.url
    rows = spark.range(0, 3, 1, 1).selectExpr("named_struct('n', int(id + 1)) AS key", ORDER)
    for _ in range(2):
        keyed = to_schema_registry(rows, url, subject=f"{topic}-key", column="key", format=name, register=True)
        encoded = to_schema_registry(keyed, url, subject=f"{topic}-value", format=name, register=True)
    assert SchemaRegistryClient({"url": url}).get_versions(f"{topic}-value") == [1]
    encoded.write.format("odradek").options(**sink(cluster, topic)).save()
    first, tombstone, _ = in_order(reader(spark, cluster, topic).collect())
    key, value = (
        deserializer(name, url, f"{topic}-{part}")(bytes(first[part]), SerializationContext(topic, part))
        for part in (MessageField.KEY.value, MessageField.VALUE.value)
    )
    assert (key, value, tombstone.value) == ({"n": 1}, READ[name], None)
    if name != "json":
        back = from_schema_registry(reader(spark, cluster, topic), url, subject=f"{topic}-value")
        assert back.select("value").collect() == rows.select("value").collect()


def test_refusals_and_modes(spark, cluster, shared_registry):
    topic, url = make_topic(cluster, 1), shared_registry.url
    rows = spark.range(0, 3, 1, 1).selectExpr("string(id) AS key", "named_struct('n', id * 2000000000) AS value")
    texts = rows.selectExpr("named_struct('n', key) AS value")
    with pytest.raises(UnsupportedSchemaError, match="field n: the type string cannot be written as int"):
        to_schema_registry(texts, url, subject=topic, schema=SMALL, register=True)
    with pytest.raises(RegistryError, match="pass register=True"):
        to_schema_registry(rows, url, subject=topic, schema=SMALL)
    with pytest.raises(UnsupportedSchemaError, match="field v: the type variant is not supported"):
        to_schema_registry(rows.selectExpr("struct(parse_json(key) AS v) AS value"), url, subject=topic, register=True)
    with pytest.raises(Exception, match="field n: 4000000000 is out of range for int"):
        to_schema_registry(rows, url, subject=topic, schema=SMALL, register=True).collect()
    SchemaRegistryClient({"url": url}).set_compatibility(topic, "BACKWARD")
    with pytest.raises(RegistryError, match=r"refused the schema .* \(error 409"):
        to_schema_registry(texts, url, subject=topic, register=True)
    nulls = to_schema_registry(rows, url, subject=topic, version=1, mode="null").collect()
    assert [row.value is None for row in nulls] == [False, False, True]
    counted, letters = Observation(), sink(cluster, topic)
    kept = to_schema_registry(rows, url, subject=topic, mode="dead-letter", dead_letter=letters, metrics=counted)
    assert (kept.collect(), counted.get) == (nulls[:2], {"records": 3, "failed": 1})
    (letter,) = reader(spark, cluster, topic).collect()
    assert (letter.key, letter.value) == (b"2", b'{"n":4000000000}')


def test_update_mode_names_the_form_that_works(spark, cluster, shared_registry, tmp_path):
    source, topic, url = make_topic(cluster), make_topic(cluster, 1), shared_registry.url
    fill(cluster, source, 30)
    options = {"kafka.bootstrap.servers": cluster.bootstrap, "subscribe": source, "startingOffsets": "earliest"}
    counts = spark.readStream.format("odradek").options(**options).load().groupBy().count()
    frame = to_schema_registry(counts, url, subject=topic, column="count", into="value", register=True)
    options = sink(cluster, topic)
    writer = frame.writeStream.outputMode("update").option("checkpointLocation", str(tmp_path))
    with pytest.raises(OptionError, match="foreachBatch"):
        writer.format("odradek").options(**options).start()
    writer.foreachBatch(lambda batch, _: batch.write.format("odradek").options(**options).mode("append").save())
    writer.trigger(availableNow=True).start().awaitTermination()
    assert from_schema_registry(reader(spark, cluster, topic), url, subject=topic).first().value == 30


def test_unusual_types_cross_to_spark_and_back(spark, tmp_path):
    deep = {"type": "array", "items": "int"}
    for _ in range(57):
        deep = {"type": "array", "items": deep}
    types = {
        "empty": {"type": "record", "name": "Empty", "fields": []},
        "nothing": "null",
        "only_null": ["null"],
        "nulls": {"type": "map", "values": "null"},
        "a": "int",
        "A": "int",
        "deep": deep,
    }
    schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": each} for name, each in types.items()]}
    (tmp_path / "1.avsc").write_text(json.dumps(schema))
    data = b"\0\0\0\0\1" + b"\0" + b"\2\2k\0" + b"\2\4" + b"\2" * 58 + b"\2" + b"\0" * 58
    typed = from_schema_registry(spark.createDataFrame([(data,)], "value binary"), str(tmp_path), schema_id=1)
    assert to_schema_registry(typed, str(tmp_path), schema_id=1).first().value == data


def chosen(registry, subject, kind, text=None, name=None):
    choice = Choice(subject, "latest", None, text, name, True, None)
    return choice.schema(HttpRegistry(registry.url), kind)


@pytest.mark.parametrize("name", READ)
def test_a_derived_schema_follows_its_subject_and_not_sparks_nullability(shared_registry, name):
    subject, nullable, required = f"evolving-{name}", pa.field("a", pa.int32()), pa.field("a", pa.int32(), False)
    SchemaRegistryClient({"url": shared_registry.url}).set_compatibility(subject, "BACKWARD")
    first = chosen(shared_registry, subject, pa.struct([nullable]), name=name)
    assert chosen(shared_registry, subject, pa.struct([required]), name=name) == first
    wider = chosen(shared_registry, subject, pa.struct([required, required.with_name("literal")]))
    assert (wider.kind, wider.id > first.id) == (first.kind, True)


def test_slips_with_a_schema_register_nothing(shared_registry):
    kind = pa.struct([("n", pa.int32())])
    with pytest.raises(UnsupportedSchemaError, match="only tombstones"):
        chosen(shared_registry, "slips", pa.null())
    for text in ('syntax = "proto3"; message M { int32 n = 1; }', '{"type": "object"}'):
        with pytest.raises(UnsupportedSchemaError, match=r"^the text is not a valid Avro schema.*; for .* set format"):
            chosen(shared_registry, "slips", kind, text)
    with pytest.raises(ValueError, match="schema is empty"):
        chosen(shared_registry, "slips", kind, " ")
    assert "slips" not in SchemaRegistryClient({"url": shared_registry.url}).get_subjects()
    assert chosen(shared_registry, "slips", kind, f"\ufeff{SMALL}\r\n") == chosen(shared_registry, "slips", kind, SMALL)
