"""Java's character classes. A set of characters is an integer with one bit per code point."""

from __future__ import annotations

import functools
import re
import sys
import unicodedata
from collections.abc import Callable


def span(first: str, last: str) -> int:
    """The characters from `first` to `last`, inclusive."""
    return (2 << ord(last)) - (1 << ord(first))


def of(characters: str) -> int:
    return sum(1 << ord(each) for each in set(characters))


ALL = span("\0", chr(sys.maxunicode))
LINE_ENDS = of("\n\r\x85\u2028\u2029")
_LOWER, _UPPER, _DIGIT = span("a", "z"), span("A", "Z"), span("0", "9")
_ALNUM = _LOWER | _UPPER | _DIGIT
_SPACE = of(" \t\n\x0b\f\r")

ESCAPED = {
    "d": _DIGIT,
    "w": _ALNUM | of("_"),
    "s": _SPACE,
    "h": of(" \t\xa0\u1680\u180e\u202f\u205f\u3000") | span("\u2000", "\u200a"),
    "v": LINE_ENDS | of("\x0b\f"),
}
"""By the letter after the backslash; in upper case it means the complement."""

_ASCII_PROPERTIES = {
    "Lower": _LOWER,
    "Upper": _UPPER,
    "ASCII": span("\0", "\x7f"),
    "InBasicLatin": span("\0", "\x7f"),
    "Alpha": _LOWER | _UPPER,
    "Digit": _DIGIT,
    "Alnum": _ALNUM,
    "Punct": span("!", "~") & ~_ALNUM,
    "Graph": span("!", "~"),
    "Print": span(" ", "~"),
    "Blank": of(" \t"),
    "Cntrl": span("\0", "\x1f") | of("\x7f"),
    "XDigit": _DIGIT | span("a", "f") | span("A", "F"),
    "Space": _SPACE,
}
_UNICODE_PROPERTIES: dict[str, Callable[[str], bool]] = {
    **dict.fromkeys(("javaLowerCase", "IsLowercase"), str.islower),
    **dict.fromkeys(("javaUpperCase", "IsUppercase"), str.isupper),
    **dict.fromkeys(("javaLetter", "IsLetter"), str.isalpha),
    **dict.fromkeys(("javaDigit", "IsDigit"), str.isdecimal),
    "javaLetterOrDigit": lambda each: each.isalpha() or each.isdecimal(),
    "javaWhitespace": lambda each: each.isspace() and each not in "\x85\xa0\u2007\u202f",
    # Python has no data for these: they miss combining marks and a few letter-like symbols.
    **dict.fromkeys(("javaAlphabetic", "IsAlphabetic"), str.isalpha),
    "IsLatin": lambda each: each.isalpha() and "LATIN" in unicodedata.name(each, ""),
}
_CATEGORY = re.compile(
    r"(?:Is|gc=|general_category=)?(L[ultmo]?|M[nce]?|N[dlo]?|P[cdseifo]?|S[mcko]?|Z[slp]?|C[cfson]?)"
)
_CASED = (("Lu", "Ll", "Lt"), ("javaLowerCase", "javaUpperCase", "IsLowercase", "IsUppercase"))


@functools.cache
def named(name: str, ignore_case: bool) -> int | None:
    """The characters of `\\p{name}`; None if the name is not supported."""
    if name in _ASCII_PROPERTIES:
        return in_any_case(_ASCII_PROPERTIES[name]) if ignore_case else _ASCII_PROPERTIES[name]
    if category := _CATEGORY.fullmatch(name):
        prefixes = _CASED[0] if ignore_case and category[1] in _CASED[0] else category[1]
        return _where(lambda each: unicodedata.category(each).startswith(prefixes))
    if ignore_case and name in _CASED[1]:
        return _where(lambda each: each.islower() or each.istitle())
    return _where(_UNICODE_PROPERTIES[name]) if name in _UNICODE_PROPERTIES else None


def in_any_case(members: int) -> int:
    """With the other case of its ASCII letters, as `(?i)` means it."""
    return members | (members & _UPPER) << 32 | (members & _LOWER) >> 32


def expression(members: int) -> str:
    """A Python expression that matches one of the characters."""
    if members in (0, ALL):
        return "(?s:.)" if members else r"[^\s\S]"
    negated = members >> sys.maxunicode
    bits = f"{ALL ^ members if negated else members:b}"[::-1]
    ranges = "".join(f"\\U{run.start():08x}-\\U{run.end() - 1:08x}" for run in re.finditer("1+", bits))
    return f"[{'^' * negated}{ranges}]"


def _where(holds: Callable[[str], bool]) -> int:
    return int("".join(["01"[holds(chr(point))] for point in range(sys.maxunicode, -1, -1)]), 2)
