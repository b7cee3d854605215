"""JSON schemas of drafts 4 to 2020-12, validated and translated into one form for comparison.

A translated schema is a dict with the assertions of draft 2020-12 and nothing else. ``{}`` accepts every value, and
``{"enum": []}`` none. A ``$ref`` becomes a member of ``allOf`` that is the target itself, so there may be cycles.
``anyOf`` and ``oneOf`` also become members of ``allOf``, each alone in its dict. Numbers are ints and Fractions.
"""

from __future__ import annotations

from decimal import Decimal
from fractions import Fraction
from graphlib import CycleError, TopologicalSorter
from typing import Any, NamedTuple, TypeAlias

import jsonschema
import referencing
import referencing.jsonschema
from referencing.exceptions import Unresolvable

from odradek._registry.formats import json_text
from odradek._registry.formats.values import InvalidSchemaError, Parsed, Source, in_reference
from odradek.schemas.json_schema import ONLY_LOCAL

Node: TypeAlias = dict[str, Any]

NOTHING: Node = {"enum": []}

_MAX_EXPONENT = 1000
_VALUES = {
    "enum", "multipleOf", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "minLength", "maxLength",
    "pattern", "minItems", "maxItems", "uniqueItems", "minContains", "maxContains", "required", "minProperties",
    "maxProperties", "dependentRequired",
}  # fmt: skip
_SCHEMAS = {
    "not", "if", "then", "else", "items", "contains", "additionalProperties", "propertyNames", "unevaluatedItems",
    "unevaluatedProperties",
}  # fmt: skip
_SCHEMAS_BY_NAME = frozenset({"properties", "patternProperties", "dependentSchemas"})
_REFERENCES = ("$ref", "$dynamicRef", "$recursiveRef")


class _Draft(NamedTuple):
    number: int
    validator: Any
    specification: Any

    def knows(self, keyword: str) -> bool:
        if keyword in ("minContains", "maxContains"):
            return self.number >= 2019
        if keyword in ("exclusiveMinimum", "exclusiveMaximum"):
            return True
        return ("if" if keyword in ("then", "else") else keyword) in self.validator.VALIDATORS


def _objects_only(specification: Any) -> Any:
    """The library takes the arrays in a ``dependencies`` for schemas if its first value is one."""
    return type(specification)(
        name=specification.name,
        id_of=specification.id_of,
        subresources_of=lambda each: [one for one in specification.subresources_of(each) if isinstance(one, dict)],
        anchors_in=lambda _, each: specification.anchors_in(each),
        maybe_in_subresource=specification.maybe_in_subresource,
    )


_DRAFTS = {
    "draft-04": _Draft(4, jsonschema.Draft4Validator, _objects_only(referencing.jsonschema.DRAFT4)),
    "draft-06": _Draft(6, jsonschema.Draft6Validator, _objects_only(referencing.jsonschema.DRAFT6)),
    "draft-07": _Draft(7, jsonschema.Draft7Validator, _objects_only(referencing.jsonschema.DRAFT7)),
    "2019-09": _Draft(2019, jsonschema.Draft201909Validator, referencing.jsonschema.DRAFT201909),
    "2020-12": _Draft(2020, jsonschema.Draft202012Validator, referencing.jsonschema.DRAFT202012),
}


class JsonSchema:
    """A valid schema. Raises InvalidSchemaError."""

    def __init__(self, source: Source) -> None:
        self._drafts: dict[int, _Draft] = {}
        """The draft of the document that each object belongs to, by the object's id."""
        self._nodes: dict[int, Node] = {}
        self._targets: list[tuple[Node, Any, Any]] = []
        self._checked: set[int] = set()
        self._by_name: dict[str, Any] = {}
        """A resolver for each reference."""
        resources = {}
        for name, text in source.references:
            with in_reference(name):
                resources[name] = self._resource(text)
        root = self._resource(source.text)
        self._document = root.contents
        try:
            self.root = self._translate(root, resources)
        except (ValueError, TypeError, AttributeError) as error:  # a URI or a pointer that cannot be followed
            raise InvalidSchemaError(f"the schema has an invalid $id or $ref: {error}") from None
        _check_no_empty_cycle(self.root)

    def printed(self) -> Parsed:
        """The canonical and the normalized text."""
        return Parsed(json_text.write(self._document), json_text.write(json_text.with_sorted_keys(self._document)))

    def _resource(self, text: str) -> Any:
        document = json_text.read(text, _number)
        uri = str(document.get("$schema")) if isinstance(document, dict) else ""
        draft = next((each for name, each in _DRAFTS.items() if name in uri), _DRAFTS["draft-07"])
        self._check(document, draft, "")
        level = [document]
        while level:
            self._drafts.update((id(each), draft) for each in level if isinstance(each, dict))
            containers = [each for each in level if isinstance(each, (dict, list))]
            level = [item for each in containers for item in (each.values() if isinstance(each, dict) else each)]
        return draft.specification.create_resource(document)

    def _translate(self, root: Any, resources: dict[str, Any]) -> Node:
        # A Registry without `retrieve` never opens anything.
        registry: Any = referencing.Registry()
        registry = registry.with_resources([*resources.items(), ("", root)]).crawl()
        self._by_name = {name: registry.resolver(name).in_subresource(each) for name, each in resources.items()}
        found = self._node(root.contents, registry.resolver().in_subresource(root))
        while self._targets:
            node, target, resolver = self._targets.pop()
            node["allOf"].append(self._node(target, resolver))
        return found

    def _node(self, schema: Any, resolver: Any) -> Node:
        if isinstance(schema, bool):
            return {} if schema else NOTHING
        if id(schema) in self._nodes:
            return self._nodes[id(schema)]
        node = self._nodes[id(schema)] = {}
        draft = self._drafts[id(schema)]

        def inner(each: Any) -> Node:
            if isinstance(each, bool):
                return self._node(each, resolver)
            return self._node(each, resolver.in_subresource(draft.specification.create_resource(each)))

        members = []
        for key, value in _modernized(schema, draft).items():
            if key == "enum" and "const" in schema and draft.knows("const"):
                members.append({key: _exact(value)})
            elif key in _VALUES:
                node[key] = _exact(value)
            elif key in _SCHEMAS:
                node[key] = inner(value)
            elif key in _SCHEMAS_BY_NAME:
                node[key] = {name: inner(each) for name, each in value.items()}
            elif key == "type":
                node[key] = sorted({value} if isinstance(value, str) else value)
            elif key == "prefixItems":
                node[key] = [inner(each) for each in value]
            elif key == "const":
                node["enum"] = [_exact(value)]
            elif key == "allOf":
                members += map(inner, value)
            elif key in ("anyOf", "oneOf"):
                members.append(_choice(key, [inner(each) for each in value]))
            elif key in _REFERENCES:
                node["allOf"] = members
                self._targets.append((node, *self._resolve(value, resolver, draft)))
        if members:
            node["allOf"] = members
        return node

    def _resolve(self, reference: str, resolver: Any, draft: _Draft) -> tuple[Any, Any]:
        name, _, fragment = reference.partition("#")
        try:
            is_named = name and name in self._by_name
            found = self._by_name[name].lookup(f"#{fragment}") if is_named else resolver.lookup(reference)
        except Unresolvable:
            raise InvalidSchemaError(f"the $ref {reference} cannot be resolved: {ONLY_LOCAL}") from None
        if id(found.contents) not in self._checked:  # it may lie under a keyword that the metaschema does not know
            self._check(found.contents, self._drafts.get(id(found.contents), draft), reference)
        return found.contents, found.resolver

    def _check(self, schema: Any, draft: _Draft, reference: str) -> None:
        errors = draft.validator(draft.validator.META_SCHEMA).iter_errors(_exact(schema))
        if (first := next(errors, None)) is not None:
            error = jsonschema.exceptions.best_match([first])
            place = "/".join([reference or "#", *map(str, error.absolute_path)])
            raise InvalidSchemaError(f"the schema is not a valid JSON schema at {place}: {error.message}")
        self._checked.add(id(schema))
        for keyword in ("definitions", *["$defs"] * (draft.number >= 2019)) if isinstance(schema, dict) else ():
            self._checked.update(map(id, schema.get(keyword, {}).values()))


def hashable(value: Any) -> object:
    """A key that is equal for equal values of a translated schema."""
    if isinstance(value, dict):
        return frozenset((key, hashable(each)) for key, each in value.items())
    return type(value), tuple(map(hashable, value)) if isinstance(value, list) else value


def _choice(keyword: str, branches: list[Node]) -> Node:
    """A choice of constants, the usual way to give each a title, becomes an enum, which is much quicker to compare."""
    values = [value for each in branches for value in each.get("enum", ())]
    if all(each.keys() == {"enum"} for each in branches) and len(set(map(hashable, values))) == len(values):
        return {"enum": values}
    return {keyword: branches}


def _number(text: str) -> Decimal:
    number = Decimal(text)
    if abs(number.adjusted()) > _MAX_EXPONENT:
        raise InvalidSchemaError(f"the schema has a number with an exponent beyond {_MAX_EXPONENT}")
    return number


def _exact(value: Any) -> Any:
    if isinstance(value, Decimal):
        return int(value) if value == int(value) else Fraction(value)
    if isinstance(value, dict):
        return {key: _exact(each) for key, each in value.items()}
    return [_exact(each) for each in value] if isinstance(value, list) else value


def _modernized(schema: dict[str, Any], draft: _Draft) -> dict[str, Any]:
    """The keywords that have an effect in the draft, as draft 2020-12 spells them."""
    if draft.number <= 7 and "$ref" in schema:
        return {"$ref": schema["$ref"]}
    found = {key: each for key, each in schema.items() if draft.knows(key)}
    additional = found.pop("additionalItems", True)
    if isinstance(found.get("items"), list):
        found["prefixItems"], found["items"] = found["items"], additional
    for name, each in found.pop("dependencies", {}).items():
        found.setdefault("dependentRequired" if isinstance(each, list) else "dependentSchemas", {})[name] = each
    for exclusive, bound in (("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")):
        if isinstance(found.get(exclusive), bool) and found.pop(exclusive) and bound in found:
            found[exclusive] = found.pop(bound)
    return found


def _check_no_empty_cycle(root: Node) -> None:
    """A validator would never finish with a schema that applies itself to the same value."""
    graph: dict[int, list[int]] = {}
    pending = [root]
    while pending:
        node = pending.pop()
        if id(node) in graph:
            continue
        applied = [each for key in ("allOf", "anyOf", "oneOf") for each in node.get(key, ())]
        applied += [node[key] for key in ("not", "if", "then", "else") if key in node]
        applied += node.get("dependentSchemas", {}).values()
        graph[id(node)] = [id(each) for each in applied]
        pending += [*applied, *node.get("prefixItems", ()), *(node[key] for key in _SCHEMAS & node.keys())]
        pending += [each for key in _SCHEMAS_BY_NAME & node.keys() for each in node[key].values()]
    try:
        TopologicalSorter(graph).prepare()
    except CycleError:
        raise InvalidSchemaError("a $ref leads back to itself without passing a property or an item") from None
