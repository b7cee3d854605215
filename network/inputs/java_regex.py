"""Translates a `java.util.regex.Pattern` to a Python pattern that matches the same text.

What has no translation is refused by name, never approximated: the flags `d`, `u` and `U`, `\\G`, `\\N`, `\\R`, `\\X`,
most scripts and blocks, and look-behind of variable length.
"""

from __future__ import annotations

import functools
import re

from odradek.network.inputs import characters
from odradek.network.inputs.characters import ALL, ESCAPED, LINE_ENDS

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
    """Flags are applied here, to each atom, because Python allows them only at the start of a pattern."""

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
                return characters.expression(self._class())
            case "\\":
                return self._escape()
            case ".":
                return characters.expression(ALL if "s" in self._flags else ALL ^ LINE_ENDS)
            case "^" | "$":
                return _ANCHORS[char, "m" in self._flags]
            case "{":
                return "{" + self._expect(r"[0-9]+(,[0-9]*)?\}", "{ needs a repetition count")[0]
            case "*" | "+" | "?" | "|":
                return char
        return characters.expression(self._any_case(characters.of(char)))

    def _group(self) -> str:
        """After `(`."""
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
        """After a backslash outside a class."""
        if sequence := self._accept(f"[{''.join(_SEQUENCES)}]"):
            return _SEQUENCES[sequence[0]]
        if self._accept("k"):
            reference = "(?P=" + self._expect(_NAME, "\\k needs a group's name: \\k<name>")[1] + ")"
        elif first := self._accept("[1-9]"):
            number = _group_number(first[0], self._text[self._at :], self._groups)
            self._at += len(number) - 1
            reference = f"\\{number}"
        else:
            return characters.expression(self._any_case(self._escaped_characters()))
        return f"(?ai:{reference})" if "i" in self._flags else f"(?:{reference})"

    def _escaped_characters(self) -> int:
        """After a backslash."""
        char = self._take()
        if char in "dDwWsShHvV":
            return ESCAPED[char] if char.islower() else ALL ^ ESCAPED[char.lower()]
        if char in "pP":
            name = self._expect(r"\{[^}]*\}|[^{]", "'}' is missing")[0].strip("{}")
            members = characters.named(name, "i" in self._flags)
            if members is None:
                raise PatternError(f"the class \\p{{{name}}} can't be translated")
            return members if char == "p" else ALL ^ members
        if char == "c":
            return 1 << (ord(self._take()) ^ 64)
        if char in _NUMBERS:
            return 1 << _code_point(char, self._expect(_NUMBERS[char], f"\\{char} needs a number")[0])
        if char.isascii() and char.isalnum() and char not in _CONTROLS:
            raise PatternError(f"\\{char} can't be translated")
        return characters.of(_CONTROLS.get(char, char))

    def _class(self) -> int:
        """After `[`: a union, or the intersection of several."""
        negated = self._accept(r"\^")
        start = self._skip_comments()
        members, union = ALL, 0
        while self._skip_comments() == start or not self._accept(r"\]"):
            if self._accept("&&"):
                if self._at == start + 2 or self._accept(r"[\]&]"):
                    raise PatternError("&& can't be translated without characters on both sides")
                members, union = members & union, 0
            else:
                union |= self._class() if self._accept(r"\[") else self._any_case(self._range())
        return ALL ^ (members & union) if negated else members & union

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
        return self._escaped_characters() if char == "\\" else characters.of(char)

    def _any_case(self, members: int) -> int:
        return characters.in_any_case(members) if "i" in self._flags else members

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
    if point >= ALL.bit_length():
        raise PatternError(f"\\x{digits} is not a character")
    return point


def _group_number(number: str, rest: str, groups: int) -> str:
    """A group reference takes further digits only while they name a group that exists."""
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
