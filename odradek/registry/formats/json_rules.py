"""Whether one JSON schema accepts every value that another accepts.

The check is a proof: a pair is compatible only if these rules show it. The writer's values are split by ``anyOf`` and
``oneOf`` and then by type, and each share must satisfy every keyword of the reader.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Iterator
from typing import Any

from odradek.registry.formats import json_values as values
from odradek.registry.formats.json_schema import JsonSchema
from odradek.registry.formats.json_values import Parts, flattened
from odradek.registry.formats.values import Reason, below
from odradek.schemas.json_schema.form import Node
from odradek.schemas.json_schema.nodes import hashable

_SIZES = {"string": "Length", "array": "Items", "object": "Properties"}
_OTHER_THAN = "odradek:otherThan"
"""In a writer's part: the branches of a ``oneOf`` that the value does not match."""


def reasons(reader: JsonSchema, writer: JsonSchema, lenient: bool) -> list[Reason]:
    """Why `reader` does not accept every value of `writer`.

    With `lenient`, only the properties that both declare are compared.
    """
    try:
        roots = flattened([reader.root]), flattened([writer.root])
        found = _Proof(lenient=False).compare(*roots)
        return below("#", _Proof(lenient=True).compare(*roots) if found and lenient else found)
    except re.error as error:
        text = f"the pattern {error.pattern!r} is needed for the comparison, and Python cannot compile it: {error}"
        return [Reason("PATTERN_NOT_SUPPORTED", "#", text)]


class _Proof:
    def __init__(self, lenient: bool, *, is_nested: bool = False) -> None:
        self._lenient = lenient
        self._is_nested = is_nested
        self._same = values.Equality()
        self._proven: dict[object, None] = {}
        """In order. It includes the comparisons in progress, which a recursive schema may rely on."""
        self._refuted: dict[object, list[Reason]] = {}
        self._exclusions: dict[tuple[int, int], Node] = {}

    def compare(self, reader: Parts, writer: Parts, kind: str | None = None) -> list[Reason]:
        """Return why the reader refuses values that the writer allows.

        The places are relative to the value. With `kind`, only the writer's values of that type count.
        """
        key = (tuple(map(id, reader)), frozenset(map(id, writer)), kind)
        if key in self._proven or key in self._refuted:
            return self._refuted.get(key, [])
        earlier = len(self._proven)
        self._proven[key] = None
        found = below("", list(self._differences(reader, writer, kind)))
        if found:
            while len(self._proven) > earlier:  # these may have relied on this one
                self._proven.popitem()
            self._refuted[key] = found
        return found

    def _differences(self, reader: Parts, writer: Parts, only: str | None) -> Iterator[Reason]:
        reader = tuple(part for part in reader if not any(self._same(part, each) for each in writer))
        if not reader or values.is_nothing(*writer):
            return
        if shares := self._shares(writer):
            for share in shares:
                yield from self.compare(reader, share, only)
            return
        for kind in values.types(writer):
            if only not in (None, kind):
                continue
            listed = values.listed_values(writer, kind)
            if listed != [] and kind not in values.types(reader):
                allowed = values.types(reader)
                code = "TYPE_NARROWED" if set(allowed) & set(values.types(writer)) else "TYPE_CHANGED"
                yield Reason(
                    code, "", f"the writer allows the type {kind}, the reader {' or '.join(allowed) or 'none'}"
                )
            elif listed:
                yield from _rejected_values(reader, listed)
            elif listed is None:
                for part in reader:
                    yield from self._part(part, writer, kind)

    def _shares(self, writer: Parts) -> list[Parts]:
        """The writer once for each branch of its first choice."""
        choice = next((each for each in writer if values.branches(each)), None)
        if choice is None:
            return []
        rest, options = tuple(each for each in writer if each is not choice), values.branches(choice)
        found = []
        for index, branch in enumerate(options):
            others = {_OTHER_THAN: options[:index] + options[index + 1 :]} if "oneOf" in choice else {}
            added = flattened([branch, self._exclusions.setdefault((id(choice), index), others)])
            found.append(tuple({id(each): each for each in rest + added}.values()))
        return found

    def _part(self, part: Node, writer: Parts, kind: str) -> Iterator[Reason]:
        if values.branches(part):
            yield from self._choice(part, writer, kind)
            return
        if "enum" in part:
            yield Reason("ENUM_ADDED", "", f"the writer allows any {kind}, the reader only listed values")
        if "not" in part and not self._is_excluded(part["not"], writer, kind):
            yield Reason("NOT_TYPE_EXTENDED", "", f"the reader's `not` may exclude a {kind} that the writer allows")
        if "if" in part:
            yield from self._condition(part, writer, kind)
        yield from _limits(part, writer, kind)
        if kind == "array":
            yield from self._items(part, writer)
        if kind == "object":
            yield from self._declared_properties(part, writer)
            yield from self._other_properties(part, writer)
            yield from self._presence(part, writer)
        keyword = {"array": "unevaluatedItems", "object": "unevaluatedProperties"}.get(kind, "")
        if part.get(keyword) and not values.stands_alone(part):
            yield Reason("UNEVALUATED_CHANGED", "", f"a schema that combines others under {keyword} must not change")

    def _choice(self, part: Node, writer: Parts, kind: str) -> Iterator[Reason]:
        options = values.branches(part)
        misses, is_ambiguous = [], False
        siblings = [other for each in writer for other in each.get(_OTHER_THAN, ())]
        # An unchanged branch is the likeliest to fit.
        for branch in sorted(options, key=lambda each: not any(self._same(each, other) for other in writer)):
            if self._lenient and any(self._same(branch, each) for each in siblings):
                continue  # with its properties left aside, it would stand in for a branch that was removed
            found = self.compare(flattened([branch]), writer, kind)
            if not found:
                others = [each for each in options if each is not branch] if "oneOf" in part else []
                is_repeated = "oneOf" in part and len(others) < len(options) - 1
                if not is_repeated and all(self._is_excluded(each, writer, kind) for each in others):
                    return
                is_ambiguous = True
                if not self._lenient:
                    break
            elif kind in values.types(flattened([branch])):
                misses.append(found)
        if is_ambiguous:
            yield Reason(
                "ONE_OF_AMBIGUOUS", "", f"a writer's {kind} may match more than one branch of the reader's oneOf"
            )
        else:
            yield Reason("SUM_TYPE_NARROWED", "", f"no branch of the reader accepts every {kind} of the writer")
            yield from min(misses, key=len, default=[])

    def _condition(self, part: Node, writer: Parts, kind: str) -> Iterator[Reason]:
        alike = [each for each in writer if self._same(each.get("if"), part["if"])]
        for keyword in ("then", "else"):
            if keyword == "then" and self._is_excluded(part["if"], writer, kind):
                continue
            known = flattened(each[keyword] for each in alike if keyword in each)
            yield from self.compare(flattened([part.get(keyword, {})]), writer + known, kind)

    def _is_excluded(self, node: Node, writer: Parts, kind: str) -> bool:
        """Whether no value of the writer of this type matches `node`."""
        parts = flattened([node])
        if self._are_disjoint(parts, writer, kind, 2):
            return True
        if self._is_nested:  # a recursive schema would start proofs without end
            return False
        negated = [each["not"] for each in writer if "not" in each]
        negated += [other for each in writer for other in each.get(_OTHER_THAN, ())]
        if any(self._same(node, each) for each in negated):
            return True
        # The roles are swapped here, so neither the trust in the writer nor this proof's assumptions apply.
        proof = _Proof(lenient=False, is_nested=True)
        both = tuple({id(each): each for each in parts + writer}.values())
        return any(not proof.compare(flattened([each]), both, kind) for each in negated)

    def _are_disjoint(self, parts: Parts, writer: Parts, kind: str, depth: int) -> bool:
        """Judges by type, listed values, bounds and, down to `depth` levels, required properties."""
        both = parts + writer
        if kind not in values.types(both) or values.is_nothing(*both) or values.listed_values(both, kind) == []:
            return True
        for choice in (each for each in parts if values.branches(each)):
            if all(self._are_disjoint(flattened([each]), writer, kind, depth) for each in values.branches(choice)):
                return True
        if kind in _SIZES and values.at_least(both, f"min{_SIZES[kind]}") > values.at_most(both, f"max{_SIZES[kind]}"):
            return True
        if kind in ("integer", values.FRACTION):
            (low, low_open), (high, high_open) = values.bound(both, kind, 1), values.bound(both, kind, -1)
            return bool(low > -high or (low == -high and (low_open or high_open)))
        if kind != "object" or not depth:
            return False
        for name in values.required(both):
            ours, theirs = values.property_parts(parts, name), values.property_parts(writer, name)
            listings = [set(map(hashable, each["enum"])) for each in ours + theirs if "enum" in each]
            if self._is_trusted_absent(writer, name) or (listings and not set.intersection(*listings)):
                return True
            if all(self._are_disjoint(ours, theirs, each, depth - 1) for each in values.types(ours + theirs)):
                return True
        return False

    def _is_trusted_absent(self, writer: Parts, name: str) -> bool:
        if not self._lenient or name in values.required(writer) or any(map(values.branches, writer)):
            return False
        return not values.declared_property(writer, name) and not values.property_parts(writer, name)

    def _items(self, part: Node, writer: Parts) -> Iterator[Reason]:
        most = values.at_most(writer, "maxItems")
        positions = max(len(each.get("prefixItems", ())) for each in (part, *writer))
        for index in range(int(min(positions + 1, most))):
            step = f"/prefixItems/{index}" if index < positions else "/items"
            read, written = values.item_parts((part,), index), values.item_parts(writer, index)
            found = self.compare(read, written)
            if found and values.is_nothing(*read):
                found = [Reason("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", "", "the reader does not allow this item")]
            yield from below(step, found)
        if part.get("uniqueItems") and most > 1 and not any(each.get("uniqueItems") for each in writer):
            yield Reason("UNIQUE_ITEMS_ADDED", "", "only the reader requires unique items")
        if "contains" in part and not self._contains_enough(part, writer):
            yield Reason("CONTAINS_CHANGED", "", "the writer allows arrays that break the reader's `contains`")

    def _contains_enough(self, part: Node, writer: Parts) -> bool:
        least, most = part.get("minContains", 1), part.get("maxContains", math.inf)
        own = [each for each in writer if "contains" in each]
        has_least = not least or any(
            each.get("minContains", 1) >= least
            and not self.compare(flattened([part["contains"]]), flattened([each["contains"]]))
            for each in own
        )
        limits = [each.get("maxContains", math.inf) for each in own if self._same(each["contains"], part["contains"])]
        return has_least and bool(min([values.at_most(writer, "maxItems"), *limits]) <= most)

    def _declared_properties(self, part: Node, writer: Parts) -> Iterator[Reason]:
        for name in dict.fromkeys(name for each in (part, *writer) for name in each.get("properties", ())):
            is_written = name in values.required(writer) or any(name in each.get("properties", ()) for each in writer)
            if self._lenient and not (is_written and name in part.get("properties", ())):
                continue
            read, written = values.property_parts((part,), name), values.property_parts(writer, name)
            found = self.compare(read, written)
            if found and values.is_nothing(*read):
                text = "the reader does not allow this property of the writer"
                found = [Reason("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", "", text)]
            elif found and not written and not values.declared_property(writer, name):
                text = (
                    "the writer allows any value under this name; set additionalProperties to false in the writer, "
                    "or compatibilityPolicy to LENIENT"
                )
                found = [Reason("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", "", text)]
            yield from below(pointer_step("properties", name), found)

    def _other_properties(self, part: Node, writer: Parts) -> Iterator[Reason]:
        """The properties that neither schema names. It is enough that one part of the writer restricts them."""
        patterns = part.get("patternProperties", {})
        for pattern, node in patterns.items():
            attempts = [self._all_read(node, _for_pattern(each, pattern)) for each in writer or ({},)]
            found = min(attempts, key=len)
            yield from below(pointer_step("patternProperties", pattern), found)
        for node in values.additional(part):
            if self._lenient and (values.is_nothing(node) or not any(map(values.additional, writer))):
                continue
            attempts = [self._all_read(node, _undeclared(each, patterns)) for each in writer or ({},)]
            found = min(attempts, key=len)
            if found and values.is_nothing(node):
                found = [Reason("ADDITIONAL_PROPERTIES_REMOVED", "", "only the writer allows undeclared properties")]
            yield from below("/additionalProperties", found)
        if "propertyNames" in part:
            names = flattened(each["propertyNames"] for each in writer if "propertyNames" in each)
            yield from below("/propertyNames", self.compare(flattened([part["propertyNames"]]), names, "string"))

    def _all_read(self, reader: Node, writers: list[Node]) -> list[Reason]:
        return [found for each in writers for found in self.compare(flattened([reader]), flattened([each]))]

    def _presence(self, part: Node, writer: Parts) -> Iterator[Reason]:
        def is_possible(name: str) -> bool:
            return not values.is_nothing(*values.property_parts(writer, name)) and not self._is_trusted_absent(
                writer, name
            )

        present = values.required(writer)
        for name in part.get("required", ()):
            if name not in present:
                text = "the reader requires this property, which the writer may omit"
                yield Reason("REQUIRED_ATTRIBUTE_ADDED", pointer_step("properties", name), text)
        for name, needed in part.get("dependentRequired", {}).items():
            implied = {other for each in writer for other in each.get("dependentRequired", {}).get(name, ())}
            if is_possible(name) and (missing := sorted(set(needed) - present - implied - {name})):
                text = f"only the reader requires {', '.join(missing)} together with this property"
                yield Reason("DEPENDENCY_ARRAY_EXTENDED", pointer_step("properties", name), text)
        for name, node in part.get("dependentSchemas", {}).items():
            if is_possible(name):
                known = flattened(each.get("dependentSchemas", {}).get(name, {}) for each in writer)
                yield from below(
                    pointer_step("dependentSchemas", name), self.compare(flattened([node]), writer + known, "object")
                )


def _for_pattern(part: Node, pattern: str) -> list[Node]:
    """Schemas of which one applies to each undeclared property whose name matches `pattern`."""
    own = part.get("patternProperties", {})
    return [own[pattern]] if pattern in own else _undeclared(part, {})


def _undeclared(part: Node, excluded: dict[str, Node]) -> list[Node]:
    """Schemas of which one applies to each undeclared property whose name matches no pattern in `excluded`."""
    patterns = [node for pattern, node in part.get("patternProperties", {}).items() if pattern not in excluded]
    return patterns + (values.additional(part) or [{}])


def _rejected_values(reader: Parts, listed: list[Any]) -> Iterator[Reason]:
    accepts = values.acceptor(reader)
    for value in listed:
        if not accepts(value):
            code = "ENUM_ARRAY_NARROWED" if any("enum" in each for each in reader) else "VALUE_REJECTED"
            yield Reason(code, "", f"the reader rejects the writer's value {_shown(value)}")


def _limits(part: Node, writer: Parts, kind: str) -> Iterator[Reason]:
    def stricter(keyword: str, change: str) -> Reason:
        change = change if any(keyword in each for each in writer) else "ADDED"
        code = re.sub("(?=[A-Z])", "_", keyword).upper() + f"_{change}"
        return Reason(code, "", f"the writer allows values that break the reader's {keyword} {_shown(part[keyword])}")

    if kind in _SIZES:
        least, most = f"min{_SIZES[kind]}", f"max{_SIZES[kind]}"
        implied = len(values.required(writer)) if kind == "object" else 0
        if part.get(least, 0) > max(values.at_least(writer, least), implied):
            yield stricter(least, "INCREASED")
        if most in part and part[most] < values.at_most(writer, most):
            yield stricter(most, "DECREASED")
    if kind == "string" and "pattern" in part and all(each.get("pattern") != part["pattern"] for each in writer):
        yield stricter("pattern", "CHANGED")
    if kind in ("integer", values.FRACTION):
        for keyword, sign in (("minimum", 1), ("exclusiveMinimum", 1), ("maximum", -1), ("exclusiveMaximum", -1)):
            if keyword in part and values.bound(({keyword: part[keyword]},), kind, sign) > values.bound(
                writer, kind, sign
            ):
                yield stricter(keyword, "INCREASED" if sign > 0 else "DECREASED")
        steps = [each["multipleOf"] for each in writer if "multipleOf" in each] + [1] * (kind == "integer")
        if "multipleOf" in part and all(each % part["multipleOf"] for each in steps):
            yield stricter("multipleOf", "CHANGED")


def _shown(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, default=float)


def pointer_step(keyword: str, name: str) -> str:
    return f"/{keyword}/{name.replace('~', '~0').replace('/', '~1')}"
