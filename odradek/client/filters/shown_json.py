"""Searches JSON as the page shows it: with real characters (`static/lib/json.js`), and a line for each member."""

from __future__ import annotations

import json
import re

_ESCAPE = re.compile(r"\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|\\u[\da-fA-F]{4}|\\.", re.ASCII)
_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"?|[^\s"{}\[\]:,]+|[{\[]\s*+[}\]]|\S')
_INDENTATION = re.compile(r"(?:^|(?<=[,{\[]))\s+|(?<!\s)\s++(?=[}\]])")
_WORD = re.compile(r"[^\s{}\[\]:,]+")


def looks_like_json(data: bytes) -> bool:
    """Whether data of an unknown format is shown as JSON, if it is valid."""
    return data[:1] in (b"{", b"[")


def is_in(data: bytes, wanted: str, *, may_be_json: bool) -> bool:
    """Whether `wanted` is in the data as it is stored, or as its JSON is shown."""
    return wanted.encode("utf-8", "replace") in data or (may_be_json and shows(data.decode("utf-8", "replace"), wanted))


def shows(text: str, wanted: str) -> bool:
    """Whether `wanted` is in the JSON text as it is written, listed or opened. Lines may be joined by spaces."""
    if wanted in text:
        return True
    if "\\" in text:
        text = _ESCAPE.sub(_character, text)
        if wanted in text:
            return True
    if not all(word in text for word in _WORD.findall(wanted)):
        return False
    opened = _on_one_line(text)
    return wanted in opened or _INDENTATION.sub(" ", wanted) in opened


def _character(escape: re.Match[str]) -> str:
    if len(escape[0]) == 2:
        return "/" if escape[0] == "\\/" else escape[0]
    character: str = json.loads(f'"{escape[0]}"')
    return character if character.isprintable() and character not in ' "\\' else escape[0]


def _on_one_line(text: str) -> str:
    """The opened form, with one space for each line break and its indentation."""
    pieces = (each if each[0] not in "{[" else "".join(each.split()) for each in _TOKEN.findall(text))
    return "".join(each if each in (",", ":") else f" {each}" for each in pieces)
