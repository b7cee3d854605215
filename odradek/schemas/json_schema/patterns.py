"""The regular expressions of JSON Schema, which are ECMAScript's, in Python's spelling."""

from __future__ import annotations

import functools
import itertools
import re
import sys
import unicodedata

_PART = re.compile(r"\\[pP]\{[^}]*\}|\\k<\w+>|\\c[A-Za-z]|\\.|\(\?<(?=\w)|.", re.DOTALL)
_SETS = {
    r"\d": "0-9",
    r"\w": "A-Za-z0-9_",
    r"\s": r"\t-\r \xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000\ufeff",
}
_COMPLEMENTS = {
    r"\D": r"\x00-/:-\U0010ffff",
    r"\W": r"\x00-/:-@\[-\^`{-\U0010ffff",
    r"\S": r"\x00-\x08\x0e-\x1f!-\x9f\xa1-\u167f\u1681-\u1fff\u200b-\u2027\u202a-\u202e\u2030-\u205e\u2060-\u2fff"
    r"\u3001-\ufefe\uff00-\U0010ffff",
}
"""For use within a set, where Python's own would leave out the letters, digits and spaces of all scripts."""
_CLASS = re.compile(r"\\[dswp]", re.IGNORECASE)
_OUTSIDE_SETS = {"$": r"\Z", "(?<": "(?P<"} | {name.upper(): f"[^{each}]" for name, each in _SETS.items()}
_CATEGORY_NAMES = {
    "Letter": "L", "Uppercase_Letter": "Lu", "Lowercase_Letter": "Ll", "Mark": "M", "Number": "N", "digit": "Nd",
    "Decimal_Number": "Nd", "Punctuation": "P", "Symbol": "S", "Separator": "Z",
}  # fmt: skip


@functools.lru_cache(1024)
def python_pattern(pattern: str) -> str:
    """Translate a schema's pattern into Python's syntax.

    Raises re.error for one that Python cannot express, such as a Unicode script.
    """
    parts, is_in_set = [], False
    given = ["", *_PART.findall(pattern), ""]
    for before, part, after in zip(given, given[1:], given[2:], strict=False):
        members = _SETS.get(part) or (is_in_set and _COMPLEMENTS.get(part))
        if part[:3] in (r"\p{", r"\P{"):
            members = _category(_CATEGORY_NAMES.get(part[3:-1], part[3:-1]), is_negated=part[1] == "P")
        if members:
            parts.append(members if is_in_set else f"[{members}]")
        elif part.startswith(r"\k<"):
            parts.append(f"(?P={part[3:-1]})")
        elif part.startswith(r"\c") and part[2:]:
            parts.append(f"\\x{ord(part[2]) % 32:02x}")
        elif is_in_set:
            # A class cannot end a range, and fastjsonschema takes every plain $ for an anchor.
            is_literal = part in "[&~|$" or (part == "-" and any(map(_CLASS.match, (before, after))))
            parts.append(f"\\{part}" if is_literal else part)
        else:
            parts.append(_OUTSIDE_SETS.get(part, part))
        is_in_set = part != "]" if is_in_set else part == "["
    try:
        return re.compile("".join(parts)).pattern
    except (re.error, OverflowError) as error:
        raise re.error(getattr(error, "msg", str(error)), pattern) from None


@functools.lru_cache(64)
def _category(name: str, *, is_negated: bool) -> str:
    """The ranges of a general category; empty if there is none of this name."""
    runs = [(first, last) for category, first, last in _runs() if category.startswith(name) != is_negated]
    is_known = any(category.startswith(name) for category, _, _ in _runs())
    return "".join(f"\\U{first:08x}-\\U{last:08x}" for first, last in runs) if name and is_known else ""


@functools.cache
def _runs() -> list[tuple[str, int, int]]:
    found, first = [], 0
    for category, run in itertools.groupby(map(unicodedata.category, map(chr, range(sys.maxunicode + 1)))):
        count = sum(1 for _ in run)
        found.append((category, first, first + count - 1))
        first += count
    return found
