"""A decoded value as JSON text in small pieces. The whole text can be many times larger than the record."""

from __future__ import annotations

import codecs
import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from odradek.broker.console.records.budget import give_way

SHORT_BYTES = 64
"""A longer string is left in the record's bytes, because a character of a `str` can take four bytes."""
_SLICE = 16 * 1024
_PARTS_A_PIECE = 1024
_PIECE_CHARACTERS = 256 * 1024
_encode = json.JSONEncoder(ensure_ascii=False, default=str).encode


@dataclass(frozen=True, slots=True, eq=False)
class Utf8:
    """A string that is still encoded."""

    data: memoryview


@dataclass(frozen=True, slots=True)
class Members:
    """An object whose members are decoded while they are written. Names may repeat."""

    pairs: Iterable[tuple[str | Utf8, Any]]


def write_json(value: Any, take: Callable[[str], None]) -> None:
    """Pass the text to `take`. An iterator is an array, and bytes become an object with their hex."""
    parts: list[str] = []
    size = 0

    def add(text: str) -> None:
        nonlocal size
        parts.append(text)
        size += len(text)
        if len(parts) >= _PARTS_A_PIECE or size >= _PIECE_CHARACTERS:
            size = 0
            take("".join(parts))
            parts.clear()
            give_way()

    _write(value, add)
    take("".join(parts))


def _write(value: Any, add: Callable[[str], None]) -> None:
    if isinstance(value, dict | Members):
        add("{")
        for index, (name, member) in enumerate(value.items() if isinstance(value, dict) else value.pairs):
            if index:
                add(", ")
            _write(name, add)
            add(": ")
            _write(member, add)
        add("}")
    elif isinstance(value, list | Iterator):
        add("[")
        for index, item in enumerate(value):
            if index:
                add(", ")
            _write(item, add)
        add("]")
    elif isinstance(value, bytes):
        add('{"bytes": "')
        for part in _slices(value):
            add(part.hex())
        add('"}')
    elif isinstance(value, Utf8) or (isinstance(value, str) and len(value) > _SLICE):
        add('"')
        for text in _slices(value) if isinstance(value, str) else _decoded(value.data):
            add(_encode(text)[1:-1])
        add('"')
    else:
        add(str(value) if type(value) is int else _encode(value))


def _slices(whole: Any) -> Iterator[Any]:
    return (whole[start : start + _SLICE] for start in range(0, len(whole), _SLICE))


def _decoded(data: memoryview) -> Iterator[str]:
    return codecs.iterdecode(map(bytes, _slices(data)), "utf-8", "replace")
