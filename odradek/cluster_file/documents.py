"""YAML and JSON as a tree of texts with their locations. Values such as `no`, `010` and `1:30` are not converted."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import yaml

from odradek.client.errors import CommandError

MAX_DEPTH = 20
MAX_VALUES = 1_000_000
"""Of one file, with its aliases expanded. A long text counts as several."""
_CHARACTERS_PER_VALUE = 64
_NULLS = ("", "~", "null", "Null", "NULL")
_MERGE = "<<"
_COMMENTS = "comments begin with #, and only YAML has them"
_HINTS = {
    "\xa0": "replace the no-break space with a plain one",
    "\t": "indent with spaces, not tabs",
    "```": "remove the Markdown fence",
    "// ": _COMMENTS,
    "/* ": _COMMENTS,
    "*": "put * in quotes",
}
"""Advice for a syntax error, by what its line or the previous one contains."""
_SHOWN = 250
"""Characters of a key in a path. The name of a topic fits."""
_TOO_MANY = f"the file has more than {MAX_VALUES:,} values"
_SURROGATE = re.compile("[\ud800-\udfff]")
_LOADER = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
"""PyYAML has the faster one only where it was built with libyaml."""


class JsonPath(NamedTuple):
    """The keys and indexes that lead to a value in JSON, whose parser tells no lines. The whole file has no parent."""

    parent: JsonPath | None = None
    step: str | int = ""

    def __str__(self) -> str:
        step = str(self.step)[:_SHOWN]
        return "" if self.parent is None else f"{self.parent}/{step if step.isprintable() else repr(step)}"


@dataclass(slots=True)
class Written:
    """A text, a list, a mapping or nothing. In YAML, `location` is its line, or in a mapping that of its key."""

    value: str | list[Written] | dict[str, Written] | None
    file: str
    location: int | JsonPath
    size: int = 1

    @property
    def origin(self) -> str:
        return f"{self.file}:{str(self.location) or '/'}"

    @property
    def text(self) -> str:
        return self.value if isinstance(self.value, str) else ""

    @property
    def items(self) -> list[Written]:
        """The items of a list. Any other value stands for a list of itself."""
        return self.value if isinstance(self.value, list) else [] if self.value is None else [self]

    @property
    def pairs(self) -> dict[str, Written]:
        return self.value if isinstance(self.value, dict) else {}

    def get(self, key: str) -> Written:
        """The value of a key, which is empty if the key is missing."""
        return self.pairs.get(key) or Written(None, self.file, self.location)

    def key(self, name: str) -> Written:
        """A key of this mapping. Its location does not repeat it, since a mistyped key may hold a password."""
        location = self.location if isinstance(self.location, JsonPath) else self.pairs[name].location
        return Written(name, self.file, location)

    def error(self, problem: str) -> CommandError:
        return CommandError(f"{self.origin}: {problem}", exit_code=2)


def documents(text: str, file: str) -> list[Written]:
    """The documents of a file. Raises CommandError, which quotes no value, since that may be a misplaced password."""
    if (parsed := _json_object(text, file)) is not None:
        return [_JsonBuilder(file).value(parsed, JsonPath(), 0)]
    try:
        builder = _YamlBuilder(file, yaml.parse(text, _LOADER))
        starts = (event for event in builder.events if isinstance(event, yaml.DocumentStartEvent))
        return [builder.value(next(builder.events), 0) for _ in starts]
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line if error.problem_mark else 0
        began = f" {error.context} in line {error.context_mark.line + 1}" if error.context_mark else ""
        near = "".join(text.split("\n")[max(0, line - 1) : line + 1])
        hint = next((f"; {advice}" for mark, advice in _HINTS.items() if mark in near), "")
        raise CommandError(f"{file}:{line + 1}: invalid YAML or JSON: {error.problem}{began}{hint}", 2) from None
    except yaml.reader.ReaderError as error:
        line = text.encode().count(b"\n", 0, error.position)
        raise CommandError(f"{file}:{line + 1}: invalid YAML or JSON: {error.reason}", 2) from None


def _json_object(text: str, file: str) -> object:
    """Parse a JSON object, or return None for any other text. PyYAML misreads some of JSON's escapes and characters.

    An object becomes a tuple of its pairs, so that repeated keys show, and a number keeps its text.
    """
    if not text.lstrip().startswith("{"):
        return None
    if _fewest_values(text) > MAX_VALUES:  # the parser cannot stop early, and may take 30 bytes for each character
        raise CommandError(f"{file}: {_TOO_MANY}", exit_code=2)
    try:
        return json.loads(text, object_pairs_hook=tuple, parse_int=str, parse_float=str, parse_constant=str)
    except (ValueError, RecursionError):
        return None


def _fewest_values(text: str) -> int:
    """A lower bound of the values in JSON, from the punctuation outside its quotes."""
    outside = "".join(text.replace("\\\\", "").replace('\\"', "").split('"', 2 * MAX_VALUES)[::2])
    return max(sum(map(outside.count, ",:")), sum(map(outside.count, "[{")))


@dataclass
class _Builder:
    """Keeps the values of a file within the limits."""

    file: str
    values: int = field(default=0, kw_only=True)

    def _admit(self, where: Written, depth: int, text: str = "") -> None:
        if depth > MAX_DEPTH:
            raise where.error(f"the file is nested too deeply (more than {MAX_DEPTH} levels)")
        if _SURROGATE.search(text):
            raise where.error("a text has half of a surrogate pair, which is no character")
        self._count(where, 1 + len(text) // _CHARACTERS_PER_VALUE)

    def _count(self, where: Written, values: int) -> None:
        self.values += values
        if self.values > MAX_VALUES:
            raise where.error(f"{_TOO_MANY}, with its aliases expanded and long texts counted as several")


class _JsonBuilder(_Builder):
    def value(self, parsed: object, path: JsonPath, depth: int) -> Written:
        """The value for a part of what `_json_object` has returned."""
        found = Written(None, self.file, path)
        self._admit(found, depth, parsed if isinstance(parsed, str) else "")
        if isinstance(parsed, tuple):
            found.value = pairs = {}
            for name, each in parsed:
                self._admit(found, depth + 1, name)
                if name in pairs:
                    raise found.error(f"the key {name!r} is repeated; merge the two")
                pairs[name] = self.value(each, JsonPath(path, name), depth + 1)
        elif isinstance(parsed, list):
            found.value = [self.value(each, JsonPath(path, index), depth + 1) for index, each in enumerate(parsed)]
        elif parsed is not None:
            found.value = parsed if isinstance(parsed, str) else json.dumps(parsed)
        return found


@dataclass
class _YamlBuilder(_Builder):
    events: Iterator[yaml.Event]
    anchors: dict[str, Written] = field(default_factory=dict)

    def value(self, event: yaml.Event, depth: int) -> Written:
        """The value that begins with this event."""
        assert isinstance(event, yaml.NodeEvent)
        found, before = Written(None, self.file, event.start_mark.line + 1 if event.start_mark else 0), self.values
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self.anchors:
                raise found.error("this alias has no anchor before it; put a text that begins with * in quotes")
            found = replace(self.anchors[event.anchor], location=found.location)
            self._count(found, found.size)
            return found
        if getattr(event, "tag", None) not in (None, "tag:yaml.org,2002:str"):
            raise found.error("YAML tags are not supported; put a text that begins with ! in quotes")
        if isinstance(event, yaml.ScalarEvent):
            self._admit(found, depth, event.value)
            if event.implicit[0] and re.match(r"/[/*].*\s", event.value):  # it would swallow the value after it
                raise found.error(_COMMENTS)
            found.value = None if event.value in _NULLS and event.implicit[0] else event.value
        else:
            self._admit(found, depth)
            is_list = isinstance(event, yaml.SequenceStartEvent)
            found.value = [self.value(each, depth + 1) for each in self._members()] if is_list else self._pairs(depth)
        found.size = self.values - before
        if event.anchor:
            self.anchors[event.anchor] = found
        return found

    def _members(self) -> Iterator[yaml.Event]:
        while not isinstance(event := next(self.events), yaml.CollectionEndEvent):
            yield event

    def _pairs(self, depth: int) -> dict[str, Written]:
        own: dict[str, Written] = {}
        merged: dict[str, Written] = {}
        for event in self._members():
            key, value = self.value(event, depth + 1), self.value(next(self.events), depth + 1)
            name = event.value if isinstance(event, yaml.ScalarEvent) else key.text
            value.location = key.location
            if not name and key.value != "":
                raise key.error("a key must be a text that is not empty")
            if name == _MERGE and isinstance(event, yaml.ScalarEvent) and event.implicit[0]:
                for source in value.items:
                    if not isinstance(source.value, dict):
                        raise key.error(f"{_MERGE} takes a mapping, or a list of mappings")
                    merged = source.value | merged
            elif name in own:
                raise key.error(f"the key {name!r} is repeated; merge it with that in line {own[name].location}")
            else:
                own[name] = value
        return merged | own
