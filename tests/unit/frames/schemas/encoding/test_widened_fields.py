"""Deployments whose columns are wider than their subject's fields, or once were."""

import pyarrow as pa
import pytest

from odradek.frames.schemas.encoding.choice import Choice
from odradek.frames.schemas.encoding.encoder import encode
from odradek.schemas.registry.admin import RegistryAdmin
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, HttpRegistry
from tests.spark.decoders.test_derived_versions import (
    CENTS,
    FINER,
    INSTANT,
    READERS,
    Subject,
    avro,
    derived,
    proto,
    value_of,
)

INT, LONG = pa.int32(), pa.int64()


@pytest.mark.parametrize(
    "nested", [lambda kind: kind, lambda kind: pa.list_(pa.struct({"y": kind}))], ids=["top", "inner"]
)
@pytest.mark.parametrize(
    ("format_", "before", "after"),
    [
        (PROTOBUF, INT, LONG),
        (PROTOBUF, pa.float32(), pa.float64()),
        (PROTOBUF, pa.string(), pa.list_(pa.string())),
        (AVRO, CENTS, FINER),
        (AVRO, LONG, INSTANT),
        (AVRO, pa.float64(), LONG),
        (JSON, pa.string(), pa.binary()),
    ],
    ids=str,
)
def test_a_field_that_is_unchanged_from_the_latest_version_is_accepted(format_, before, after, nested, caplog):
    subject = Subject(format_, *(derived(format_, x=nested(each)) for each in (before, after)))
    writer, kind = subject.deploy(x=nested(after), note=pa.string()), pa.struct({"x": nested(after)})
    records, errors = encode(writer, pa.array([value_of(kind, 1)], kind))
    assert (writer.id, errors, caplog.messages) == (3, {}, [])
    assert READERS[format_](writer, subject.registry.by_id(2), records[0].as_py()[5:]) == value_of(kind, 1)


def test_so_is_a_field_with_its_latest_number():
    subject = Subject(PROTOBUF, proto("int64 x = 1;"), proto("int64 x = 2;"))
    assert "x = 2;" in subject.deploy(x=LONG, y=LONG).text


@pytest.mark.parametrize(
    ("format_", "first", "kind", "told"),
    [
        (PROTOBUF, proto("int32 x = 1;"), LONG, "'x' is int32"),
        (PROTOBUF, proto("uint32 x = 1;"), INT, "'x' is uint32"),
        (PROTOBUF, proto("map<sint32, string> x = 1;"), pa.map_(LONG, pa.string()), "'x' is sint32"),
        (
            PROTOBUF,
            proto("message I { float y = 1; } repeated I x = 1;"),
            pa.list_(pa.struct({"y": INT})),
            "'x.y' is float",
        ),
        (AVRO, derived(AVRO, x=CENTS), FINER, "'x' is decimal(12,2)"),
        (AVRO, avro({"type": "long", "logicalType": "timestamp-millis"}), INSTANT, "'x' is timestamp-millis"),
    ],
    ids=["int32", "unsigned", "key", "inner", "scale", "unit"],
)
def test_a_narrower_field_is_warned_of_once(format_, first, kind, told, caplog):
    subject = Subject(format_, first)
    assert subject.deploy(x=kind, warned=INT) == subject.deploy(x=kind, warned=INT)
    (warning,) = caplog.messages
    assert f"field {told}." in warning
    assert "schema=" in warning


def test_a_protobuf_integer_is_widened_only_under_none(shared_registry):
    def fits(number, kind):
        choice, rows = (
            Choice("widened", "latest", None, None, PROTOBUF, True, None),
            pa.array([{"id": number}], pa.struct({"id": kind})),
        )
        return not encode(choice.schema(HttpRegistry(shared_registry.url), rows.type), rows)[1]

    assert fits(1, INT)
    for level in ("BACKWARD", "NONE"):
        RegistryAdmin(shared_registry.url).set_config("widened", {"compatibility": level})
        assert fits(2**40, LONG) == (level == "NONE")
