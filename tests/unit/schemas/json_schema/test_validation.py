"""Records are validated by their schema's own draft, as the registry reads it."""

import json
import random

import jsonschema
import pytest

from odradek.schemas.json_schema.schema import validator
from odradek.schemas.registry.client import JSON, Schema
from tests.registry.formats.json_pairs import pair, value

DRAFT_4 = {"$schema": "http://json-schema.org/draft-04/schema#"}
DRAFT_2019 = {"$schema": "https://json-schema.org/draft/2019-09/schema"}
DRAFT_2020 = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
INTEGER = {"type": "integer"}


def acceptor(schema):
    validate = validator(Schema(1, JSON, json.dumps(schema)))

    def accepts(given):
        try:
            validate(given)
        except ValueError:
            return False
        return True

    return accepts


@pytest.mark.parametrize(
    ("schema", "valid", "invalid"),
    [
        (DRAFT_2020 | {"prefixItems": [INTEGER], "items": False}, [1], [1, 2]),
        (DRAFT_2020 | {"dependentRequired": {"a": ["b"]}}, {"b": 1}, {"a": 1}),
        (DRAFT_2020 | {"allOf": [{"properties": {"a": {}}}], "unevaluatedProperties": False}, {"a": 1}, {"b": 1}),
        (DRAFT_2020 | {"contains": {"multipleOf": 0.01}, "minContains": 2}, [19.99, 1], [19.999, 1]),
        (DRAFT_2020 | {"$ref": "#n", "minimum": 1, "$defs": {"n": INTEGER | {"$anchor": "n"}}}, 1, 0),
        (DRAFT_2020 | {"type": "string", "format": "email"}, "a", 1),
        (DRAFT_2019 | {"items": [INTEGER], "unevaluatedItems": False}, [1], [1, 2]),
        (DRAFT_4 | {"maximum": 3, "exclusiveMaximum": True, "const": 9}, 2, 3),
        ({"dependentRequired": {"a": ["b"]}, "type": "object"}, {"a": 1}, 1),
        ({"format": "email"}, "a@example.org", "a"),
        ({"format": "int64", "type": "string"}, "a", 1),
        ({"$ref": "http://json-schema.org/draft-07/schema#"}, INTEGER, {"type": 1}),
        ({"enum": [{"$ref": "#/missing"}]}, {"$ref": "#/missing"}, {}),
        ({"pattern": r"^(?<n>[\p{Lu}\d])\P{L}\k<n>$"}, "É-É", "é-é"),
        ({"pattern": r"^\d$"}, "1", "1\n"),
        ({"pattern": r"^[\w\W][\s\S][\d\D]$"}, "é\x85\u0663", "é"),
        ({"pattern": r"^[^\W\d][^\S\n]$"}, "_\ufeff", "é "),
        ({"pattern": r"^[\w-.]+@[.-\d]+$"}, "a-.@1-.", "a@/"),
        ({"pattern": r"^[a-z$]+$"}, "a$", "A"),
        ({"properties": {"a": {"format": "email"}, "b": {"const": [1]}}}, {"a": "a@example.org"}, {"a": "a"}),
        ({"properties": {"a": {"format": "int64"}, "b": {"const": [1]}}}, {"a": "a"}, {"b": []}),
        ({"patternProperties": {r"\d": INTEGER, "[0-9]": {"minimum": 1}}}, {"1": 1}, {"1": "a"}),
        ({"patternProperties": {r"^\p{L}$": INTEGER}}, {"é": 1}, {"é": "a"}),
        ({"required": ["a", "a"], "examples": "x", "title": None, "minimum": 1, "exclusiveMinimum": True}, 2, 1),
    ],
    ids=str,
)
def test_keywords(schema, valid, invalid):
    accepts = acceptor(schema)
    assert (accepts(valid), accepts(invalid)) == (True, False)


def test_generated_schemas_accept_what_jsonschema_accepts():
    verdicts = []
    for seed in range(200):
        rng = random.Random(seed)
        schema, other = pair(rng)
        ours, theirs = acceptor(schema), jsonschema.validators.validator_for(schema)(schema).is_valid
        for given in (value(rng, side, side) for side in [schema, other] * 8):
            verdicts.append(theirs(given))
            assert ours(given) == verdicts[-1], (seed, schema, given)
    assert 0.1 < sum(verdicts) / len(verdicts) < 0.9
