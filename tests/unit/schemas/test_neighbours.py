"""The files that a schema file uses."""

import json

import pytest

from odradek.schemas.json_schema.schema import describes_arrays, validator
from odradek.schemas.neighbours import json_references, used_files
from odradek.schemas.registry.client import AVRO, JSON, PROTOBUF, Schema


def test_avro_names_are_full_names(tmp_path):
    (tmp_path / "a.avsc").write_text('{"type": "enum", "name": "Unit", "namespace": "other", "symbols": ["A"]}')
    (tmp_path / "b.avsc").write_text('{"type": "enum", "name": "shop.Unit", "symbols": ["A"]}')
    (tmp_path / "c.json").write_text("{")
    kinds = [["null", "Order"], {"type": "map", "values": "Unit"}, {"type": "array", "items": "x.Gone"}, "int"]
    schema = {"type": "record", "name": "shop.Order", "fields": [{"name": "f", "type": each} for each in kinds]}
    found = used_files(tmp_path / "order.avsc", AVRO, json.dumps(schema))
    assert found == {"shop.Unit": tmp_path / "b.avsc", "x.Gone": None}


def test_an_import_is_relative_to_the_root_of_its_tree(tmp_path):
    (tmp_path / "shop").mkdir()
    (money := tmp_path / "shop" / "money.proto").touch()
    text = 'import "shop/money.proto"; import "google/protobuf/any.proto";'
    assert used_files(tmp_path / "shop" / "order.proto", PROTOBUF, text) == {"shop/money.proto": money}


def test_a_json_schema_is_completed_by_the_files_that_it_uses(tmp_path):
    (tmp_path / "common").mkdir()
    (tmp_path / "common" / "money.json").write_text('{"properties": {"cents": {"$ref": "./cents.json"}}}')
    (tmp_path / "common" / "cents.json").write_text('{"type": "integer"}')
    text = '{"properties": {"total": {"$ref": "./common/money.json"}}}'
    validate = validator(Schema(1, JSON, text, json_references(tmp_path / "order.json", text)))
    validate({"total": {"cents": 1}})
    with pytest.raises(ValueError, match="integer"):
        validate({"total": {"cents": "1"}})


@pytest.mark.parametrize(
    ("schema", "expected"),
    [
        ({"type": ["null", "array"]}, True),
        ({"anyOf": [{"$ref": "#/$defs/a"}], "$defs": {"a": {"items": {}}}}, True),
        ({"properties": {"a": {"type": "array"}}}, False),
        ({"$ref": "#"}, False),
        (True, False),
    ],
)
def test_whether_a_json_schema_describes_arrays(schema, expected):
    assert describes_arrays(schema) is expected
