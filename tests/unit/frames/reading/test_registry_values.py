"""What a reader schema leaves out is reported or refused, by the compiled loop and by Python alike."""

import json

import pyarrow as pa
import pytest

from odradek.frames.reading import raw
from odradek.frames.reading.values import RegistryValues
from odradek.frames.schemas import decoding
from odradek.frames.schemas.columnar import program
from odradek.schemas.framing import frame_head
from odradek.schemas.registry.client import open_registry


@pytest.fixture(params=["loop", "python"])
def read(request, monkeypatch, tmp_path):
    """Reads payloads of the first schema as the last, twice. Gives the values, the refusals and the warnings."""
    if request.param == "python":
        monkeypatch.setattr(program, "is_compiled", lambda: False)

    def run(suffix, schemas, *payloads):
        for number, each in enumerate(schemas, 1):
            (tmp_path / f"{number}.{suffix}").write_text(each if isinstance(each, str) else json.dumps(each))
        registry, refused, warnings = open_registry(str(tmp_path)), {}, []
        values = RegistryValues(registry, registry.by_id(len(schemas)), None, warnings.append)
        batch = pa.RecordBatch.from_pylist([{"value": frame_head(1) + each} for each in payloads], raw.RAW)
        values.decode(batch, refused.__setitem__)
        return values.decode(batch, refused.__setitem__).to_pylist(), refused, warnings

    yield run
    decoding.make_decoder.cache_clear()


def record(**field):
    return {"type": "record", "name": "Order", "fields": [field]}


def message(fields):
    return f'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Order {{ {fields} }}'


def test_a_symbol_that_becomes_the_default_is_reported(read):
    old, new = (
        {"type": "enum", "name": "State", "symbols": each, "default": "NEW"} for each in (["NEW", "PAID"], ["NEW"])
    )
    values, _, (warning,) = read("avsc", [record(name="s", type=old), record(name="s", type=new)], b"\2")
    assert values == [{"s": "NEW"}]
    assert "lacks: State.PAID;" in warning


@pytest.mark.parametrize(
    ("suffix", "schemas", "payload"),
    [
        ("avsc", [record(name="old", type="int"), record(name="new", type="int", aliases=["old"])], b"\2"),
        ("proto", [message("int32 old = 1;"), message("int32 new = 1;")], b"\0\x08\1"),
    ],
    ids=["Avro", "Protobuf"],
)
def test_a_renamed_field_loses_nothing(read, suffix, schemas, payload):
    assert read(suffix, schemas, payload) == ([{"new": 1}], {}, [])


@pytest.mark.parametrize("inner", ["int32 n = 2;", "string other = 1;", ""])
def test_a_protobuf_field_is_missed_by_its_number(read, inner):
    schemas = [message(f"message Line {{ {each} }} Line line = 1;") for each in ("int32 n = 1;", inner)]
    _, _, (warning,) = read("proto", schemas, b"\0\x0a\2\x08\1")
    assert "lacks: Line.n;" in warning


def test_cut_nanoseconds_are_reported_once(read):
    schemas = [message("google.protobuf.Timestamp at = 1;")]
    _, _, (warning,) = read("proto", schemas, b"\0\x0a\3\x10\xe9\x07")
    assert "cut to microseconds" in warning
    (value, absent), _, warnings = read("proto", schemas, b"\0\x0a\3\x10\xe8\x07", b"\0")
    assert (value["at"].microsecond, absent, warnings) == (1, {"at": None}, [])


def test_a_removed_property_is_reported_and_an_undeclared_one_is_refused(read):
    def schema(*names):
        line = {"type": "object", "properties": {name: {"type": "integer"} for name in names}}
        return {"type": "object", "properties": {"lines": {"type": "array", "items": line}}}

    lines = [{"a": 1, "old": 2}, {"a": 1, "extra": 0}, {"a": 1, "extra": None}]
    payloads = (json.dumps({"lines": [each]}).encode() for each in lines)
    values, refused, (warning,) = read("json", [schema("a", "old"), schema("a")], *payloads)
    assert values == [{"lines": [{"a": 1}]}, None, {"lines": [{"a": 1}]}]
    assert [(row, reason.partition(":")[0]) for row, reason in refused.items()] == [(1, "field lines.extra")]
    assert "lacks: lines.old;" in warning
