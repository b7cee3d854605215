"""Facts about the values that a translated JSON schema allows.

`Parts` is a conjunction: a value must satisfy every part. Each function errs on the side of allowing more.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable
from typing import Any, TypeAlias

from odradek.schemas.json_schema.form import Node
from odradek.schemas.json_schema.nodes import hashable
from odradek.schemas.json_schema.patterns import python_pattern
from odradek.schemas.json_schema.validation import FullValidator

Parts: TypeAlias = tuple[Node, ...]

FRACTION = "number"
"""As a member of TYPES, only the numbers that are not integers."""
TYPES = ("null", "boolean", "integer", FRACTION, "string", "array", "object")
_FINITE: dict[str, list[Any]] = {"null": [None], "boolean": [False, True]}


def flattened(nodes: Iterable[Node]) -> Parts:
    """The nodes and all members of their ``allOf``, except those that assert nothing of their own."""
    found: dict[int, Node] = {}
    pending = list(nodes)
    for node in pending:
        if id(node) not in found:
            found[id(node)] = node
            pending += node.get("allOf", ())
    return tuple(each for each in found.values() if each.keys() - {"allOf"})


def branches(part: Node) -> list[Node]:
    """The alternatives of an ``anyOf`` or a ``oneOf``; empty for another part."""
    return list(part.get("anyOf") or part.get("oneOf") or ())


def types(parts: Parts) -> list[str]:
    """The members of TYPES that every part's ``type`` allows."""
    found = list(TYPES)
    for allowed in (each["type"] for each in parts if "type" in each):
        found = [kind for kind in found if kind in allowed or (kind == "integer" and FRACTION in allowed)]
    return found


def type_of(value: Any) -> str:
    """The member of TYPES that a value has."""
    kinds = {type(None): "null", bool: "boolean", int: "integer", str: "string", list: "array", dict: "object"}
    return kinds.get(type(value), FRACTION)


def acceptor(parts: Parts) -> Callable[[Any], bool]:
    """A test whether a value satisfies the parts. It raises re.error for a pattern that Python cannot compile."""
    # The library searches an enum linearly, which is too slow for comparing two long ones.
    listings = [{hashable(value) for value in each["enum"]} for each in parts if "enum" in each]
    validators = []
    for each in parts:
        needs_members = "unevaluatedProperties" in each or "unevaluatedItems" in each
        own = {key: each[key] for key in each if key != "enum" and (key != "allOf" or needs_members)}
        if own:
            validators.append(FullValidator(own))
    return lambda value: (
        all(hashable(value) in each for each in listings) and all(each.is_valid(value) for each in validators)
    )


def listed_values(parts: Parts, kind: str) -> list[Any] | None:
    """All values of a type that the parts allow, or None if they are not listed."""
    listing = next((each for each in parts if "enum" in each), None)
    values = _FINITE.get(kind) if listing is None else listing["enum"]
    if values is None:
        return None
    candidates = [value for value in values if type_of(value) == kind]
    return list(filter(acceptor(parts), candidates)) if candidates else []


def at_least(parts: Parts, keyword: str) -> int:
    """The highest value of a keyword such as ``minLength``."""
    return int(max((each[keyword] for each in parts if keyword in each), default=0))


def at_most(parts: Parts, keyword: str) -> float:
    """The lowest value of a keyword such as ``maxLength``, or the limit that a closed tuple or object implies."""
    limits = [each[keyword] for each in parts if keyword in each]
    for each in parts:
        if keyword == "maxItems" and is_nothing(each.get("items", {})):
            limits.append(len(each.get("prefixItems", ())))
        is_closed = is_nothing(each.get("additionalProperties", {})) and not each.get("patternProperties")
        if keyword == "maxProperties" and is_closed:
            limits.append(len(each.get("properties", ())))
    found: float = min(limits, default=math.inf)
    return found


def bound(parts: Parts, kind: str, sign: int) -> tuple[Any, bool]:
    """The lower bound of a number times `sign`, and whether it is exclusive. Of two bounds, the greater is stricter."""
    inclusive, exclusive = ("minimum", "exclusiveMinimum") if sign > 0 else ("maximum", "exclusiveMaximum")
    found = [(sign * each[key], key == exclusive) for each in parts for key in (inclusive, exclusive) if key in each]
    if kind == "integer":
        found = [(math.floor(limit) + 1 if is_open else math.ceil(limit), False) for limit, is_open in found]
    return max(found, default=(-math.inf, False))


def required(parts: Parts) -> set[str]:
    """The properties that every object has."""
    return {name for each in parts for name in each.get("required", ())}


def declared_property(parts: Parts, name: str) -> list[Node]:
    """The schemas that ``properties`` and ``patternProperties`` give a property. Raises re.error."""
    found = [each["properties"][name] for each in parts if name in each.get("properties", ())]
    patterns = [pair for each in parts for pair in each.get("patternProperties", {}).items()]
    return found + [node for pattern, node in patterns if re.search(python_pattern(pattern), name)]


def property_parts(parts: Parts, name: str) -> Parts:
    """The conjunction that applies to a property. Raises re.error."""
    return flattened(node for each in parts for node in declared_property((each,), name) or additional(each))


def additional(part: Node) -> list[Node]:
    """The schema of undeclared properties, if there is one."""
    if "additionalProperties" in part:
        return [part["additionalProperties"]]
    return [part["unevaluatedProperties"]] if "unevaluatedProperties" in part and stands_alone(part) else []


def item_parts(parts: Parts, index: int) -> Parts:
    """The conjunction that applies to an item of an array."""
    found = []
    for each in parts:
        if index < len(each.get("prefixItems", ())):
            found.append(each["prefixItems"][index])
        elif "items" in each:
            found.append(each["items"])
        elif "unevaluatedItems" in each and stands_alone(each):
            found.append(each["unevaluatedItems"])
    return flattened(found)


def stands_alone(part: Node) -> bool:
    """Whether no other schema can evaluate a property or an item for the part's ``unevaluated`` keywords."""
    return part.keys().isdisjoint(("allOf", "if", "dependentSchemas", "contains"))


def is_nothing(*parts: Node) -> bool:
    """Whether a part is the schema ``false``."""
    return any(each.get("enum") == [] or each.get("not") == {} for each in parts)


class Equality:
    """Compares translated schemas. Unlike `==` it handles cycles, and 1 is not true.

    It remembers pairs by identity, so the objects must outlive it.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[int, int], bool] = {}

    def __call__(self, first: Any, second: Any) -> bool:
        parents: dict[tuple[int, int], tuple[int, int] | None] = {}
        pending: list[tuple[Any, Any, tuple[int, int] | None]] = [(first, second, None)]
        for one, other, parent in pending:
            pair = (id(one), id(other))
            if one is other or pair in parents or self._known.get(pair):
                continue
            if pair in self._known or _outline(one) != _outline(other):
                while parent is not None:
                    self._known[parent], parent = False, parents[parent]
                return False
            if isinstance(one, (dict, list)):
                parents[pair] = parent
                keys = one if isinstance(one, dict) else range(len(one))
                pending += [(one[key], other[key], pair) for key in keys]
        self._known.update(dict.fromkeys(parents, True))
        return True


def _outline(value: Any) -> object:
    return type(value), value.keys() if isinstance(value, dict) else len(value) if isinstance(value, list) else value
