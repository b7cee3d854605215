"""Translates a `java.util.regex.Pattern` to a Python pattern that matches the same text.

What has no translation is refused by name, never approximated: the flags `d`, `u` and `U`, `\\G`, `\\N`, `\\R`, `\\X`,
most scripts and blocks, and look-behind of variable length.

While a character class is translated, a set of characters is an integer with one bit for each code point.
"""

from __future__ import annotations

import functools
import re
import sys
import unicodedata
from collections.abc import Callable


def _span(first: str, last: str) -> int:
    """The characters from `first` to `last`, inclusive."""
    return (2 << ord(last)) - (1 << ord(first))


def _set_of(characters: str) -> int:
    return sum(1 << ord(each) for each in set(characters))


_ALL = _span("\0", chr(sys.maxunicode))
_LINE_ENDS = _set_of("\n\r\x85\u2028\u2029")
_LOWER, _UPPER, _DIGIT = _span("a", "z"), _span("A", "Z"), _span("0", "9")
_ALNUM = _LOWER | _UPPER | _DIGIT
_SPACE = _set_of(" \t\n\x0b\f\r")

_ESCAPED = {
    "d": _DIGIT,
    "w": _ALNUM | _set_of("_"),
    "s": _SPACE,
    "h": _set_of(" \t\xa0\u1680\u180e\u202f\u205f\u3000") | _span("\u2000", "\u200a"),
    "v": _LINE_ENDS | _set_of("\x0b\f"),
}
"""By the letter after the backslash; in upper case it means the complement."""

_ASCII_PROPERTIES = {
    "Lower": _LOWER,
    "Upper": _UPPER,
    "ASCII": _span("\0", "\x7f"),
    "InBasicLatin": _span("\0", "\x7f"),
    "Alpha": _LOWER | _UPPER,
    "Digit": _DIGIT,
    "Alnum": _ALNUM,
    "Punct": _span("!", "~") & ~_ALNUM,
    "Graph": _span("!", "~"),
    "Print": _span(" ", "~"),
    "Blank": _set_of(" \t"),
    "Cntrl": _span("\0", "\x1f") | _set_of("\x7f"),
    "XDigit": _DIGIT | _span("a", "f") | _span("A", "F"),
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


_END = r"[\n\r\x85\u2028\u2029]"
_NOT_IN_CRLF = r"(?!(?<=\r)\n)"
_LAST_LINE_END = rf"(?:(?=(?:\r\n|{_END})?\Z){_NOT_IN_CRLF})"
_ANCHORS = {  # by character and MULTILINE
    ("^", False): r"(?:\A)",
    ("$", False): _LAST_LINE_END,
    ("^", True): rf"(?:(?:\A|(?<={_END})){_NOT_IN_CRLF}(?!\Z))",
    ("$", True): rf"(?:(?={_END}|\Z){_NOT_IN_CRLF})",
}
_SEQUENCES = {
    "A": r"(?:\A)",
    "z": r"(?:\Z)",
    "Z": _LAST_LINE_END,
    "b": r"(?:\b)",
    "B": r"(?:(?!\b))",
}
_CONTROLS = {"t": "\t", "n": "\n", "r": "\r", "f": "\f", "a": "\a", "e": "\x1b"}
_NUMBERS = {
    "x": r"[0-9a-fA-F]{2}|\{[0-9a-fA-F]+\}",
    "u": r"[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|[0-9a-fA-F]{4}",
    "0": r"[0-3][0-7]{2}|[0-7]{1,2}",
}
_NAME = r"<([A-Za-z][A-Za-z0-9]*)>"
_QUOTED = re.compile(r"\\Q(.*?)(?:\\E|\Z)|\\.", re.DOTALL)
_FLAGS = frozenset("imsx")


class PatternError(ValueError):
    """A pattern is not a Java regular expression, or uses something that cannot be translated."""


@functools.lru_cache(maxsize=100)
def compile_java(pattern: str) -> re.Pattern[str]:
    """The equivalent Python pattern, with the same groups. Raises `PatternError`."""
    try:
        return re.compile(_Translation(pattern).result())
    except RecursionError:
        raise PatternError("it is nested too deeply") from None
    except re.error as error:
        raise PatternError(error.msg) from None
    except OverflowError as error:
        raise PatternError(str(error)) from None


class _Translation:
    """The translation of one Java pattern.

    Flags are applied here, to each atom, because Python allows them only at the start of a pattern.
    """

    def __init__(self, pattern: str) -> None:
        self._text = _QUOTED.sub(_unquoted, pattern)
        self._at = 0
        self._flags: frozenset[str] = frozenset()
        self._outer_flags: list[frozenset[str]] = []
        self._groups = 0

    def result(self) -> str:
        parts = []
        while self._skip_comments() < len(self._text):
            parts.append(self._next())
        return "".join(parts)

    def _next(self) -> str:
        match char := self._take():
            case "(":
                return self._group()
            case ")":
                if self._outer_flags:
                    self._flags = self._outer_flags.pop()
                return char
            case "[":
                return _set_expression(self._class())
            case "\\":
                return self._escape()
            case ".":
                return _set_expression(_ALL if "s" in self._flags else _ALL ^ _LINE_ENDS)
            case "^" | "$":
                return _ANCHORS[char, "m" in self._flags]
            case "{":
                return "{" + self._expect(r"[0-9]+(,[0-9]*)?\}", "{ needs a repetition count")[0]
            case "*" | "+" | "?" | "|":
                return char
        return _set_expression(self._any_case(_set_of(char)))

    def _group(self) -> str:
        """Translate the opening of a group, or a change of flags, after its `(`."""
        self._outer_flags.append(self._flags)
        if not self._accept(r"\?"):
            self._groups += 1
            return "("
        if kind := self._accept(r"[=!>]|<[=!]"):
            return f"(?{kind[0]}"
        if name := self._accept(_NAME):
            self._groups += 1
            return f"(?P<{name[1]}>"
        on, off, end = self._expect(r"([a-zA-Z]*)(?:-([a-zA-Z]*))?([:)])", "unknown group type after (?").groups("")
        if unknown := set(on + off) - _FLAGS:
            raise PatternError(f"the flag (?{min(unknown)}) can't be translated")
        self._flags = self._flags.union(on).difference(off)
        if end == ":":
            return "(?:"
        self._outer_flags.pop()
        if self._accept(r"[*+?{]"):
            raise PatternError("nothing to repeat")
        return ""

    def _escape(self) -> str:
        """Translate an escape outside a character class, after its backslash."""
        if sequence := self._accept(f"[{''.join(_SEQUENCES)}]"):
            return _SEQUENCES[sequence[0]]
        if self._accept("k"):
            reference = "(?P=" + self._expect(_NAME, "\\k needs a group's name: \\k<name>")[1] + ")"
        elif first := self._accept("[1-9]"):
            number = _group_number(first[0], self._text[self._at :], self._groups)
            self._at += len(number) - 1
            reference = f"\\{number}"
        else:
            return _set_expression(self._any_case(self._escaped_characters()))
        return f"(?ai:{reference})" if "i" in self._flags else f"(?:{reference})"

    def _escaped_characters(self) -> int:
        """Parse an escape after its backslash, and return the set of characters that it matches."""
        char = self._take()
        if char in "dDwWsShHvV":
            return _ESCAPED[char] if char.islower() else _ALL ^ _ESCAPED[char.lower()]
        if char in "pP":
            name = self._expect(r"\{[^}]*\}|[^{]", "'}' is missing")[0].strip("{}")
            members = _named_set(name, "i" in self._flags)
            if members is None:
                raise PatternError(f"the class \\p{{{name}}} can't be translated")
            return members if char == "p" else _ALL ^ members
        if char == "c":
            return 1 << (ord(self._take()) ^ 64)
        if char in _NUMBERS:
            return 1 << _code_point(char, self._expect(_NUMBERS[char], f"\\{char} needs a number")[0])
        if char.isascii() and char.isalnum() and char not in _CONTROLS:
            raise PatternError(f"\\{char} can't be translated")
        return _set_of(_CONTROLS.get(char, char))

    def _class(self) -> int:
        """Parse a character class after its `[`, and return its set: a union, or the intersection of several."""
        negated = self._accept(r"\^")
        start = self._skip_comments()
        members, union = _ALL, 0
        while self._skip_comments() == start or not self._accept(r"\]"):
            if self._accept("&&"):
                if self._at == start + 2 or self._accept(r"[\]&]"):
                    raise PatternError("&& can't be translated without characters on both sides")
                members, union = members & union, 0
            else:
                union |= self._class() if self._accept(r"\[") else self._any_case(self._range())
        return _ALL ^ (members & union) if negated else members & union

    def _range(self) -> int:
        first = self._member()
        if first.bit_count() != 1 or not self._accept(r"-(?![\[\]])"):
            return first
        last = self._member()
        if last.bit_count() != 1 or last < first:
            raise PatternError("a character range is reversed or ends in a class")
        return 2 * last - first

    def _member(self) -> int:
        char = self._take()
        return self._escaped_characters() if char == "\\" else _set_of(char)

    def _any_case(self, members: int) -> int:
        return _in_any_case(members) if "i" in self._flags else members

    def _skip_comments(self) -> int:
        if "x" in self._flags:
            self._accept(r"(?:[ \t-\r]|#[^\n\r]*)+")
        return self._at

    def _take(self) -> str:
        return self._expect("(?s:.)", "unexpected end of the pattern")[0]

    def _accept(self, expression: str) -> re.Match[str] | None:
        match = re.compile(expression).match(self._text, self._at)
        if match is not None:
            self._at = match.end()
        return match

    def _expect(self, expression: str, problem: str) -> re.Match[str]:
        match = self._accept(expression)
        if match is None:
            raise PatternError(problem)
        return match


def _unquoted(match: re.Match[str]) -> str:
    return match[0] if match[1] is None else "".join(f"\\x{{{ord(each):x}}}" for each in match[1])


def _code_point(kind: str, digits: str) -> int:
    if "u" in digits:
        return ord(bytes.fromhex(digits.replace("\\u", "")).decode("utf-16-be"))
    point = int(digits.strip("{}"), 8 if kind == "0" else 16)
    if point >= _ALL.bit_length():
        raise PatternError(f"\\x{digits} is not a character")
    return point


def _group_number(number: str, rest: str, groups: int) -> str:
    """The number of a group reference. It takes further digits from `rest` only while they name a group that exists."""
    for digit in rest:
        if digit not in "0123456789" or int(number + digit) > groups:
            break
        number += digit
    return number


def replace(pattern: re.Pattern[str], text: str, replacement: str, *, first_only: bool = False) -> str:
    """Java's `replaceAll` or `replaceFirst`. Raises `PatternError` for a replacement that Java rejects."""
    parts, copied, at = [], 0, 0
    while at <= len(text) and (match := pattern.search(text, at)):
        parts += [text[copied : match.start()], _expanded(match, replacement)]
        copied = match.end()
        if first_only:
            break
        at = copied if match[0] else copied + 1  # unlike `re.sub`, Java tries no longer match after an empty one
    return "".join(parts) + text[copied:]


def _expanded(match: re.Match[str], replacement: str) -> str:
    def value(part: re.Match[str]) -> str:
        if part["literal"]:
            return part["literal"]
        try:
            if digits := part["digits"]:
                number = _group_number(digits[0], digits[1:], match.re.groups)
                return (match[int(number)] or "") + digits[len(number) :]
            return match[part["name"]] or ""
        except IndexError:
            raise PatternError(f"{part[0]} in the replacement does not refer to a group of the pattern") from None

    return re.sub(r"(?s)\\(?P<literal>.)|\$(?P<digits>[0-9]+)|\$\{(?P<name>\w+)\}|[\\$]", value, replacement)


@functools.cache
def _named_set(name: str, ignore_case: bool) -> int | None:
    """The characters of `\\p{name}`; None if the name is not supported."""
    if name in _ASCII_PROPERTIES:
        return _in_any_case(_ASCII_PROPERTIES[name]) if ignore_case else _ASCII_PROPERTIES[name]
    if category := _CATEGORY.fullmatch(name):
        prefixes = _CASED[0] if ignore_case and category[1] in _CASED[0] else category[1]
        return _where(lambda each: unicodedata.category(each).startswith(prefixes))
    if ignore_case and name in _CASED[1]:
        return _where(lambda each: each.islower() or each.istitle())
    return _where(_UNICODE_PROPERTIES[name]) if name in _UNICODE_PROPERTIES else None


def _in_any_case(members: int) -> int:
    """The set with the other case of its ASCII letters added, as `(?i)` means it."""
    return members | (members & _UPPER) << 32 | (members & _LOWER) >> 32


def _set_expression(members: int) -> str:
    """A Python expression that matches one of the characters."""
    if members in (0, _ALL):
        return "(?s:.)" if members else r"[^\s\S]"
    negated = members >> sys.maxunicode
    bits = f"{_ALL ^ members if negated else members:b}"[::-1]
    ranges = "".join(f"\\U{run.start():08x}-\\U{run.end() - 1:08x}" for run in re.finditer("1+", bits))
    return f"[{'^' * negated}{ranges}]"


def _where(holds: Callable[[str], bool]) -> int:
    return int("".join(["01"[holds(chr(point))] for point in range(sys.maxunicode, -1, -1)]), 2)
