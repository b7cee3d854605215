"""JAAS configuration as Kafka reads it: `Module required key="value" ...;`, alone in `sasl.jaas.config` or by names of
contexts in a file.

The rules of the text are those of Java's stream tokenizer: words, quoted strings with Java's escapes, comments. What an
error says holds no value of an option, because options are passwords.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator, Mapping
from typing import NamedTuple

FLAGS = frozenset({"required", "requisite", "sufficient", "optional"})

_TOKEN = re.compile(
    r"""
      (?P<space> [\x00-\x20]+ | /\*.*?(?:\*/|$) | /[^\r\n]* )
    | (?P<word> [A-Za-z_$\u00a0-\U0010ffff] [A-Za-z0-9_$.\-\u00a0-\U0010ffff]* )
      # A string ends at its quote, or unclosed with its line.
    | " (?P<double> (?: [^"\\\r\n]++ | \\.? )*+ ) "?
    | ' (?P<single> (?: [^'\\\r\n]++ | \\.? )*+ ) '?
    | .
    """,
    re.DOTALL | re.VERBOSE,
)
_PLAIN_KEY = re.compile(r"[A-Za-z][\w.-]*", re.ASCII)
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_TO_ESCAPE = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n", "\r": r"\r"})
_ESCAPE = re.compile(r"\\(?:(?P<octal>[0-3][0-7]{0,2}|[0-7]{1,2})|(?P<char>.))", re.DOTALL)


class JaasError(ValueError):
    """The text is no JAAS configuration, or lacks what is needed."""


class LoginModule(NamedTuple):
    """One entry. Its text shows the names of its options alone."""

    name: str
    flag: str
    options: Mapping[str, str]

    def __repr__(self) -> str:
        return f"LoginModule({self.name} {self.flag} {sorted(self.options)})"


class _Token(NamedTuple):
    kind: str
    """`word`, `string`, or the character itself."""
    text: str


def parse_modules(text: str) -> list[LoginModule]:
    """The entries of a `sasl.jaas.config`. Raises `JaasError`."""
    tokens = _Tokens(text)
    modules = []
    while not tokens.at_end:
        modules.append(_module(tokens))
    if not modules:
        raise JaasError("Login module not specified in JAAS config")
    return modules


def parse_single(text: str) -> LoginModule:
    """The one entry that a `sasl.jaas.config` may have. Raises `JaasError`."""
    modules = parse_modules(text)
    if len(modules) != 1:
        raise JaasError(f"JAAS config property contains {len(modules)} login modules, should be 1 module")
    return modules[0]


def format_module(name: str, options: Mapping[str, str], *, keep_placeholders: bool = False) -> str:
    """A value of `sasl.jaas.config` whose options are read back unchanged, and by default never as placeholders."""

    def quoted(text: str) -> str:
        return '"' + text.translate(_TO_ESCAPE).replace("${", "${" if keep_placeholders else r"$\{") + '"'

    pairs = (f" {key if _PLAIN_KEY.fullmatch(key) else quoted(key)}={quoted(text)}" for key, text in options.items())
    return f"{name} required{''.join(pairs)};"


def parse_file(text: str) -> dict[str, list[LoginModule]]:
    """The contexts of a JAAS file, `Name { entries };`. Raises `JaasError`."""
    tokens = _Tokens(text)
    contexts: dict[str, list[LoginModule]] = {}
    while not tokens.at_end:
        name = tokens.name("expected the name of a context, such as KafkaServer")
        tokens.expect("{", f"the context {name} does not begin with a brace")
        modules = []
        while tokens.peek() != "}":
            if tokens.at_end:
                raise JaasError(f"the context {name} has no closing brace")
            modules.append(_module(tokens))
        tokens.expect("}", "")
        tokens.expect(";", f"the context {name} is not terminated by a semi-colon")
        if name in contexts:
            raise JaasError(f"the context {name} is defined twice")
        contexts[name] = modules
    return contexts


def _module(tokens: _Tokens) -> LoginModule:
    name = tokens.name("Login module not specified in JAAS config")
    if tokens.at_end:
        raise JaasError("Login module control flag not specified in JAAS config")
    flag = tokens.name("Login module control flag is not available in the JAAS config")
    if flag.lower() not in FLAGS:
        # After a stray quote and semicolon, the name is the rest of a password.
        which = f" of {name}" if name.endswith("LoginModule") else ""
        raise JaasError(f"Invalid login module control flag{which} in JAAS config")
    options: dict[str, str] = {}
    while not tokens.at_end and tokens.peek() != ";":
        key = tokens.next().text
        value = tokens.next() if not tokens.at_end and tokens.next().kind == "=" and not tokens.at_end else None
        if value is None or value.kind not in ("word", "string"):
            # Behind another option it may be the rest of a password with a blank in it and no quotes around.
            where = f"the key after '{list(options)[-1]}'" if options else f"key '{key}'"
            raise JaasError(f"Value not specified for {where} in JAAS config")
        options[key] = value.text
    tokens.expect(";", "JAAS config entry not terminated by semi-colon")
    return LoginModule(name, flag.lower(), options)


class _Tokens:
    def __init__(self, text: str) -> None:
        self._tokens = deque(_tokenize(text))

    @property
    def at_end(self) -> bool:
        return not self._tokens

    def peek(self) -> str:
        return "" if self.at_end else self._tokens[0].kind

    def next(self) -> _Token:
        return self._tokens.popleft()

    def name(self, missing: str) -> str:
        if self.peek() == "#":
            raise JaasError(f"{missing}; a comment starts with //, not with #")
        if self.peek() not in ("word", "string"):
            raise JaasError(missing)
        return self.next().text

    def expect(self, kind: str, missing: str) -> None:
        if self.peek() != kind:
            raise JaasError(missing)
        self.next()


def _tokenize(text: str) -> Iterator[_Token]:
    for found in _TOKEN.finditer(text):
        kind = found.lastgroup or found[0]
        if kind in ("double", "single"):
            yield _Token("string", _ESCAPE.sub(_unescaped, found[kind]))
        elif kind != "space":
            yield _Token(kind, found[0])


def _unescaped(escape: re.Match[str]) -> str:
    return chr(int(escape["octal"], 8)) if escape["octal"] else _ESCAPES.get(escape["char"], escape["char"])
