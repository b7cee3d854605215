"""Schemas named by a GUID or in a header, as Confluent's serializers write them."""

import contextlib
import io
import json

import click
import pytest
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext

from odradek.broker.console.api.records import shown
from odradek.broker.console.records.registry_values import RegistryDecoder, RegistryLookups
from odradek.broker.console.schemas.worker import SchemaWorker
from odradek.cli.records.consuming.formats import Fields, json_format
from odradek.cli.records.consuming.printer import Printer
from odradek.cli.records.schema_options import decoders, decoding_options
from odradek.client.batches import Fetched
from odradek.client.filters.record_filter import RecordFilter
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import BatchBuilder, Record
from odradek.log.topic_partition import TopicPartition
from odradek.schemas.errors import RecordError
from odradek.schemas.registry.client import open_registry
from odradek.schemas.values import ValueDecoder
from tests.support.schema_registries import folder, framed, mock_registry
from tests.unit.schemas.test_confluent import message_class

IN_HEADER = {"schema.id.serializer": header_schema_id_serializer}
GUID = "00000000-0000-0000-0000-000000000001"
GUID_HEAD = b"\1" + (1).to_bytes(16)


def written(client, kind, part, headers):
    """The bytes of a key or value and its JSON form. The serializer adds to `headers`."""
    context = SerializationContext("t", part, headers)
    if kind == "PROTOBUF":
        order = message_class("shop.Outer.Order")
        form = {"order_id": "0", "raw": "", "color": "RED", "parts": {}, "page": "p"}
        return ProtobufSerializer(order, client, IN_HEADER)(order(page="p"), context), form
    if kind == "AVRO":
        return AvroSerializer(client, '"long"', conf=IN_HEADER)(0, context), 0
    return JSONSerializer('{"title": "T"}', client, conf=IN_HEADER)({"n": "é"}, context), {"n": "é"}


@pytest.mark.parametrize("part", ["key", "value"])
@pytest.mark.parametrize("kind", ["AVRO", "PROTOBUF", "JSON"])
def test_a_guid_in_a_header_or_prefix(kind, part, empty_registry):
    client, url = empty_registry
    headers = [(f"__{part}_schema_id", b"stale")]
    data, form = written(client, kind, part, headers)
    decoder = ValueDecoder(open_registry(url))
    decoded = decoder.decode(data, headers, part)
    assert (decoded.value, str(decoded.schema_id)) == (form, client.get_latest_version(f"t-{part}").guid)
    assert decoder.decode(headers[-1][1] + data) == decoded


def test_a_folder_tells_a_guid_from_an_id(tmp_path):
    decoder = ValueDecoder(open_registry(folder(tmp_path, {f"{GUID}.avsc": '"string"', "1.avsc": '"int"'})))
    assert decoder.decode(b"\0", [("__value_schema_id", GUID_HEAD)]).value == ""
    assert decoder.decode(b"\0", [("__value_schema_id", framed(1, b""))]).value == 0
    assert decoder.decode(framed(1, b"\0"), [("__value_schema_id", None), ("__key_schema_id", GUID_HEAD)]).value == 0


@pytest.mark.parametrize("has_guids", [True, False])
@pytest.mark.parametrize(
    ("header", "message"),
    [
        (GUID_HEAD, f"the registry has no schema {GUID}"),
        (framed(2**31, b""), "the registry has no schema 2147483648"),
        (GUID_HEAD[:-1], "the header __value_schema_id holds neither"),
        (b"", "the header __value_schema_id holds neither"),
    ],
)
def test_a_wrong_header_is_an_error_of_the_record(header, message, has_guids):
    with mock_registry(has_guids=has_guids) as (_, url), pytest.raises(RecordError, match=message):
        ValueDecoder(open_registry(url)).decode(b"\0" * 20, [("__value_schema_id", header)])


@pytest.fixture
def in_headers(empty_registry):
    """A registry's URL, and a record whose key is 0 and whose value is {"n": "é"}."""
    client, url = empty_registry
    headers = []
    key, value = written(client, "AVRO", "key", headers)[0], written(client, "JSON", "value", headers)[0]
    return url, Record(0, 0, key, value, tuple(headers)), client.get_latest_version("t-key").guid


def test_consume_reads_the_headers(in_headers):
    url, record, _ = in_headers
    command = click.command()(decoding_options(lambda: decoders()))
    key, value = command.main(["--schema-registry", url, "--decode", "both"], standalone_mode=False)
    out, batch, partition = io.BytesIO(), BatchBuilder(), TopicPartition("t", 0)
    batch.append(0, record.key, record.value, record.headers)
    printer = Printer(out, json_format(Fields(decode_key=key, decode_value=value)), None)
    printer.print(Fetched(partition, 0, 1, [RecordBatch(batch.build())]))
    facts = json.loads(out.getvalue())
    assert (facts["key"], facts["value"]) == (0, {"n": "é"})


def test_the_console_reads_the_headers(in_headers):
    url, record, guid = in_headers
    with contextlib.closing(SchemaWorker(url, deadline_ms=120_000, record_ms=120_000)) as worker:
        key, value = (RegistryDecoder(RegistryLookups(worker), is_explicit=False, part=p) for p in ("key", "value"))
        row = shown(record, 0, key, value, 100)
        assert row["key"] == {"form": "avro", "text": "0", "size": 1, "schema_id": guid}
        assert json.loads(row["value"]["text"]) == {"n": "é"}
        assert RecordFilter(("0",), ("é",)).matches(record, key, value)
        broken = record._replace(headers=(("__key_schema_id", b"x"),))
        assert "holds neither" in shown(broken, 0, key, value, 100)["key"]["problem"]
