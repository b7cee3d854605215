"""A new version under which values would silently change their meaning is refused."""

import json

import pytest

from tests.registry.test_api import api as api

LEVELS = ("BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE")


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


def money(precision, scale):
    return logical("bytes", "decimal", precision=precision, scale=scale)


def record(kind, name="f", **more):
    return {"type": "record", "name": "R", "fields": [{"name": name, "type": kind, **more}]}


def avro(kind, **more):
    return {"schema": record(kind, **more)}


def proto(body, syntax="proto3"):
    return {"schema": f'syntax = "{syntax}"; message M {{ {body} }}', "schemaType": "PROTOBUF"}


def json_schema(field):
    schema = {"properties": {"f": {"items": {"$ref": "#/definitions/d"}}}, "definitions": {"d": field}}
    return {"schema": schema, "schemaType": "JSON"}


def inner(kind):
    branch = {
        "type": "record",
        "name": "In",
        "fields": [{"name": "g", "type": kind}, {"name": "n", "type": ["null", "In"]}],
    }
    return avro(["null", {"type": "map", "values": {"type": "array", "items": branch}}])


MILLIS, MICROS = logical("long", "timestamp-millis"), logical("long", "timestamp-micros")
FIXED = {"type": "fixed", "name": "F", "size": 8}
STATES = "enum E {{ NEW = 0; {} }} optional E a = 1;".format
BASE64 = {"type": "string", "contentEncoding": "base64"}
LOGICAL, NARROWED = "LOGICAL_TYPE_CHANGED at R.f", "FIELD_TYPE_NARROWED at M."
CHANGED = [
    (avro(money(9, 2)), avro(money(9, 0)), LOGICAL),
    (avro(money(9, 2)), avro(money(11, 4)), LOGICAL),
    (avro(money(9, 2)), avro(money(4, 2)), LOGICAL),
    (avro("string"), avro(money(20, 2)), LOGICAL),
    (avro("bytes"), avro(money(20, 2)), LOGICAL),
    (avro(money(9, 2)), avro("string"), LOGICAL),
    (avro(money(9, 2)), avro(logical("bytes", "big-decimal")), LOGICAL),
    (avro(money(9, 2) | FIXED), avro(money(9, 3) | FIXED), LOGICAL),
    (avro(["null", "string"]), avro(["null", money(9, 2)]), LOGICAL),
    (avro(MILLIS), avro(MICROS), LOGICAL),
    (avro(MILLIS), avro(logical("long", "local-timestamp-millis")), LOGICAL),
    (avro(MILLIS), avro("long"), LOGICAL),
    (avro(logical("int", "date")), avro(logical("int", "time-millis")), LOGICAL),
    (inner(MILLIS), inner(MICROS), "LOGICAL_TYPE_CHANGED at R.f{}[].g"),
    (proto("int64 a = 1;"), proto("int32 a = 1;"), NARROWED),
    (proto("int32 a = 1;"), proto("uint64 renamed = 1;"), NARROWED),
    (proto("uint64 a = 1;"), proto("int64 a = 1;"), NARROWED),
    (proto("int32 a = 1;"), proto("bool a = 1;"), NARROWED),
    (proto("sint64 a = 1;"), proto("sint32 a = 1;"), NARROWED),
    (proto("sfixed32 a = 1;"), proto("fixed32 a = 1;"), NARROWED),
    (proto("map<int64, string> a = 1;"), proto("map<int32, string> a = 1;"), NARROWED),
    (proto("repeated string a = 1;"), proto("string a = 1;"), "FIELD_NO_LONGER_REPEATED"),
    (proto("int32 a = 1; int32 b = 2;"), proto("int32 b = 1; int32 a = 2;"), "FIELD_NUMBER_CHANGED"),
    (proto("int32 a = 1;"), proto("int32 new = 1; int32 a = 2;"), "FIELD_NUMBER_CHANGED"),
    (proto(STATES("PAID = 1;")), proto(STATES("VOID = 1; PAID = 2;")), "ENUM_VALUE_CHANGED"),
    (proto(STATES("PAID = 1;"), "proto2"), proto(STATES(""), "proto2"), "ENUM_VALUE_CHANGED"),
    (
        proto("enum E { RED = 0; } enum F { PAID = 0; } E a = 1;"),
        proto("enum E { RED = 0; } enum F { PAID = 0; } F a = 1;"),
        "ENUM_VALUE_CHANGED",
    ),
    (
        proto("optional int32 a = 1;", "proto2"),
        proto("optional int32 a = 1 [default = 5];", "proto2"),
        "FIELD_DEFAULT_CHANGED",
    ),
    (json_schema({"type": "string"}), json_schema(BASE64), "CONTENT_ENCODING_CHANGED at #/properties/f/items"),
]
KEPT = [
    (avro("int"), avro("double")),
    (avro("string"), avro("bytes")),
    (avro("string"), avro(logical("string", "uuid"))),
    (avro("long"), avro(MILLIS)),
    (avro("string"), avro([money(9, 2), "string"])),
    (avro(money(9, 2)), avro(["null", money(12, 2)])),
    (avro(money(9, 0)), avro(logical("bytes", "decimal", precision=9))),
    (avro(logical("long", "custom")), avro("long")),
    (proto("int32 a = 1;"), proto("int64 renamed = 1;")),
    (proto("uint32 a = 1;"), proto("int64 a = 1;")),
    (proto("string a = 1;"), proto("repeated bytes a = 1;")),
    (proto("int64 a = 1;"), proto("reserved 1; int32 a = 2;")),
    (proto("int32 a = 1;"), proto(STATES(""))),
    (proto(STATES("PAID = 1; OLD = 2;")), proto(STATES("SETTLED = 1; VOID = 3;"))),
    (proto(STATES("PAID = 1;")), proto("enum F { F_NEW = 0; F_PAID = 1; } optional F a = 1;")),
    (json_schema({"type": "integer"}), json_schema({"type": "number"})),
    (json_schema(BASE64), json_schema({"anyOf": [{"type": "null"}, BASE64]})),
]


def set_level(api, subject, level):
    api.ok("PUT", f"/config/{subject}", {"compatibility": level})


@pytest.mark.parametrize(("old", "new", "reason"), CHANGED)
def test_a_change_of_meaning_is_refused_at_every_level_but_none(api, old, new, reason):
    api.register("s", **old)
    for level in LEVELS:
        set_level(api, "s", level)
        reply = api.try_register("s", **new)
        assert reply.status == 409, level
        assert reason in reply.body["message"]
    set_level(api, "s", "NONE")
    api.register("s", **new)


@pytest.mark.parametrize(("old", "new"), KEPT)
def test_a_change_that_keeps_the_values_is_accepted(api, old, new):
    assert api.register("s", **old) != api.register("s", **new)


def test_a_renamed_field_is_followed_and_a_check_agrees(api):
    api.register("s", record(money(9, 2)))
    renamed = json.dumps(record(money(9, 1), "g", aliases=["f"]))
    verdict = api.ok("POST", "/compatibility/subjects/s/versions/latest?verbose=true", {"schema": renamed})
    assert not verdict["is_compatible"]
    assert "R.g: the reader would take the writer's decimal(9,2) for decimal(9,1)" in verdict["messages"][0]


def test_promotions_stay_at_the_levels_that_allow_them(api):
    for subject, level, old, new in [
        ("a", "FORWARD", avro("long"), avro("int")),
        ("b", "FULL", proto("int32 a = 1;"), proto("int64 a = 1;")),
    ]:
        set_level(api, subject, level)
        assert api.register(subject, **old) != api.register(subject, **new)


def test_an_imported_history_with_such_a_change_stays_and_evolves(api):
    api.ok("PUT", "/mode/s", {"mode": "IMPORT"})
    for number, scale in enumerate((2, 4), 1):
        api.register("s", record(money(9, scale)), id=number, version=number)
    api.ok("PUT", "/mode/s", {"mode": "READWRITE"})
    set_level(api, "s", "FULL_TRANSITIVE")
    assert api.register("s", record(money(9, 2))) == 1
    assert api.register("s", record(money(12, 4), doc="wider")) == 3


def test_a_transitive_level_protects_a_field_that_the_latest_version_lacks(api):
    set_level(api, "s", "BACKWARD_TRANSITIVE")
    api.register("s", **proto("int64 a = 1;"))
    api.register("s", **proto(""))
    assert api.try_register("s", **proto("int32 a = 1;")).status == 409
