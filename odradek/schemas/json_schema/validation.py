"""Validates values by a translated JSON schema.

fastjsonschema generates code that is many times as fast as jsonschema, but it knows only draft 7. So the translation
is spelled in that draft, and jsonschema takes the schemas that cannot be.
"""

from __future__ import annotations

import functools
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from fractions import Fraction
from typing import Any

import fastjsonschema
import jsonschema

from odradek.schemas.json_schema.costs import limited, linear
from odradek.schemas.json_schema.form import NOTHING, Node
from odradek.schemas.json_schema.nodes import Translation, children, mapped
from odradek.schemas.json_schema.patterns import python_pattern

_DRAFT_7 = "http://json-schema.org/draft-07/schema#"
_BEYOND_DRAFT_7 = {"unevaluatedItems", "unevaluatedProperties", "minContains", "maxContains"}
_LINEAR_FORMATS = {"date", "date-time", "time", "ipv4", "ipv6", "uuid"}
_SHORT_STRING = 256
"""No format takes long for so many characters, and the timer costs many times as much as the usual check."""
_INLINED_LEVELS = 4
"""Python limits the nesting of generated code."""


def _multiple_of(validator: Any, step: Any, value: Any, _: Node) -> Iterator[Exception]:
    """The library divides floats, by which 19.99 is no multiple of 0.01."""
    if validator.is_type(value, "number") and Fraction(str(value)) % Fraction(str(step)):
        yield jsonschema.ValidationError(f"{value} is not a multiple of {step}")


def _pattern(validator: Any, pattern: str, value: Any, _: Node) -> Iterator[Exception]:
    if validator.is_type(value, "string") and not matcher(python_pattern(pattern)).search(value):
        yield jsonschema.ValidationError(f"{value!r} does not match {pattern!r}")


def matcher(pattern: str) -> Any:
    return linear(pattern) or re.compile(pattern)


def _format(validator: Any, name: str, value: Any, _: Node) -> Iterator[Exception]:
    try:
        _format_check(name)(value)
    except fastjsonschema.JsonSchemaValueException:
        yield jsonschema.ValidationError(f"{value!r} is not a valid {name}")


@functools.lru_cache(64)
def _format_check(name: str) -> Any:
    """The two libraries check different formats, and by different rules."""
    return fastjsonschema.compile({"$schema": _DRAFT_7, "format": name})


FullValidator: Any = jsonschema.validators.extend(
    jsonschema.Draft202012Validator, {"multipleOf": _multiple_of, "pattern": _pattern, "format": _format}
)
"""The class that validates by any translated schema."""


def compiled(document: Any, references: Iterable[tuple[str, Any]]) -> Callable[[Any], Any]:
    """A function that raises ValueError for an invalid value, which it calls ``data``.

    Raises ValueError, and re.error for a pattern.
    """
    root, compile_part = translated(document, references)
    return compile_part(root)


def translated(
    document: Any, references: Iterable[tuple[str, Any]]
) -> tuple[Node, Callable[[Node], Callable[[Any], Any]]]:
    """The translated schema, and a function that compiles any subschema of it as `compiled` does the whole."""
    translation = Translation(document, references)
    nodes, _ = _reached(translation.root)
    for node in nodes:
        python_pattern(node.get("pattern", ""))
        if "patternProperties" in node:
            node["patternProperties"] = _by_python_pattern(node["patternProperties"])
        if id(node) in translation.formats:
            node["format"] = translation.formats[id(node)]
    if any(map(_needs_jsonschema, nodes)):
        return translation.root, lambda node: limited(_by_jsonschema(node))
    return translation.root, _by_fastjsonschema


def _reached(root: Node) -> tuple[list[Node], Counter[int]]:
    """A schema and all within it, and how often each is used, by its id."""
    nodes, uses = [root], Counter([id(root)])
    for node in nodes:
        for each in children(node):
            uses[id(each)] += 1
            if uses[id(each)] == 1:
                nodes.append(each)
    return nodes, uses


def _by_fastjsonschema(root: Node) -> Callable[[Any], Any]:
    nodes, uses = _reached(root)
    found: Callable[[Any], Any] = fastjsonschema.compile(_in_draft_7(root, uses), use_default=False)
    patterns = [python_pattern(each["pattern"]) for each in nodes if "pattern" in each]
    patterns += [pattern for each in nodes for pattern in each.get("patternProperties", ())]
    # The library has no argument for another engine, but its code looks each pattern up there.
    found.__globals__["REGEX_PATTERNS"].update({each: matcher(each) for each in patterns})
    is_tree = all(uses[id(each)] == 1 or not list(children(each)) for each in nodes)
    timed = limited(found)
    if not is_tree or not all(map(linear, patterns)):
        return timed
    if any("uniqueItems" in each or each.get("format", "date") not in _LINEAR_FORMATS for each in nodes):
        return lambda value: (found if type(value) is str and len(value) <= _SHORT_STRING else timed)(value)
    return found


def _by_python_pattern(schemas: dict[str, Node]) -> dict[str, Node]:
    found: dict[str, Node] = {}
    for pattern, node in schemas.items():
        key = python_pattern(pattern)
        while key in found:  # two patterns may have one spelling in Python
            key += "(?:)"
        found[key] = node
    return found


def _needs_jsonschema(node: Node) -> bool:
    """Whether a node needs the jsonschema library, because fastjsonschema cannot validate it.

    fastjsonschema would follow a ``$ref`` within a listed value.
    """
    return not _BEYOND_DRAFT_7.isdisjoint(node) or any(isinstance(each, dict | list) for each in node.get("enum", ()))


def _by_jsonschema(root: Node) -> Callable[[Any], Any]:
    validator = FullValidator(root)

    def validate(value: Any) -> Any:
        for error in validator.iter_errors(value):
            raise ValueError(f"data{error.json_path[1:]} breaks the schema's {error.validator}: {error.message[:200]}")
        return value

    return validate


def _in_draft_7(root: Node, uses: Counter[int]) -> Node:
    defined, numbers = [root], {id(root): 0}

    def within(node: Node, level: int) -> Any:
        if node == NOTHING:
            return False
        if uses[id(node)] == 1 and level < _INLINED_LEVELS:
            return spelled(node, level + 1)
        if numbers.setdefault(id(node), len(defined)) == len(defined):
            defined.append(node)
        return {"$ref": f"#/definitions/n{numbers[id(node)]}"}

    def spelled(node: Node, level: int) -> Node:
        found = mapped(node, lambda each: within(each, level))
        if "pattern" in found:
            found["pattern"] = python_pattern(found["pattern"])
        if "prefixItems" in found:
            found["additionalItems"], found["items"] = found.get("items", True), found.pop("prefixItems")
        for keyword in ("dependentRequired", "dependentSchemas"):
            if keyword in found:
                found["allOf"] = [*found.get("allOf", ()), {"dependencies": found.pop(keyword)}]
        return found

    definitions = {f"n{number}": spelled(each, 0) for number, each in enumerate(defined)}
    return {"$schema": _DRAFT_7, **definitions["n0"], "definitions": definitions}
