"""Protobuf schemas that import the registry's built-in files."""

from __future__ import annotations

import base64
import sys

import pytest

pytest.importorskip("pyspark.sql.datasource")

from google.protobuf import descriptor_pb2

from odradek.schemas.errors import MissingPackageError, UnsupportedSchemaError
from odradek.schemas.protobuf.files import files_of
from odradek.schemas.registry.client import PROTOBUF, Schema
from tests.unit.frames.schemas.test_decoders import decode, framed


def importing(name: str, kind: str) -> str:
    return f'syntax = "proto3"; import "{name}"; message M {{ {kind} f = 1; }}'


def as_descriptor(text: str, *references: tuple[str, str]) -> str:
    *_, file = files_of(Schema(0, PROTOBUF, text, references))
    return base64.b64encode(file.SerializeToString()).decode()


FIVE = framed(1, b"\0\n\5\n\1\5\x18\1")


def test_the_older_name_of_the_decimal_file() -> None:
    text = importing("confluent/types/decimal.proto", "confluent.type.Decimal")
    assert decode({1: Schema(1, PROTOBUF, text)}, 1, [FIVE])[1] == [{"f": "0.5"}]


def test_a_google_type_that_imports_other_files() -> None:
    text = importing("google/type/color.proto", "google.type.Color")
    for each in (text, as_descriptor(text)):
        (row,) = decode({1: Schema(1, PROTOBUF, each)}, 1, [framed(1, b"\0\n\0")])[1]
        assert row == {"f": {"red": 0, "green": 0, "blue": 0, "alpha": None}}


@pytest.mark.parametrize("compiled_main", [False, True])
@pytest.mark.parametrize("compiled_reference", [False, True])
def test_a_reference_wins_over_a_built_in_file(compiled_main: bool, compiled_reference: bool) -> None:
    name = "confluent/type/decimal.proto"
    own = 'syntax = "proto3"; package confluent.type; message Decimal { bytes value = 1; }'
    text = importing(name, "confluent.type.Decimal")
    main = as_descriptor(text, (name, own)) if compiled_main else text
    schema = Schema(1, PROTOBUF, main, ((name, as_descriptor(own) if compiled_reference else own),))
    assert decode({1: schema}, 1, [FIVE])[1] == [{"f": {"value": b"\5"}}]


@pytest.mark.parametrize("name", ["google/type/nothing.proto", "confluent/nothing.proto"])
def test_an_unknown_import(name: str) -> None:
    file = descriptor_pb2.FileDescriptorProto(dependency=[name])
    with pytest.raises(UnsupportedSchemaError, match=f"imports {name}, but has no schema reference with that name"):
        decode({1: Schema(1, PROTOBUF, base64.b64encode(file.SerializeToString()).decode())}, 1, [])


def test_a_missing_package_does_not_turn_records_into_nulls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "google.type", None)
    writer = Schema(1, PROTOBUF, importing("google/type/date.proto", "google.type.Date"))
    with pytest.raises(MissingPackageError, match="googleapis-common-protos is not installed"):
        decode({1: writer, 2: Schema(2, PROTOBUF, 'syntax = "proto3"; message M {}')}, 2, [framed(1, b"\0")])
