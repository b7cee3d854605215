"""Avro schemas, validated and printed by the rules of Java Avro, whose text a Confluent registry stores.

fastavro is not used here: it accepts and rejects other schemas than Java does, and it reorders attributes.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, TypeAlias

from odradek.registry.formats import json_text
from odradek.registry.formats.values import InvalidSchemaError, Parsed, Source, in_reference

Type: TypeAlias = str | list[Any] | dict[str, Any]
"""A primitive's name or a full name; a union; or an array, a map or a primitive with properties."""

PRIMITIVES = frozenset({"null", "boolean", "int", "long", "float", "double", "bytes", "string"})
CONTENT = {"array": "items", "map": "values"}

_KEYWORDS = PRIMITIVES | {"record", "enum", "array", "map", "union", "fixed"}
_TYPE_ATTRIBUTES = frozenset(
    {"type", "name", "namespace", "doc", "aliases", "fields", "symbols", "size", *CONTENT.values()}
)
_FIELD_ATTRIBUTES = frozenset({"name", "type", "doc", "default", "order", "aliases"})
_BITS = {"int": 31, "long": 63}
_DEFAULT_TYPES: dict[str, tuple[type, ...]] = {
    "null": (type(None),),
    "boolean": (bool,),
    "array": (list,),
    **dict.fromkeys(_BITS, (int,)),
    **dict.fromkeys(("float", "double"), (int, float)),
    **dict.fromkeys(("string", "bytes", "enum", "fixed"), (str,)),
    **dict.fromkeys(("map", "record", "error"), (dict,)),
}
_MAX_FIXED_SIZE = 2**31 - 9
_STRING_OR_COMMENT = re.compile(r'("(?:[^"\\]|\\.)*+"?|/\*(?!.*?\*/).*)|//[^\n\r]*|/\*.*?\*/', re.DOTALL)
_NUMBER = re.compile(r"[+-]?(NaN|Infinity|(\d++\.?\d*+|\.\d++)([eE][+-]?\d++)?)", re.ASCII)


class AvroSchema:
    """A schema as Java reads it without checking names and defaults. Raises InvalidSchemaError."""

    def __init__(self, source: Source) -> None:
        self.named: dict[str, dict[str, Any]] = {}
        """The definitions by full name, with their attributes in the order in which Java prints them."""
        self._used: dict[str, None] = {}
        self._values: dict[tuple[int, str | int, bool], bool] = {}
        for name, text in source.references:
            with in_reference(name):
                self._document(text)
        self._referenced = frozenset(self.named)
        self.root = self._document(source.text)

    def printed(self) -> Parsed:
        """Return the schema's printed forms and its faults.

        The faults are those of its own types, not of its references.
        """
        own = [each for name, each in self.named.items() if name not in self._referenced]
        return Parsed(
            self._text(self._referenced, normalize=False),
            self._text(self._referenced, normalize=True),
            self._text((), normalize=True) if self._referenced else "",
            faults=tuple(dict.fromkeys(fault for each in own for fault in self._faults(each))),
        )

    def resolved(self) -> str:
        """The canonical text with the types of the references written out."""
        return self._text((), normalize=False)

    def is_value(self, value: Any, given: Type, *, exactly: bool = False) -> bool:
        """Whether a default has this type. Java checks an enum's symbol and a fixed's size only when it reads."""
        key = id(value), given if isinstance(given, str) else id(given), exactly
        if key not in self._values:
            self._values[key] = False  # a default that needs itself has no end
            self._values[key] = self._is_value(value, given, exactly)
        return self._values[key]

    def _is_value(self, value: Any, given: Type, exactly: bool) -> bool:
        if isinstance(given, list):
            return any(self.is_value(value, each, exactly=exactly) for each in given)
        found = self.named.get(given, {"type": given}) if isinstance(given, str) else given
        kind = found["type"]
        if type(value) not in _DEFAULT_TYPES[kind]:
            return False
        if kind in CONTENT:
            members = value.values() if kind == "map" else value
            return all(self.is_value(each, found[CONTENT[kind]], exactly=exactly) for each in members)
        if kind in _BITS:
            return bool(-(2 ** _BITS[kind]) <= value < 2 ** _BITS[kind])
        if exactly and kind in ("enum", "fixed"):
            return bool(value in found["symbols"] if kind == "enum" else len(value) == found["size"])
        return all(
            self.is_value(value.get(each["name"], each.get("default", ...)), each["type"], exactly=exactly)
            for each in found.get("fields", ())
        )

    def _faults(self, definition: dict[str, Any]) -> Iterator[str]:
        name = definition["name"]
        owner = f"the {definition['type']} {name}"
        # A namespace's fault does not name the type, so that a later version may add types to it.
        names = [(each, f"the namespace {namespace(name)}") for each in name.split(".")[:-1]]
        names.append((simple_name(name), f"the name {name}"))
        names += [(simple_name(each), f"an alias of {owner}") for each in definition.get("aliases", ())]
        names += [(each, f"a symbol of {owner}") for each in definition.get("symbols", ())]
        for each in definition.get("fields", ()):
            names.append((each["name"], f"the field {name}.{each['name']}"))
            if "default" in each and not self.is_value(each["default"], each["type"]):
                shown = json_text.write(each["default"])[:200]
                yield f"the default {shown} of the field {name}.{each['name']} is not a value of its type"
        for each, what in names:
            letters = each.replace("_", "a")
            if not (letters[:1].isalpha() and all(one.isalpha() or one.isdecimal() for one in letters)):
                yield f"{what} is invalid: {each!r} must start with a letter or _ and have only letters, digits and _"

    def _text(self, known: Iterable[str], *, normalize: bool) -> str:
        return json_text.write(_Printer(self.named, known, normalize).type(self.root, ""))

    def _document(self, text: str) -> Type:
        root = self._type(json_text.read(_STRING_OR_COMMENT.sub(lambda found: found[1] or " ", text)), "")
        # A name may be used before its definition.
        if undefined := [name for name in self._used if name not in self.named]:
            raise InvalidSchemaError(f"the type {undefined[0]} is not defined in the schema or in its references")
        self._used.clear()
        return root

    def _type(self, given: Any, space: str) -> Type:
        if isinstance(given, str):
            return self._use(given, space)
        if isinstance(given, list):
            return self._union(given, space)
        kind = _required(given, "type", str, "a type")
        properties = _without(given, _TYPE_ATTRIBUTES)
        for key, value in properties.items() if kind in ("record", "error", *CONTENT) else ():
            if isinstance(value, int) and not -(2**63) <= value < 2**63:
                raise InvalidSchemaError(f"the property {key} has more than 64 bits, which Java Avro cannot parse")
        if kind in ("record", "error", "enum", "fixed"):
            return self._define(given, kind, space)
        if kind in CONTENT:
            content = _required(given, CONTENT[kind], object, f"the {kind}")
            return {"type": kind, CONTENT[kind]: self._type(content, space), **properties}
        return {"type": kind, **properties} if kind in PRIMITIVES and properties else self._use(kind, space)

    def _use(self, name: str, space: str) -> str:
        if name in PRIMITIVES:
            return name
        full = f"{space}.{name}" if space and "." not in name else name
        if full not in self.named and name in self.named:
            return name
        self._used[full] = None
        return full

    def _union(self, given: list[Any], space: str) -> Type:
        branches = [self._type(each, space) for each in given]
        if any(isinstance(each, list) for each in branches):
            raise InvalidSchemaError("a union directly contains another union")
        _check_distinct((each["type"] if isinstance(each, dict) else each for each in branches), "a union has the type")
        return branches

    def _define(self, given: dict[str, Any], kind: str, outer: str) -> str:
        space = given["namespace"] if isinstance(given.get("namespace"), str) else outer
        name = _full_name(_required(given, "name", str, f"the {kind}"), space)
        if name in PRIMITIVES:
            raise InvalidSchemaError(f"the {kind} {name} has the name of a primitive type")
        space, owner = namespace(name), f"the {kind} {name}"
        found = {"type": kind, "name": name, **_doc(given)}
        properties = _without(given, _TYPE_ATTRIBUTES)
        if kind == "enum":
            found |= _symbols(_required(given, "symbols", list, owner), properties.pop("default", None), owner)
        elif kind == "fixed":
            found["size"] = size = _required(given, "size", int, owner)
            if isinstance(size, bool) or not 0 <= size <= _MAX_FIXED_SIZE:
                raise InvalidSchemaError(f"the size of {owner} is not between 0 and {_MAX_FIXED_SIZE}")
        else:
            found["fields"] = [self._field(each, name) for each in _required(given, "fields", list, owner)]
            _check_distinct((each["name"] for each in found["fields"]), f"{owner} has the field")
        found |= properties
        if aliases := _aliases(given, owner):
            found["aliases"] = list(dict.fromkeys(_full_name(each, space) for each in aliases))
        if _substance(self.named.setdefault(name, found)) != _substance(found):
            raise InvalidSchemaError(f"the type {name} has two different definitions")
        return name

    def _field(self, given: Any, record: str) -> dict[str, Any]:
        name = _required(given, "name", str, f"a field of {record}")
        owner = f"the field {record}.{name}"
        kind = self._type(_required(given, "type", object, owner), namespace(record))
        found = {"name": name, "type": kind, **_doc(given)}
        if "default" in given:
            found["default"] = default = given["default"]
            if isinstance(default, str) and (kind["type"] if isinstance(kind, dict) else kind) in ("float", "double"):
                if not _NUMBER.fullmatch(default.strip()):
                    raise InvalidSchemaError(f"the default of {owner} is not a number")
                found["default"] = float(default)
        order = str(given.get("order", "ascending")).lower()
        if order not in ("ascending", "descending", "ignore"):
            raise InvalidSchemaError(f"the order of {owner} is not ascending, descending or ignore")
        if order != "ascending":
            found["order"] = order
        if aliases := _aliases(given, owner):
            found["aliases"] = aliases
        return found | _without(given, _FIELD_ATTRIBUTES)


class _Printer:
    """Defines each named type where it is first used, unless a reference defines it."""

    def __init__(self, named: dict[str, dict[str, Any]], referenced: Iterable[str], normalize: bool) -> None:
        self._named = named
        self._known = set(referenced)
        self._normalize = normalize

    def type(self, given: Type, space: str) -> Any:
        if isinstance(given, list):
            return [self.type(each, space) for each in given]
        if isinstance(given, dict):
            found = self._ordered(given, _TYPE_ATTRIBUTES)
            if content := CONTENT.get(given["type"]):
                found[content] = self.type(given[content], space)
            return found
        if given in PRIMITIVES:
            return given
        return self._use(given, space) if given in self._known else self._definition(given, space)

    def _use(self, name: str, space: str) -> str:
        is_short = not self._normalize and namespace(name) == space and simple_name(name) not in _KEYWORDS
        return simple_name(name) if is_short else name

    def _definition(self, name: str, outer: str) -> dict[str, Any]:
        self._known.add(name)
        given, space = self._named[name], namespace(name)
        found = {"type": given["type"], "name": name if self._normalize else simple_name(name)}
        if space != outer and not (self._normalize and space):
            found["namespace"] = space
        found |= _without(self._ordered(given, _TYPE_ATTRIBUTES), ("name",))
        if "fields" in given:
            found["fields"] = [
                self._ordered(each, _FIELD_ATTRIBUTES) | {"type": self.type(each["type"], space)}
                for each in given["fields"]
            ]
        if "aliases" in given:
            # Java omits the dot, so that its text means another alias when it is parsed again.
            found["aliases"] = [
                f".{each}" if space and "." not in each else self._use(each, space) for each in found["aliases"]
            ]
        return found

    def _ordered(self, given: dict[str, Any], attributes: frozenset[str]) -> dict[str, Any]:
        if not self._normalize:
            return dict(given)
        found = {key: each for key, each in given.items() if key in attributes}
        if "aliases" in found:
            found["aliases"] = sorted(found["aliases"])
        if "default" in found:
            found["default"] = json_text.with_sorted_keys(found["default"])
        return found | dict(json_text.with_sorted_keys(_without(given, attributes)))


def namespace(full_name: str) -> str:
    """The part of a full name before the last dot."""
    return full_name.rpartition(".")[0]


def simple_name(full_name: str) -> str:
    """The part of a full name after the last dot."""
    return full_name.rpartition(".")[2]


def _full_name(name: str, space: str) -> str:
    if "." in name:
        space, name = namespace(name), simple_name(name)
    return f"{space}.{name}" if space else name


def _required(given: Any, key: str, kind: type, owner: str) -> Any:
    if not isinstance(given, dict):
        raise InvalidSchemaError(f"expected {owner}, but found {json_text.write(given)}")
    if key not in given or not isinstance(given[key], kind):
        raise InvalidSchemaError(f'{owner} has no valid "{key}": {json_text.write(given)[:200]}')
    return given[key]


def _without(given: dict[str, Any], keys: Iterable[str]) -> dict[str, Any]:
    return {key: each for key, each in given.items() if key not in keys}


def _doc(given: dict[str, Any]) -> dict[str, Any]:
    return {"doc": given["doc"]} if isinstance(given.get("doc"), str) else {}


def _aliases(given: dict[str, Any], owner: str) -> list[str]:
    aliases = given.get("aliases", [])
    if not isinstance(aliases, list) or not all(isinstance(each, str) for each in aliases):
        raise InvalidSchemaError(f"the aliases of {owner} are not an array of strings")
    return list(dict.fromkeys(aliases))


def _symbols(symbols: list[Any], default: Any, owner: str) -> dict[str, Any]:
    if not all(isinstance(each, str) for each in symbols):
        raise InvalidSchemaError(f"the symbols of {owner} are not an array of strings")
    _check_distinct(symbols, f"{owner} has the symbol")
    if not isinstance(default, str):
        return {"symbols": symbols}
    if default not in symbols:
        raise InvalidSchemaError(f"the default {default} of {owner} is not one of its symbols")
    return {"symbols": symbols, "default": default}


def _substance(definition: dict[str, Any]) -> dict[str, Any]:
    """The parts of a definition that a repeated definition must have too."""
    found = _without(definition, ("doc", "aliases"))
    return found | {"fields": [_without(each, ("doc", "aliases")) for each in found.get("fields", ())]}


def _check_distinct(names: Iterable[Any], owner_has: str) -> None:
    for name, count in Counter(names).items():
        if count > 1:
            raise InvalidSchemaError(f"{owner_has} {name} more than once")
