"""An absent Protobuf field has its declared default, and an enum's value has the first of its names."""

import pyarrow as pa
import pytest

pytest.importorskip("pyspark.sql.datasource")

from google.protobuf import message_factory

from odradek.schemas.protobuf.schema import compile_schema
from odradek.schemas.registry.client import PROTOBUF, FolderRegistry, Schema
from odradek.spark_jobs.schemas.decoding import NULL, Decode
from tests.spark.decoders.compare import agreed
from tests.unit.frames.schemas.test_decoders import decode, framed

ORDER = """syntax = "proto2";

message Order {
  enum Status {
    option allow_alias = true;
    NEW = 0;
    STARTED = 1;
    RUNNING = 1;
  }
  required string id = 1;
  optional int32 quantity = 2 [default = 1];
  optional string currency = 3 [default = "EUR"];
  optional Status status = 4;
}
"""
KINDS = r"""syntax = "proto2";
message Outer {
  enum Level { LOW = 3; HIGH = 4; }
  message Inner { optional sint64 depth = 1 [default = -5]; }
  optional uint64 big = 1 [default = 18446744073709551615];
  optional float ratio = 2 [default = 0.1];
  optional double top = 3 [default = inf];
  optional bool flag = 4 [default = true];
  optional bytes raw = 5 [default = "\377"];
  optional Level level = 6 [default = HIGH];
  optional fixed32 zero = 7 [default = 0];
  optional Inner inner = 8;
  repeated Inner inners = 9;
  optional int32 plain = 10;
  oneof choice { int32 this = 11 [default = 9]; string that = 12; }
}
"""


def rows_of(text, name, *messages):
    """What the decoders by column and by row, and that of a table, agree on. Also returns Google's messages."""
    schema = Schema(1, PROTOBUF, text)
    kind = message_factory.GetMessageClass(compile_schema(schema).pool.FindMessageTypeByName(name))
    parsed = [kind(**each) for each in messages]
    payloads = [b"\0" + each.SerializeToString() for each in parsed]
    values = [framed(1, each) for each in payloads]
    work = Decode(FolderRegistry({1: schema}, {}, text), schema, None, "value", "value", NULL, None)
    assert agreed(work, values)["by_columns"] == len(values)
    type_, rows, _ = decode({1: schema}, 1, values)
    assert pa.array([work.new_decoder().read_plain(schema, each) for each in payloads], type_).to_pylist() == rows
    return rows, parsed


def test_absent_fields_and_an_alias():
    rows, _ = rows_of(ORDER, "Order", {"id": "a"}, {"id": "b", "quantity": 0, "currency": "", "status": 1})
    assert rows == [
        {"id": "a", "quantity": 1, "currency": "EUR", "status": None},
        {"id": "b", "quantity": 0, "currency": "", "status": "STARTED"},
    ]


def test_defaults_of_every_type_and_depth():
    (empty, nested), (message, _) = rows_of(KINDS, "Outer", {}, {"inner": {}, "inners": [{}, {"depth": 1}], "that": ""})
    scalars = {name: getattr(message, name) for name in ("big", "ratio", "top", "flag", "raw", "zero")}
    assert empty == scalars | {"level": "HIGH", "inners": []} | dict.fromkeys(["inner", "plain", "this", "that"])
    assert nested == empty | {"inner": {"depth": -5}, "inners": [{"depth": -5}, {"depth": 1}], "that": ""}
