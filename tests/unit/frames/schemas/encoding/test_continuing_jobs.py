"""The checks of a typed write let a job continue whose meaning is clear, and cost little after its first batch."""

import json
import uuid

import pyarrow as pa
import pytest

from odradek.frames.schemas.encoding.choice import Choice
from odradek.frames.schemas.encoding.encoder import encode
from odradek.schemas.errors import RegistryError, UnsupportedSchemaError
from odradek.schemas.registry.client import AVRO, PROTOBUF, HttpRegistry, Schema
from tests.spark.decoders.test_derived_versions import CENTS, FINER, Subject, derived, proto
from tests.unit.frames.schemas.encoding.test_encoder import record


def named(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": each} for n, each in fields.items()]}


TWINS = [named("P", id="long"), named("Q", id="long")]


@pytest.mark.parametrize(
    ("branches", "value", "index"),
    [
        ([named("Count", n="long"), named("Gauge", n="double")], {"n": 1}, 0),
        (
            [named("Text", n=["null", "string"]), named("Id", n={"type": "enum", "name": "E", "symbols": ["a"]})],
            {"n": "a"},
            0,
        ),
        ([{"type": "enum", "name": name, "symbols": ["UNKNOWN", name]} for name in "AB"], "A", 0),
        ([named("A", y=TWINS, z="string"), named("B", y="P", z="long")], {"y": {"id": 1}, "z": 1}, 1),
    ],
)
def test_a_column_that_means_one_branch_gets_it(branches, value, index):
    assert encode(record(AVRO, branches), pa.array([{"x": value}]))[0][0].as_py()[5] == 2 * index


def test_json_text_gets_the_first_record_if_the_other_has_other_fields():
    schema = Schema(1, AVRO, json.dumps(named("R", x=["null", "R", named("Leaf", n="long")])))
    assert encode(schema, pa.array([{"x": '{"x": null}'}]))[0][0].as_py()[5:] == b"\2\0"


@pytest.mark.parametrize("other", ["string", named("B", y="P", n=["null", "long"])])
def test_an_ambiguous_inner_union_does_not_select_another_outer_branch(other):
    with pytest.raises(UnsupportedSchemaError, match=r"field x\.y: it fits"):
        encode(record(AVRO, [named("A", y=TWINS), other]), pa.array([{"x": {"y": {"id": 1}}}]))


def test_a_rollback_continues_although_a_field_has_had_two_numbers(caplog):
    bodies = ("optional int64 x = 1;", "reserved 1; optional int64 x = 2; optional int64 y = 3;")
    assert "x = 2;" in Subject(PROTOBUF, *map(proto, bodies)).deploy(x=pa.int64()).text
    assert "field x: its number is 1 in version 1 and 2 in version 2" in caplog.text


class Served:
    """The responses of a registry with one Avro subject, whose ids are its version numbers."""

    def __init__(self, monkeypatch, *texts, denied=()):
        self.texts, self.denied, self.requests = dict(enumerate(texts, 1)), denied, 0
        self.registry = HttpRegistry(f"http://127.0.0.1/{uuid.uuid4()}")
        monkeypatch.setattr(HttpRegistry, "_send", self.send)

    def send(self, method, _, path, body=None):
        self.requests += 1
        last = path.partition("?")[0].rpartition("/")[2]
        if method == "POST":
            text = json.loads(body)["schema"]
            if last == "versions":
                self.texts[max(self.texts) + 1] = text
            number = next((n for n, each in self.texts.items() if each == text), None)
        elif last in self.denied:
            return 403, b'{"error_code": 40301, "message": "denied"}'
        elif last == "versions":
            return 200, json.dumps(list(self.texts)).encode()
        else:
            number = max(self.texts) if last == "latest" else int(last)
        if number not in self.texts:
            return 404, json.dumps({"error_code": 40403 if body else 40402}).encode()
        return 200, json.dumps({"id": number, "version": number, "schema": self.texts[number]}).encode()

    def deploy(self, **fields):
        return Choice("s", "latest", None, None, None, True, None).schema(self.registry, pa.struct(fields))


def test_a_user_who_may_not_list_the_versions_reads_them_by_number(monkeypatch):
    served = Served(monkeypatch, *(derived(AVRO, **{name: CENTS}) for name in "xyz"), denied=["versions"])
    del served.texts[2]
    assert '"scale": 2' in served.deploy(x=FINER).text


def test_a_user_who_may_not_read_them_keeps_a_version_and_is_told_how_to_add_one(monkeypatch):
    served = Served(monkeypatch, derived(AVRO, x=CENTS), derived(AVRO, y=CENTS), denied=["versions", "1"])
    assert served.deploy(y=CENTS).id == 2
    with pytest.raises(RegistryError, match=r"all versions of s.*denied.*schema="):
        served.deploy(x=FINER)


def test_later_batches_do_not_read_the_versions_again(monkeypatch):
    served = Served(monkeypatch, *(derived(AVRO, x=CENTS, **{f"v{n}": pa.int64()}) for n in range(30)))
    assert served.deploy(x=FINER) == served.deploy(x=FINER)
    served.requests = 0
    assert (served.deploy(x=FINER).id, served.requests) == (31, 3)
    served.texts = {40: derived(AVRO, x=pa.decimal128(9, 3))}
    assert '"scale": 3' in served.deploy(x=FINER).text
