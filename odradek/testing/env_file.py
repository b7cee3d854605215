"""Reads the `.env` files that containers are configured with."""

from __future__ import annotations

import os
import re

from odradek.network.inputs.text_files import MAX_BYTES, read_text

_ENTRY = re.compile(
    r"""
    [ \t]*+ (?: (?:export[ \t]++)? (?P<name>[^\s=\#]++) [ \t]*+=[ \t]*+
        (?: '(?P<single>(?:\\.|[^'\\])*+)' | "(?P<double>(?:\\.|[^"\\])*+)"
          | (?P<bare>(?!['"\s])[^\n]*?(?<![ \t])|) ) )?
    [ \t]*+ (?: (?<![^ \t\n]) \#[^\n]*+ )? (?:\n|\Z)
    """,
    re.VERBOSE | re.DOTALL | re.MULTILINE,
)
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t"}
_VARIABLE = re.compile(r"\$\{([^}:$]*+)(?::-([^}]*+))?\}")


def read_env_file(path: str | os.PathLike[str]) -> dict[str, str]:
    """`NAME=value` lines, with comments, quotes, `export`, `${NAME}` and `${NAME:-default}`.

    Raises OSError, and ValueError with the number of a line that has another form.
    """
    text = read_text(path)
    found: dict[str, str] = {}
    position = expanded = 0

    def value_of(used: re.Match[str]) -> str:
        nonlocal expanded
        value = found.get(used[1], os.environ.get(used[1], used[2] or ""))
        if (expanded := expanded + len(value)) > MAX_BYTES:
            raise ValueError(f"{os.fspath(path)}: its variables expand to more than {MAX_BYTES >> 20} MiB")
        return value

    while position < len(text):
        entry = _ENTRY.match(text, position)
        if entry is None:
            line = text.count("\n", 0, position) + 1
            raise ValueError(f"{os.fspath(path)}, line {line}: expected NAME=value")
        position = entry.end()
        if entry["name"] is not None:
            head, brace, tail = _value(entry).rpartition("}")  # an unclosed `${` would be searched to the end
            found[entry["name"]] = _VARIABLE.sub(value_of, head + brace) + tail
    return found


def _value(entry: re.Match[str]) -> str:
    if entry["single"] is not None:
        return re.sub(r"\\([\\'])", r"\1", entry["single"])
    if entry["double"] is not None:
        return re.sub(r"""\\([\\'"nrt])""", lambda found: _ESCAPES.get(found[1], found[1]), entry["double"])
    return entry["bare"]
