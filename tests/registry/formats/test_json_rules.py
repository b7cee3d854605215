"""Compatibility of JSON schemas. The `jsonschema` library, given the schemas as written, judges the data."""

import json
import random

import jsonschema
import pytest

from odradek.registry.formats.operations import reasons
from odradek.registry.formats.values import Source
from tests.registry.formats.json_pairs import DRAFTS, pair, value

STRING, INTEGER, NULL = {"type": "string"}, {"type": "integer"}, {"type": "null"}


def why(reader, writer, lenient=False):
    return reasons(Source("JSON", json.dumps(reader)), Source("JSON", json.dumps(writer)), lenient)


def opened(*required, **properties):
    return {"type": "object", "properties": properties, "required": list(required)}


def closed(*required, **properties):
    return opened(*required, **properties) | {"additionalProperties": False}


def event(kind, **properties):
    return closed("kind", kind={"const": kind}, **properties)


def tree(**properties):
    return closed(children={"type": "array", "items": {"$ref": "#"}}, **properties)


def expression(leaf):
    return {"oneOf": [leaf, event("negation", operand={"$ref": "#"}), event("root", operand={"$ref": "#"})]}


def defined(schema):
    return {"$defs": {"d": schema}, "type": "array", "items": {"$ref": "#/$defs/d"}}


WIDENINGS = {
    "integer to number": (INTEGER, {"type": "number"}, "TYPE_NARROWED at #:"),
    "nullable": (STRING, {"type": ["string", "null"]}, "TYPE_NARROWED at #:"),
    "nullable by oneOf": (closed(a=STRING), closed(a={"oneOf": [NULL, STRING]}), "TYPE_CHANGED at #/properties/a:"),
    "optional property": (
        closed(a=STRING),
        closed(a=STRING, b=INTEGER),
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL at #/properties/b:",
    ),
    "dropped property": (
        opened(a=STRING, b=STRING),
        opened(a=STRING),
        "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL at #/properties/b:",
    ),
    "no longer required": (opened("a", a=STRING), opened(a=STRING), "REQUIRED_ATTRIBUTE_ADDED at #/properties/a:"),
    "opened": (closed(a=STRING), opened(a=STRING), "ADDITIONAL_PROPERTIES_REMOVED at #/additionalProperties:"),
    "enum value": (
        {"enum": ["a"]},
        {"enum": ["a", "b"]},
        'ENUM_ARRAY_NARROWED at #: the reader rejects the writer\'s value "b"',
    ),
    "titled constant": (
        {"oneOf": [{"const": 1, "title": "a"}]},
        {"oneOf": [{"const": 1}, {"const": 2}]},
        "ENUM_ARRAY_NARROWED at #:",
    ),
    "repeated constant": ({"oneOf": [{"const": 1}, {"enum": [1, 2]}]}, {"enum": [1, 2]}, "VALUE_REJECTED at #:"),
    "enum to string": ({"enum": ["a"]}, STRING, "ENUM_ADDED at #:"),
    "longer": (STRING | {"maxLength": 5}, STRING | {"maxLength": 9}, "MAX_LENGTH_DECREASED at #:"),
    "no pattern": (STRING | {"pattern": "^a"}, STRING, "PATTERN_ADDED at #:"),
    "lower": (INTEGER | {"minimum": 1}, INTEGER | {"exclusiveMinimum": -1}, "MINIMUM_ADDED at #:"),
    "finer": ({"multipleOf": 0.3}, {"multipleOf": 0.1}, "MULTIPLE_OF_CHANGED at #:"),
    "items": (defined(INTEGER), defined({"type": "number"}), "TYPE_NARROWED at #/items:"),
    "duplicates": ({"uniqueItems": True}, {}, "UNIQUE_ITEMS_ADDED at #:"),
    "map values": (
        {"additionalProperties": INTEGER},
        {"additionalProperties": {"type": "number"}},
        "TYPE_NARROWED at #/additionalProperties:",
    ),
    "tuple": (
        {"items": [STRING], "additionalItems": False},
        {"items": [STRING, NULL], "additionalItems": False},
        "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL at #/prefixItems/1:",
    ),
    "recursive": (tree(), tree(name=STRING), "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL at #/properties/name:"),
    "recursive oneOf": (expression(INTEGER), expression({"type": "number"}), "SUM_TYPE_NARROWED at #:"),
    "oneOf to anyOf": (
        {"oneOf": [opened("a"), opened("b")]},
        {"anyOf": [opened("a"), opened("b")]},
        "ONE_OF_AMBIGUOUS at #:",
    ),
    "new event": ({"oneOf": [event("a")]}, {"oneOf": [event("a"), event("b")]}, "SUM_TYPE_NARROWED at #:"),
    "changed event": (
        {"oneOf": [event("a"), event("b")]},
        {"oneOf": [event("a", n=INTEGER), event("b")]},
        "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL at #/properties/n:",
    ),
    "new event without a tag": (
        {"oneOf": [closed(id=STRING, a=STRING), closed(id=STRING, b=STRING)]},
        {"oneOf": [closed(id=STRING, a=STRING), closed(id=STRING, b=STRING), closed(id=STRING, c=STRING)]},
        "SUM_TYPE_NARROWED at #:",
    ),
    "contains more": ({"contains": INTEGER}, {"contains": {"type": "number"}}, "CONTAINS_CHANGED at #:"),
    "contains fewer": (
        {"$schema": DRAFTS[1], "contains": NULL, "minContains": 2, "maxContains": 3},
        {"$schema": DRAFTS[1], "contains": NULL, "maxContains": 4},
        "CONTAINS_CHANGED at #:",
    ),
    "overlapping branches": (
        {"oneOf": [opened("a"), opened("b")]},
        {"oneOf": [opened("a"), opened("b"), NULL]},
        "VALUE_REJECTED at #:",
    ),
    "fewer conditions": (
        {"allOf": [opened("a"), opened("b")]},
        {"allOf": [opened("a")]},
        "REQUIRED_ATTRIBUTE_ADDED at #/properties/b:",
    ),
    "dependency": (
        {"dependencies": {"a": ["b", "c"]}},
        {"dependencies": {"a": ["b"]}},
        "DEPENDENCY_ARRAY_EXTENDED at #/properties/a:",
    ),
    "not": ({"not": {"type": "number"}}, {"not": INTEGER}, "NOT_TYPE_EXTENDED at #:"),
    "draft 4": (
        {"$schema": "http://json-schema.org/draft-04/schema#", "maximum": 3, "exclusiveMaximum": True},
        {"$schema": DRAFTS[1], "maximum": 3},
        "EXCLUSIVE_MAXIMUM_ADDED at #:",
    ),
}


@pytest.mark.parametrize(("narrow", "wide", "reason"), WIDENINGS.values(), ids=WIDENINGS)
def test_a_widening_is_compatible_and_its_reverse_names_the_place(narrow, wide, reason):
    assert why(wide, narrow) == []
    assert [each for each in why(narrow, wide) if each.startswith(reason)], why(narrow, wide)


def test_annotations_and_the_place_of_a_definition_do_not_matter():
    plain = {"type": "array", "items": STRING}
    annotated = defined(STRING | {"title": "t", "default": "x", "format": "email", "connect.index": 1})
    assert why(plain, annotated) == why(annotated, plain) == []


def test_a_one_of_must_stay_unambiguous():
    [reason] = why({"oneOf": [opened("a"), opened("b")]}, opened("a"))
    assert reason.startswith("ONE_OF_AMBIGUOUS at #:")


def test_a_result_that_relied_on_a_failed_comparison_is_forgotten():
    def version(kind, other):
        definitions = {"a": opened(b={"$ref": "#/$defs/b"}, z={"type": kind}), "b": opened(a={"$ref": "#/$defs/a"})}
        first = {"anyOf": [{"$ref": "#/$defs/a"}, *other]}
        return opened(first=first, second={"$ref": "#/$defs/b"}) | {"$defs": definitions}

    [reason] = why(version("integer", [{}]), version("number", []))
    assert reason.startswith("TYPE_NARROWED at #/properties/second/properties/a/properties/z:")


def test_true_is_not_one():
    assert why({"const": 1}, {"const": True})
    assert not why({"const": 1}, {"const": 1.0})


def test_a_pattern_that_python_lacks_matters_only_where_it_must_be_applied():
    letters = STRING | {"pattern": r"\p{Script=Greek}+"}
    assert why(closed(a=letters, b=NULL), closed(a=letters | {"minLength": 1})) == []
    assert why(letters, {"const": "a"})[0].startswith("PATTERN_NOT_SUPPORTED")


class TestLenient:
    def test_optional_properties_come_and_go_in_open_objects(self):
        old, new = opened(a=opened(x=STRING), b=STRING), opened(a=opened(x=STRING, y=INTEGER), c=STRING)
        assert why(new, old)
        assert why(new, old, lenient=True) == why(old, new, lenient=True) == []

    @pytest.mark.parametrize(
        ("reader", "writer"),
        [
            (closed(a=STRING), closed(a=STRING, b=STRING)),
            (closed(), opened()),
            (opened() | {"additionalProperties": STRING}, opened()),
            (opened(a=INTEGER), opened() | {"additionalProperties": STRING}),
            ({"oneOf": [event("a"), event("b")]}, {"oneOf": [event("a", n=INTEGER), event("b")]}),
        ],
    )
    def test_only_the_properties_that_both_declare_are_compared(self, reader, writer):
        assert why(reader, writer)
        assert why(reader, writer, lenient=True) == []

    def test_a_branch_with_its_own_required_property_may_be_added(self):
        old = {"oneOf": [opened("a", a=STRING)]}
        assert why({"oneOf": [*old["oneOf"], opened("b", b=STRING)]}, old, lenient=True) == []

    @pytest.mark.parametrize(
        ("reader", "writer"),
        [
            (opened("b", b=STRING), opened()),
            (opened(a=INTEGER), opened(a=STRING)),
            (opened(a=INTEGER), opened(a={})),
            (opened(a=INTEGER), opened("a")),
            ({"additionalProperties": INTEGER}, {"additionalProperties": STRING}),
            ({"oneOf": [closed(a=STRING)]}, {"oneOf": [closed(a=STRING), closed(b=STRING)]}),
        ],
    )
    def test_other_changes_are_still_refused(self, reader, writer):
        assert why(reader, writer, lenient=True)


@pytest.mark.parametrize("count", [400, pytest.param(3000, marks=[pytest.mark.system, pytest.mark.long])])
def test_data_of_the_writer_is_valid_for_a_reader_that_was_accepted(count):
    accepted = read = refused = justified = 0
    for seed in range(count):
        rng = random.Random(seed)
        reader, writer = pair(rng)
        is_compatible = not why(reader, writer)
        reads, writes = (jsonschema.validators.validator_for(each)(each).is_valid for each in (reader, writer))
        data = [each for each in (value(rng, side, side) for side in [writer] * 25 + [reader] * 5) if writes(each)]
        unreadable = [each for each in data if not reads(each)]
        if is_compatible:
            assert unreadable == [], (seed, reader, writer)
            accepted, read = accepted + 1, read + len(data)
        else:
            refused, justified = refused + 1, justified + bool(unreadable)
    print(f"{accepted=} {read=} {refused=} {justified=}")
    assert min(accepted, refused) > count / 5
    assert read > 10 * accepted
    assert justified > refused / 2, "most refusals have a value that shows them right"
