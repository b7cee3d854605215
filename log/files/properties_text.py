"""Java properties text: `server.properties`, and the small files of a data directory."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

_ESCAPES = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}
_LINE_END = re.compile(r"\r\n|\r|\n")
_ENTRY = re.compile(r"((?:\\.?|[^\\=: \t\f]+)*)[ \t\f]*[=:]?[ \t\f]*(.*)")
"""A key, which ends at the first separator or blank that is not escaped, and a value. It matches every line."""
_ESCAPE = re.compile(r"\\(?:u(.{0,4})|(.))")
_TO_ESCAPE = {"\t": "\\t", "\n": "\\n", "\r": "\\r", "\f": "\\f"}


def parse_properties(text: str) -> dict[str, str]:
    """Read `key=value`, `key: value` or `key value` lines; `#` and `!` start comments, a backslash continues a line.

    Later lines win. Raises `ValueError` for a malformed unicode escape, without the line's text: it may be a password.
    """
    properties: dict[str, str] = {}
    for number, line in _logical_lines(text):
        key, value = _ENTRY.findall(line)[0]
        try:
            properties[_unescape(key)] = _unescape(value)
        except ValueError:
            raise ValueError(f"line {number} has a malformed \\u escape; write a backslash as \\\\") from None
    return properties


def _logical_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines with their continuations joined and without comments, each with the number of its first line."""
    pending: list[str] = []
    first = 1
    # Not `splitlines`, which ends lines at other characters too.
    for number, raw in enumerate(_LINE_END.split(text), 1):
        line = raw.lstrip(" \t\f")
        if not pending and (not line or line[0] in "#!"):
            continue
        first = first if pending else number
        backslashes = len(line) - len(line.rstrip("\\"))
        if backslashes % 2:
            pending += filter(None, [line[:-1]])
            continue
        yield first, "".join([*pending, line])
        pending = []
    if pending:
        yield first, "".join(pending)


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text

    def character(escape: re.Match[str]) -> str:
        digits, other = escape.groups()
        if digits is None:
            return _ESCAPES.get(other, other)
        if not re.fullmatch("[0-9a-fA-F]{4}", digits):
            raise ValueError("expected four hexadecimal digits")
        return chr(int(digits, 16))

    # Two escapes of a surrogate pair are one character.
    return _ESCAPE.sub(character, text).encode("utf-16", "surrogatepass").decode("utf-16", "surrogatepass")


def format_properties(values: Mapping[str, str], comment: str = "") -> str:
    """The text with one comment line (`comment`, for Kafka a date) behind an empty one."""
    lines = ["#", f"#{comment}"]
    lines += [f"{_escape(key, key=True)}={_escape(value, key=False)}" for key, value in values.items()]
    return "\n".join(lines) + "\n"


def _escape(text: str, *, key: bool) -> str:
    out: list[str] = []
    for index, character in enumerate(text):
        if character in _TO_ESCAPE:
            out.append(_TO_ESCAPE[character])
        elif character in "\\=:#!" or (character == " " and (key or index == 0)):
            out.append("\\" + character)
        elif " " <= character <= "~":
            out.append(character)
        else:
            units = character.encode("utf-16-be")
            out += [f"\\u{units[i] << 8 | units[i + 1]:04X}" for i in range(0, len(units), 2)]
    return "".join(out)
