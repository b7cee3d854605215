"""YAML and JSON as a tree of texts with their lines. Nothing is converted: `no`, `010` and `1:30` stay as they are."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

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
_JSON_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"|[\w.+-]++|[][{}\n]')
_SURROGATE = re.compile("[\ud800-\udfff]")
_LOADER = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
"""PyYAML has the faster one only where it was built with libyaml."""


@dataclass(slots=True)
class Written:
    """A text, a list, a mapping or nothing. In a mapping, `line` is that of the key."""

    value: str | list[Written] | dict[str, Written] | None
    file: str
    line: int
    size: int = 1

    @property
    def origin(self) -> str:
        return f"{self.file}:{self.line}"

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
        return self.pairs.get(key) or Written(None, self.file, self.line)

    def error(self, problem: str) -> CommandError:
        return CommandError(f"{self.origin}: {problem}", exit_code=2)


def documents(text: str, file: str) -> list[Written]:
    """The documents of a file. Raises CommandError, which quotes no value, since that may be a misplaced password."""
    try:
        builder = _Builder(file, _json_events(text) if _is_json(text) else yaml.parse(text, _LOADER))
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


def _is_json(text: str) -> bool:
    try:
        return isinstance(json.loads(text, parse_int=str), dict)
    except (ValueError, RecursionError):
        return False


def _json_events(text: str) -> Iterator[yaml.Event]:
    """The events of valid JSON. PyYAML refuses or misreads some of its escapes, characters and long keys."""
    line = 0
    yield yaml.DocumentStartEvent()
    for token in (each[0] for each in _JSON_TOKEN.finditer(text)):
        mark = yaml.Mark("", 0, line, 0, None, 0)
        if token == "\n":
            line += 1
        elif token in ("{", "["):
            yield (yaml.MappingStartEvent if token == "{" else yaml.SequenceStartEvent)(None, None, True, mark)
        elif token in ("}", "]"):
            yield yaml.CollectionEndEvent()
        else:
            is_quoted = token.startswith('"')
            value = json.loads(token) if is_quoted else token
            yield yaml.ScalarEvent(None, None, (not is_quoted, is_quoted), value, mark)


@dataclass
class _Builder:
    file: str
    events: Iterator[yaml.Event]
    anchors: dict[str, Written] = field(default_factory=dict)
    values: int = 0

    def value(self, event: yaml.Event, depth: int) -> Written:
        """The value that begins with this event."""
        assert isinstance(event, yaml.NodeEvent)
        found, before = Written(None, self.file, event.start_mark.line + 1 if event.start_mark else 0), self.values
        if isinstance(event, yaml.AliasEvent):
            if event.anchor not in self.anchors:
                raise found.error("this alias has no anchor before it; put a text that begins with * in quotes")
            found = replace(self.anchors[event.anchor], line=found.line)
            self._count(found, found.size)
            return found
        if getattr(event, "tag", None) not in (None, "tag:yaml.org,2002:str"):
            raise found.error("YAML tags are not supported; put a text that begins with ! in quotes")
        if depth > MAX_DEPTH:
            raise found.error(f"the file is nested too deeply (more than {MAX_DEPTH} levels)")
        if isinstance(event, yaml.ScalarEvent):
            if _SURROGATE.search(event.value):
                raise found.error("a text has half of a surrogate pair, which is no character")
            if event.implicit[0] and re.match(r"/[/*].*\s", event.value):  # it would swallow the value after it
                raise found.error(_COMMENTS)
            found.value = None if event.value in _NULLS and event.implicit[0] else event.value
            self._count(found, 1 + len(event.value) // _CHARACTERS_PER_VALUE)
        else:
            self._count(found, 1)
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
            value.line = key.line
            if not name and key.value != "":
                raise key.error("a key must be a text that is not empty")
            if name == _MERGE and isinstance(event, yaml.ScalarEvent) and event.implicit[0]:
                for source in value.items:
                    if not isinstance(source.value, dict):
                        raise key.error(f"{_MERGE} takes a mapping, or a list of mappings")
                    merged = source.value | merged
            elif name in own:
                raise key.error(f"the key {name!r} is repeated; merge it with that in line {own[name].line}")
            else:
                own[name] = value
        return merged | own

    def _count(self, where: Written, values: int) -> None:
        self.values += values
        if self.values > MAX_VALUES:
            raise where.error(f"the file has more than {MAX_VALUES:,} values, with its aliases expanded")
