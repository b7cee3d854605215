"""Protobuf schemas that import the registry's built-in files. The writers use Confluent's and Google's own classes."""

from __future__ import annotations

from decimal import Decimal
from typing import Any

import pytest

pytest.importorskip("pyspark.sql.datasource")

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.confluent.type import decimal_pb2, variant_pb2
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.type import date_pb2, money_pb2

from odradek.schemas.protobuf.files import files_of
from odradek.schemas.protobuf.imports import DECIMAL_FILE, built_in
from odradek.schemas.registry.client import PROTOBUF, Schema
from tests.unit.frames.schemas.test_decoders import decode, framed

PAYMENT = """syntax = "proto3"; package built_in_imports;
import "confluent/meta.proto"; import "confluent/type/decimal.proto";
import "google/type/date.proto"; import 'google/type/money.proto';
message Payment {
  option (confluent.message_meta) = {doc: "d", tags: ["PII"]};
  confluent.type.Decimal fixed = 1 [(confluent.field_meta) = {
    params: [{key: "precision", value: "6"}, {key: "scale", value: "2"}]
  }];
  repeated confluent.type.Decimal free = 2;
  google.type.Date day = 3;
  google.type.Money price = 4;
}
"""


def unscaled(number: int, scale: int) -> Any:
    return decimal_pb2.Decimal(value=number.to_bytes(20, "big", signed=True), scale=scale)


@pytest.fixture(scope="module")
def payment() -> Any:
    """The class of PAYMENT in the default pool, where its imports are the libraries' files and not ours."""
    *_, file = files_of(Schema(0, PROTOBUF, PAYMENT))
    file.name = "built_in_imports.proto"
    descriptor_pool.Default().Add(file)
    return message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName("built_in_imports.Payment"))


@pytest.mark.parametrize("reader", [1, 2], ids=["descriptor", "text"])
def test_built_in_imports(payment: Any, reader: int) -> None:
    client = SchemaRegistryClient.new_client({"url": "mock://"})
    serialize = ProtobufSerializer(payment, client, {"use.deprecated.format": False})
    full = payment(
        fixed=unscaled(-125, 1),
        free=[unscaled(10**40 + 1, 30), unscaled(5, -2), unscaled(1, 2**31 - 1)],
        day=date_pb2.Date(year=2026, month=1, day=2),
        price=money_pb2.Money(currency_code="EUR", units=3),
    )
    messages = [full, payment(), payment(fixed=unscaled(1, 3)), payment(fixed=unscaled(1, -(2**31)))]
    values = [framed(1, serialize(each, SerializationContext("t", MessageField.VALUE))[5:]) for each in messages]
    registered = client.get_latest_version("t-value").schema
    assert not registered.references
    schemas = {1: Schema(1, PROTOBUF, registered.schema_str), 2: Schema(2, PROTOBUF, PAYMENT)}
    kind, rows, errors = decode(schemas, reader, [*values])
    assert str(kind.field("fixed").type) == "decimal128(6, 2)"
    assert rows == [
        {
            "fixed": Decimal("-12.50"),
            "free": ["10000000000." + "0" * 29 + "1", "500", "1E-2147483647"],
            "day": {"year": 2026, "month": 1, "day": 2},
            "price": {"currency_code": "EUR", "units": 3, "nanos": 0},
        },
        {"fixed": None, "free": [], "day": None, "price": None},
        None,
        None,
    ]
    assert sorted(errors) == [2, 3]
    assert "fixed is 0.001, which does not fit" in errors[2]


@pytest.mark.parametrize(
    ("name", "module"),
    [("confluent/meta.proto", meta_pb2), (DECIMAL_FILE, decimal_pb2), ("confluent/type/variant.proto", variant_pb2)],
)
def test_our_descriptors_equal_confluents(name: str, module: Any) -> None:
    def shape(file: Any) -> Any:
        fields = [(each.name, field) for each in file.message_type for field in each.field]
        fields += [(each.extendee, each) for each in file.extension]
        return file.package, [(of, f.name, f.number, f.type, f.type_name, f.label) for of, f in fields]

    assert shape(built_in(name)) == shape(
        descriptor_pb2.FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
    )
