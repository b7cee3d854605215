"""JSON schemas of drafts 4 to 2020-12, checked and translated into one form, by which the registry
compares them and every reader and writer validates records.

A translated schema is a dict with the assertions of draft 2020-12 and nothing else. ``{}`` accepts every value, and
``{"enum": []}`` none. A ``$ref`` becomes a member of ``allOf`` that is the target itself, so there may be cycles.
``anyOf`` and ``oneOf`` also become members of ``allOf``, each alone in its dict. Decimals become ints and Fractions.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Callable, Iterable
from decimal import Decimal
from fractions import Fraction
from graphlib import CycleError, TopologicalSorter
from typing import Any, NamedTuple

import jsonschema
import referencing
import referencing.jsonschema
from referencing.exceptions import Unresolvable

from odradek.schemas.json_schema.form import NOTHING, Node
from odradek.schemas.json_schema.references import ONLY_LOCAL_REFERENCES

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
_SCHEMA_LISTS = ("allOf", "anyOf", "oneOf", "prefixItems")
_REFERENCES = ("$ref", "$dynamicRef", "$recursiveRef")
_ANNOTATIONS = {"title", "description", "examples", "$comment", "readOnly", "writeOnly", "deprecated", "format"}
_TYPES = ("null", "boolean", "integer", "number", "string", "array", "object")
_MAX_REMEMBERED_TEXT = 2000


class TranslationError(ValueError):
    """The schema or one of its references is invalid."""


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
    """Adapt a draft's specification so that only objects count as subschemas.

    The library takes the arrays in a ``dependencies`` for schemas if its first value is one.
    """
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


class Translation:
    """Translates a parsed schema, with its parsed references by name, into nodes. Raises TranslationError."""

    def __init__(self, document: Any, references: Iterable[tuple[str, Any]]) -> None:
        self.formats: dict[int, str] = {}
        """By a node's id. Only up to draft 7 is `format` more than an annotation."""
        self.encodings: dict[int, str] = {}
        """The annotation `contentEncoding`, by a node's id."""
        self._is_dynamic = False
        self._referred: set[str] = set()
        self._drafts: dict[int, _Draft] = {}
        """The draft of the document that each object belongs to, by the object's id."""
        self._nodes: dict[object, Node] = {}
        self._targets: list[tuple[Node, Any, Any]] = []
        self._checked: set[int] = set()
        self._by_name: dict[str, Any] = {}
        """A resolver for each reference."""
        resources = {}
        for name, each in references:
            try:
                resources[name] = self._resource(each)
            except TranslationError as error:
                raise TranslationError(f"in the reference {name}: {error}") from None
        root = self._resource(document)
        for draft in _DRAFTS.values():
            uri = draft.validator.META_SCHEMA["$schema"].rstrip("#")
            if draft.number <= 7 and uri in self._referred and uri not in resources:
                resources[uri] = self._resource(draft.validator.META_SCHEMA)
        try:
            self.root = self._translate(root, resources)
        except TranslationError:
            raise
        except (ValueError, TypeError, AttributeError) as error:  # a URI or a pointer that cannot be followed
            raise TranslationError(f"the schema has an invalid $id or $ref: {error}") from None
        _check_no_empty_cycle(self.root)

    def _resource(self, document: Any) -> Any:
        uri = str(document.get("$schema")) if isinstance(document, dict) else ""
        draft = next((each for name, each in _DRAFTS.items() if name in uri), _DRAFTS["draft-07"])
        self._check(document, draft, "")
        level = [document]
        while level:
            for each in (each for each in level if isinstance(each, dict)):
                self._drafts[id(each)] = draft
                self._is_dynamic |= "$dynamicRef" in each or "$recursiveRef" in each
                self._referred.add(str(each.get("$ref")).partition("#")[0])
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
        # The target of a dynamic reference depends on the documents through which the schema was reached.
        scope = [uri for uri, _ in resolver.dynamic_scope()] if self._is_dynamic else []
        identity = id(schema), *dict.fromkeys(reversed(scope))
        if identity in self._nodes:
            return self._nodes[identity]
        node = self._nodes[identity] = {}
        draft = self._drafts[id(schema)]
        if isinstance(encoding := schema.get("contentEncoding"), str):
            self.encodings[id(node)] = encoding.lower()

        def inner(each: Any) -> Node:
            if isinstance(each, bool):
                return self._node(each, resolver)
            return self._node(each, resolver.in_subresource(draft.specification.create_resource(each)))

        members = []
        for key, value in _modernized(schema, draft).items():
            if key == "enum" and "const" in schema and draft.knows("const"):
                members.append({key: _exact(value)})
            elif key == "required":
                node[key] = list(dict.fromkeys(value))
            elif key in _VALUES:
                node[key] = _exact(value)
            elif key in _SCHEMAS:
                node[key] = inner(value)
            elif key in _SCHEMAS_BY_NAME:
                node[key] = {name: inner(each) for name, each in value.items()}
            elif key == "format" and draft.number <= 7 and isinstance(value, str):
                self.formats[id(node)] = value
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
                self._targets.append((node, *self._resolve(key, value, resolver, draft)))
        if members:
            node["allOf"] = members
        return node

    def _resolve(self, keyword: str, reference: str, resolver: Any, draft: _Draft) -> tuple[Any, Any]:
        name, _, fragment = reference.partition("#")
        try:
            if keyword == "$recursiveRef":
                found = referencing.jsonschema.lookup_recursive_ref(resolver)
            elif name and name in self._by_name:
                found = self._by_name[name].lookup(f"#{fragment}")
            else:
                found = resolver.lookup(reference)
        except Unresolvable:
            raise TranslationError(f"the $ref {reference} cannot be resolved: {ONLY_LOCAL_REFERENCES}") from None
        if id(found.contents) not in self._checked:  # it may lie under a keyword that the metaschema does not know
            self._check(found.contents, self._drafts.get(id(found.contents), draft), reference)
        return found.contents, found.resolver

    def _check(self, schema: Any, draft: _Draft, reference: str) -> None:
        errors = draft.validator(draft.validator.META_SCHEMA).iter_errors(_exact(_unchecked(schema, draft)))
        if (first := next((each for each in errors if not _is_harmless(each)), None)) is not None:
            error = jsonschema.exceptions.best_match([first])
            place = "/".join([reference or "#", *map(str, error.absolute_path)])
            raise TranslationError(f"the schema is not a valid JSON schema at {place}: {_described(error)}")
        self._checked.add(id(schema))
        for keyword in ("definitions", *["$defs"] * (draft.number >= 2019)) if isinstance(schema, dict) else ():
            self._checked.update(map(id, schema.get(keyword, {}).values()))


def _unchecked(schema: Any, draft: _Draft) -> Any:
    """Leave out the valid properties. Checking them takes most of the time, and a subject's versions share them."""
    if not isinstance(schema, dict) or not isinstance(schema.get("properties"), dict):
        return schema
    try:
        texts = {name: json.dumps(each) for name, each in schema["properties"].items()}
    except TypeError:  # it has a Decimal
        return schema
    left = [n for n, text in texts.items() if len(text) > _MAX_REMEMBERED_TEXT or not _is_valid(text, draft.validator)]
    return {**schema, "properties": {name: schema["properties"][name] for name in left}}


@functools.lru_cache(1024)
def _is_valid(text: str, validator: Any) -> bool:
    return bool(validator(validator.META_SCHEMA).is_valid(_exact(json.loads(text))))


def children(node: Node) -> list[Node]:
    """The schemas directly within a translated one."""
    found = [each for key in _SCHEMA_LISTS for each in node.get(key, ())]
    found += [node[key] for key in node if key in _SCHEMAS]
    return found + [each for key in node if key in _SCHEMAS_BY_NAME for each in node[key].values()]


def mapped(node: Node, change: Callable[[Node], Any]) -> Node:
    """A copy in which `change` has replaced each of the `children`."""
    found = dict(node)
    for key, value in node.items():
        if key in _SCHEMAS:
            found[key] = change(value)
        elif key in _SCHEMA_LISTS:
            found[key] = [change(each) for each in value]
        elif key in _SCHEMAS_BY_NAME:
            found[key] = {name: change(each) for name, each in value.items()}
    return found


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


def _is_harmless(error: Any) -> bool:
    """Whether a breach of the metaschema leaves the meaning clear. Other registries hold such schemas."""
    if error.context:
        branches = {each.relative_schema_path[0] for each in error.context}
        return any(all(_is_harmless(e) for e in error.context if e.relative_schema_path[0] == n) for n in branches)
    keyword = next(reversed(error.absolute_path), None)
    if list(error.absolute_schema_path)[-3:-1] != ["properties", keyword]:
        return False
    return (
        keyword in _ANNOTATIONS
        or (keyword in ("required", "enum") and error.validator in ("uniqueItems", "minItems"))
        or (keyword in ("exclusiveMinimum", "exclusiveMaximum") and isinstance(error.instance, bool))
    )


def _described(error: Any) -> str:
    if "type" in list(error.absolute_path)[-2:] and error.validator in ("enum", "anyOf"):
        given = error.instance if isinstance(error.instance, list) else [error.instance]
        for name in (each for each in given if each not in _TYPES):
            return f"unknown type {json.dumps(name, default=float)}; the types are {', '.join(_TYPES)}"
    if error.validator == "type":
        return f"the schema or one of its keywords has the wrong JSON type: {error.message}"
    return str(error.message)


def _exact(value: Any) -> Any:
    if isinstance(value, float) and value.is_integer():
        return int(value)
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
    additional = found.pop("additionalItems", None)
    if isinstance(found.get("items"), list):
        found["prefixItems"] = found.pop("items")
        found |= {} if additional is None else {"items": additional}
    for name, each in found.pop("dependencies", {}).items():
        found.setdefault("dependentRequired" if isinstance(each, list) else "dependentSchemas", {})[name] = each
    for exclusive, bound in (("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")):
        if isinstance(found.get(exclusive), bool) and found.pop(exclusive) and bound in found:
            found[exclusive] = found.pop(bound)
    return found


def _check_no_empty_cycle(root: Node) -> None:
    """Refuse a schema that applies itself to the same value, with which a validator would never finish."""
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
        pending += children(node)
    try:
        TopologicalSorter(graph).prepare()
    except CycleError:
        raise TranslationError("a $ref leads back to itself without passing a property or an item") from None
