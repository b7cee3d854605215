"""The parts from which `grammar` is built. Each checks what a file has, and describes itself as JSON Schema."""

from __future__ import annotations

import functools
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from difflib import get_close_matches
from typing import ClassVar

from odradek.cluster_file.documents import Written

MAX_TEXT_BYTES = 32_767
"""The longest string of Kafka's protocol."""
_SHOWN = 60


@dataclass(frozen=True)
class Form:
    """What may stand in one place of a file. `about` describes it for editors."""

    about: str
    python_type: ClassVar[type] = object
    noun: ClassVar[str] = ""

    def check(self, written: Written, key: str) -> None:
        """Raises CommandError with the file and the line. `key` names the place."""
        is_empty = written.value is None and self.python_type is not str
        if not is_empty and not isinstance(written.value, self.python_type):
            is_glued = self.python_type is dict and re.fullmatch(r"[\w.-]+[:=]\S.*", written.text)
            raise written.error(f"{key} must be {self.noun}" + ("; write `key: value`" if is_glued else self._advice()))
        self._check_content(written, key)

    def json_schema(self) -> dict[str, object]:
        return ({"description": self.about} if self.about else {}) | self._keywords()

    def _advice(self) -> str:
        """The end of the message for a value of another type."""
        return ""

    def _check_content(self, written: Written, key: str) -> None:
        raise NotImplementedError

    def _keywords(self) -> dict[str, object]:
        raise NotImplementedError


@dataclass(frozen=True)
class TextForm(Form):
    """A scalar. If it has a `pattern`, `rule` says the same in words."""

    pattern: str = r"[\s\S]+"
    rule: str = "a text that is not empty"
    python_type = str
    noun = "a single value"

    def _check_content(self, written: Written, key: str) -> None:
        if len(written.text.encode(errors="replace")) > MAX_TEXT_BYTES:
            raise written.error(f"{key} is longer than {MAX_TEXT_BYTES} bytes")
        if not re.fullmatch(self.pattern, written.text):
            raise written.error(f"{key} must be {self.rule}, not {written.text[:_SHOWN]!r}")

    def _keywords(self) -> dict[str, object]:
        return {"type": ["string", "number", "boolean"], "pattern": f"^(?:{self.pattern})$"}


@dataclass(frozen=True)
class ValueForm(TextForm):
    """The value of a config. Inside braces, the text after a comma becomes a key that has no value."""

    pattern: str = r"[\s\S]*"

    def _advice(self) -> str:
        return "; inside braces, put a value with commas in quotes"


@dataclass(frozen=True)
class CountForm(Form):
    """A decimal integer."""

    least: int
    most: int
    python_type = str
    noun = "an integer"

    def _check_content(self, written: Written, key: str) -> None:
        if not re.fullmatch("[0-9]{1,18}", written.text) or not self.least <= int(written.text) <= self.most:
            raise written.error(f"{key} must be an integer from {self.least} to {self.most}")

    def _keywords(self) -> dict[str, object]:
        return {"type": ["integer", "string"], "pattern": "^[0-9]+$", "minimum": self.least, "maximum": self.most}


@dataclass(frozen=True)
class ChoiceForm(Form):
    """One of some words, in any case, and with or without their hyphens and underscores."""

    choices: Collection[str]
    python_type = str
    noun = "a single value"

    def chosen(self, written: Written) -> str | None:
        """The word as `choices` spells it; None if it is none of them."""
        letters = _letters(written.text)
        return next((each for each in self.choices if _letters(each) == letters), None)

    def _check_content(self, written: Written, key: str) -> None:
        if self.chosen(written) is None:
            raise written.error(f"{key} cannot be {written.text[:_SHOWN]!r}{_suggestion(written.text, self.choices)}")

    def _keywords(self) -> dict[str, object]:
        return {"enum": list(self.choices)}


@dataclass(frozen=True)
class ListForm(Form):
    item: Form
    python_type = list
    noun = "a list"

    def _check_content(self, written: Written, key: str) -> None:
        for each in written.items:
            self.item.check(each, f"an item of {key}")

    def _keywords(self) -> dict[str, object]:
        return {"type": ["array", "null"], "items": self.item.json_schema()}


@dataclass(frozen=True)
class NamesForm(Form):
    """A mapping whose keys the file chooses."""

    name: TextForm
    value: Form
    python_type = dict
    noun = "a mapping"

    def _advice(self) -> str:
        return "; write `NAME: ...` for each, without dashes or brackets"

    def _check_content(self, written: Written, key: str) -> None:
        for name, each in written.pairs.items():
            self.name.check(written.key(name), f"a name in {key}")
            self.value.check(each, name)

    def _keywords(self) -> dict[str, object]:
        names = {"pattern": f"^(?:{self.name.pattern})$"}
        return {"type": ["object", "null"], "propertyNames": names, "additionalProperties": self.value.json_schema()}


@dataclass(frozen=True)
class KeysForm(Form):
    """A mapping with fixed keys. Those that match `ignored` may have any value."""

    keys: Mapping[str, Form]
    required: tuple[str, ...] = ()
    ignored: str = field(default="", kw_only=True)
    python_type = dict
    noun = "a mapping"

    def _advice(self) -> str:
        return f"; its keys are {', '.join(self.keys)}"

    def _check_content(self, written: Written, key: str) -> None:
        for name, each in written.pairs.items():
            if name in self.keys:
                self.keys[name].check(each, name)
            elif not (self.ignored and re.search(self.ignored, name)):
                word = re.split(r"[:=\s]", name)[0]  # the rest is a value, which may be a password
                advice = "; write `key: value`" if word != name else _suggestion(word, self.keys)
                shown = word[:_SHOWN] + ("..." if word != name else "")
                raise written.key(name).error(f"unknown key {shown!r} in {key}{advice}")
        for name in self.required:
            if name not in written.pairs:
                raise written.error(f"{key} needs the key {name}")

    def _keywords(self) -> dict[str, object]:
        properties = {name: each.json_schema() for name, each in self.keys.items()}
        found: dict[str, object] = {"type": ["object", "null"], "properties": properties, "additionalProperties": False}
        if self.required:
            found |= {"type": "object", "required": list(self.required)}
        return found | ({"patternProperties": {self.ignored: {}}} if self.ignored else {})


@dataclass(frozen=True)
class SecretForm(KeysForm):
    """A mapping with exactly one of its keys. Its error repeats nothing of what was written."""

    def check(self, written: Written, key: str) -> None:
        pairs = written.pairs
        if len(pairs) != 1 or not pairs.keys() <= self.keys.keys() or not all(each.text for each in pairs.values()):
            raise written.error(f"{key} must be {{env: VARIABLE}} or {{file: PATH}}; it never stands in this file")
        if "env" in pairs and not re.fullmatch(r"[\w.-]+", pairs["env"].text):
            raise written.error("env must be the name of a variable, without $")

    def _keywords(self) -> dict[str, object]:
        return super()._keywords() | {"type": "object", "minProperties": 1, "maxProperties": 1}


@dataclass(frozen=True)
class EitherForm(Form):
    """One of several forms, of which one is a scalar, a list or a mapping each. The first stands for an empty value."""

    forms: tuple[Form, ...]

    def _check_content(self, written: Written, key: str) -> None:
        fitting = [each for each in self.forms if written.value is None or isinstance(written.value, each.python_type)]
        if not fitting:
            raise written.error(f"{key} must be {' or '.join(each.noun for each in self.forms)}")
        fitting[0].check(written, key)

    def _keywords(self) -> dict[str, object]:
        return {"anyOf": [each.json_schema() for each in self.forms]}


def closest(typed: str, known: Iterable[str]) -> str | None:
    """The known word that was probably meant."""
    by_letters = {_letters(each): each for each in known}
    close = get_close_matches(_letters(typed[:_SHOWN]), by_letters, 1, 0.6)
    return by_letters[close[0]] if close else None


def _suggestion(typed: str, known: Collection[str]) -> str:
    return f"; did you mean {close}?" if (close := closest(typed, known)) else f"; expected {', '.join(known)}"


@functools.lru_cache(maxsize=256)
def _letters(word: str) -> str:
    return word.lower().replace("-", "").replace("_", "")
