"""Decoding by schema: Odradek's registry and Apicurio's, and values that Confluent's own serializers wrote."""

from __future__ import annotations

import io
import json
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import fastavro
import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema as RegisteredSchema
from confluent_kafka.schema_registry import SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from pyspark.sql import Observation

from odradek.schemas.errors import UnknownSchemaError
from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import PROTOBUF, HttpRegistry, Schema
from odradek.spark_jobs.schemas import METRICS, from_schema_registry
from tests.spark.apicurio import apicurio
from tests.spark.topics import in_order, make_topic, reader
from tests.support.cluster import Cluster

FIRST = {
    "type": "record",
    "name": "Click",
    "namespace": "shop",
    "fields": [
        {"name": "id", "type": "int"},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
        {"name": "gone", "type": "string"},
    ],
}
SECOND = {
    **FIRST,
    "fields": [
        {"name": "id", "type": "long"},
        FIRST["fields"][1],
        {"name": "tags", "type": {"type": "map", "values": "string"}, "default": {}},
        {"name": "page", "type": ["null", "string"], "default": None},
    ],
}
AT = datetime(2026, 1, 2, tzinfo=UTC)

PROTO = """
syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
message Other { string note = 1; }
message Outer {
  map<string, int64> sums = 1;
  message Click { int64 id = 1; google.protobuf.Timestamp at = 2; optional string page = 3; Kind kind = 4; }
  enum Kind { UNKNOWN = 0; HARD = 1; }
}
"""

CLICK_JSON = {
    "$schema": "http://json-schema.org/draft-07/schema#",
    "title": "Click",
    "type": "object",
    "properties": {"id": {"type": "integer"}, "tags": {"type": "array", "items": {"type": "string"}}},
    "required": ["id"],
}


@pytest.fixture(scope="module", params=["odradek", "apicurio"])
def registry(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    if request.param == "odradek":
        yield request.getfixturevalue("shared_registry").url
        return
    with apicurio(tmp_path_factory.mktemp("registry")) as url:
        yield url


def send(cluster: Cluster, topic: str, values: Sequence[bytes | None]) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for number, value in enumerate(values):
        producer.produce(topic, value, f"k{number}".encode(), 0, headers=[("mine", b"kept")])
    assert producer.flush(60) == 0


def serialize(serializer: Callable[[Any, SerializationContext], bytes], topic: str, value: Any) -> bytes:
    return serializer(value, SerializationContext(topic, MessageField.VALUE))


def avro(client: SchemaRegistryClient, topic: str) -> list[bytes]:
    """A record of each of two versions of the schema."""
    serializers = [
        AvroSerializer(client, json.dumps(schema), conf={"normalize.schemas": True}) for schema in (FIRST, SECOND)
    ]
    return [
        serialize(serializers[0], topic, {"id": 1, "at": AT, "gone": "x"}),
        serialize(serializers[1], topic, {"id": 1 << 40, "at": AT, "tags": {"a": "b"}, "page": "/"}),
    ]


BAD = [b"plain", b"\0\0\0\xff\xff{}", b""]


def test_avro_of_two_versions_and_dead_letters(spark: Any, cluster: Cluster, registry: str) -> None:
    from pyspark.sql import Observation

    topic, dead = make_topic(cluster, 1), make_topic(cluster, 1)
    good = avro(SchemaRegistryClient({"url": registry}), topic)
    send(cluster, topic, [good[0], *BAD, None, good[1], good[1] + b"more"])
    frame = reader(spark, cluster, topic, includeHeaders="true")
    counted = Observation(METRICS)
    letters = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": dead}
    decoded = from_schema_registry(
        frame, registry, subject=f"{topic}-value", mode="dead-letter", dead_letter=letters, metrics=counted
    )
    assert decoded.columns == frame.columns
    assert decoded.schema["value"].dataType.simpleString() == (
        "struct<id:bigint,at:timestamp,tags:map<string,string>,page:string>"
    )
    rows = in_order(decoded.selectExpr("offset", "partition", "value.id", "value.tags", "value.page", "key").collect())
    assert [(row.offset, row.id, row.tags, row.page) for row in rows] == [
        (0, 1, {}, None),
        (4, None, None, None),
        (5, 1 << 40, {"a": "b"}, "/"),
    ]
    assert counted.get == {"records": 7, "failed": 4}
    found = in_order(reader(spark, cluster, dead, includeHeaders="true").collect())
    told = [{each.key: bytes(each.value).decode() for each in row.headers} for row in found]
    assert [bytes(row.value) for row in found] == [*BAD, good[1] + b"more"]
    assert [bytes(row.key) for row in found] == [b"k1", b"k2", b"k3", b"k6"]
    assert [(each["mine"], each["topic"], each["partition"], each["offset"]) for each in told] == [
        ("kept", topic, "0", str(offset)) for offset in (1, 2, 3, 6)
    ]
    assert "begins with byte 112" in told[0]["error"]
    assert "65535" in told[1]["error"]
    assert "4 bytes left over" in told[3]["error"]
    # The older form, by version; and a record fails the query by its place.
    old = from_schema_registry(frame, registry, subject=f"{topic}-value", version=1, mode="null", into="old")
    with pytest.raises(Exception, match=rf"{topic}-0 offset 1: the value begins with byte 112"):
        from_schema_registry(frame, registry, subject=f"{topic}-value").collect()
    first = in_order(old.where("offset = 0").select("offset", "partition", "old.*").collect())[0]
    assert (first.id, first.gone) == (1, "x")


@pytest.mark.parametrize("order", [("key", "value"), ("value", "key")], ids="-".join)
def test_key_and_value_by_their_headers_with_dead_letters(
    spark: Any, cluster: Cluster, order: tuple[str, str], empty_registry: Any
) -> None:
    dead = make_topic(cluster, 1)
    letters = {"kafka.bootstrap.servers": cluster.bootstrap, "topic": dead}
    client, url = empty_registry
    headers: list[tuple[str, bytes]] = []
    key, value = (
        AvroSerializer(client, schema, conf={"schema.id.serializer": header_schema_id_serializer})(
            given, SerializationContext("t", part, headers)
        )
        for part, schema, given in (("key", '"long"', 7), ("value", '"bytes"', b"whole"))
    )
    bad = [(b"\x80", value, headers), (key, b"\0\x80\0\0\0", headers[:1])]
    columns = "key binary, value binary, headers array<struct<key: string, value: binary>>"
    frame = spark.createDataFrame([(key, value, headers), *bad], columns).coalesce(1)
    settings = {"mode": "dead-letter", "dead_letter": letters}
    first = from_schema_registry(frame, url, subject=f"t-{order[0]}", column=order[0], **settings)
    both = from_schema_registry(first, url, subject=f"t-{order[1]}", column=order[1], **settings)
    assert both.columns == frame.columns
    assert [(row.key, row.value) for row in both.collect()] == [(7, b"whole")]
    with pytest.raises(ValueError, match="a dead letter is the original record"):
        from_schema_registry(first.withColumn("key", first.key.isNull()), url, subject="t-value", **settings)
    found = {(bytes(row.key), bytes(row.value)) for row in reader(spark, cluster, dead).collect()}
    assert found == {each[:2] for each in bad}


def test_a_stream_counts_in_its_progress(spark: Any, cluster: Cluster, registry: str, tmp_path: Path) -> None:
    topic, dead = make_topic(cluster, 1), make_topic(cluster, 1)
    serializer = JSONSerializer(json.dumps(CLICK_JSON), SchemaRegistryClient({"url": registry}))
    good = serialize(serializer, topic, {"id": 7, "tags": ["a", "b"]})
    send(cluster, topic, [good, good[:5] + b'{"tags": []}', good])
    server = {"kafka.bootstrap.servers": cluster.bootstrap}
    stream = spark.readStream.format("odradek").options(**server, subscribe=topic, startingOffsets="earliest").load()
    decoded = from_schema_registry(
        stream, registry, subject=f"{topic}-value", mode="dead-letter", dead_letter={**server, "topic": dead}
    )
    query = (
        decoded.selectExpr("offset", "value.*")
        .writeStream.format("parquet")
        .option("checkpointLocation", str(tmp_path / "checkpoint"))
        .trigger(availableNow=True)
        .start(str(tmp_path / "out"))
    )
    query.awaitTermination()
    rows = sorted(spark.read.parquet(str(tmp_path / "out")).collect())
    assert [(row.offset, row.id, row.tags) for row in rows] == [(0, 7, ["a", "b"]), (2, 7, ["a", "b"])]
    counts = [progress.observedMetrics[METRICS] for progress in query.recentProgress if progress.observedMetrics]
    assert sum(each.failed for each in counts) == 1
    assert sum(each.records for each in counts) == 3
    (letter,) = reader(spark, cluster, dead).collect()
    assert bytes(letter.value) == good[:5] + b'{"tags": []}'


def test_protobuf_finds_its_message(spark: Any, cluster: Cluster, registry: str) -> None:
    from google.protobuf import message_factory

    topic = make_topic(cluster, 1)
    file = compile_schema(Schema(0, PROTOBUF, PROTO))
    click, other = (
        message_factory.GetMessageClass(file.pool.FindMessageTypeByName(f"shop.{name}"))
        for name in ("Outer.Click", "Other")
    )
    client = SchemaRegistryClient({"url": registry})
    message = click(id=5, page="", kind=1)
    message.at.FromDatetime(AT)
    # Confluent's serializer for Python registers a compiled file, and counts what protoc makes of the map.
    conf = {"use.deprecated.format": False}
    values = [
        serialize(ProtobufSerializer(kind, client, conf), topic, value)
        for kind, value in ((click, message), (other, other(note="x")))
    ]
    # As the one for Java does: the text, and the messages that it declares.
    number = client.register_schema(f"{topic}-text", RegisteredSchema(PROTO, PROTOBUF))
    values.append(b"\0" + number.to_bytes(4, "big") + b"\4\2\0" + message.SerializeToString())
    send(cluster, topic, values)
    frame = reader(spark, cluster, topic)
    frame = from_schema_registry(frame, registry, schema_id=number, message="shop.Outer.Click", mode="null")
    rows = in_order(frame.select("offset", "partition", "value.*", "value").collect())
    for row in (rows[0], rows[2]):
        assert (row.id, row.at.timestamp(), row.page, row.kind) == (5, AT.timestamp(), "", "HARD")
    assert rows[1].value is None


def test_only_needed_columns_cross_to_python_and_the_others_stay_as_they_are(spark, tmp_path):
    (tmp_path / "1.avsc").write_text('"int"')
    framed = "unhex(if(id = 1, '00', format_string('0000000001%02x', 2 * id))) `a.b`"
    frame = spark.range(3).selectExpr(framed, "parse_json('[1]') other", "id _error")
    seen = Observation()
    decoded = from_schema_registry(frame, str(tmp_path), schema_id=1, column="a.b", mode="null", metrics=seen)
    chosen = decoded.where("`a.b` > 0").selectExpr("`a.b`", "`a.b` + 1", "to_json(other)", "_error")
    assert [tuple(row) for row in chosen.collect()] == [(2, 3, "[1]", 2)]
    assert seen.get == {"records": 3, "failed": 1}
    plan = chosen._jdf.queryExecution().executedPlan().toString()
    (crossing,) = [line for line in plan.splitlines() if "Python" in line]
    assert re.search(r"from_schema_registry\(unhex\(.*, false\)\)#", crossing), "it has other arguments than the value"


def test_every_column_type_arrives_alike_in_both_kinds_of_function(spark, tmp_path, monkeypatch):
    """Spark 4.0 has no `arrow_udf`."""
    types = {
        "nothing": ("null", None),
        "empty": ({"type": "record", "name": "Empty", "fields": []}, {}),
        "either": (["int", "string"], "a"),
        "local": ({"type": "long", "logicalType": "local-timestamp-millis"}, 1),
        "instant": ({"type": "long", "logicalType": "timestamp-millis"}, 1),
        "money": ({"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}, b"\1"),
        "lists": ({"type": "map", "values": {"type": "array", "items": ["null", "float"]}}, {"k": [None, 0.5]}),
    }
    schema = {"type": "record", "name": "R", "fields": [{"name": n, "type": kind} for n, (kind, _) in types.items()]}
    (tmp_path / "1.avsc").write_text(json.dumps(schema))
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, {name: value for name, (_, value) in types.items()})
    values = f"array(x'0000000001{out.getvalue().hex()}', null, x'0000000001')"
    frame = spark.range(0, 3, 1, 1).selectExpr("id", f"{values}[id] value")
    decoded = from_schema_registry(frame, str(tmp_path), schema_id=1, mode="null")
    monkeypatch.setattr("odradek.spark_jobs.spark_versions.HAS_ARROW_FUNCTIONS", False)
    mapped = from_schema_registry(frame, str(tmp_path), schema_id=1, mode="null")
    assert decoded.schema["value"] == mapped.schema["value"]
    rows = decoded.collect()
    assert rows == mapped.collect()
    assert [row.value and row.value.lists for row in rows] == [{"k": [None, 0.5]}, None, None]


def test_what_the_registry_does_not_know(registry: str) -> None:
    client = HttpRegistry(registry)
    with pytest.raises(UnknownSchemaError):
        client.by_id(1 << 20)
    with pytest.raises(UnknownSchemaError):
        HttpRegistry(registry, subject="nobody").by_id(1 << 20)
    with pytest.raises(UnknownSchemaError):
        client.by_subject("nobody", "latest")


def test_a_top_level_union_of_references(spark: Any, registry: str) -> None:
    client = SchemaRegistryClient({"url": registry})
    references = []
    for name, fields in (("Created", ["id"]), ("Paid", ["id", "amount"])):
        event = {"type": "record", "name": name, "fields": [{"name": each, "type": "long"} for each in fields]}
        client.register_schema(name, RegisteredSchema(json.dumps(event), "AVRO"))
        references.append(SchemaReference(name, name, 1))
    serializer = AvroSerializer(client, RegisteredSchema('["Created", "Paid"]', "AVRO", references))
    events = [("Paid", {"id": 7, "amount": 50}), ("Created", {"id": 7})]
    frame = spark.createDataFrame([(serialize(serializer, "events", each),) for each in events], "value binary")
    decoded = from_schema_registry(frame, registry, subject="events-value")
    assert [row.value.asDict(True) for row in decoded.collect()] == [
        {"member0": None, "member1": {"id": 7, "amount": 50}},
        {"member0": {"id": 7}, "member1": None},
    ]
