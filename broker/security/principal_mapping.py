"""`ssl.principal.mapping.rules`: from the distinguished name of a certificate to the name of a principal.

Rules stand between commas, and the first that matches the whole name says what it becomes:
`DEFAULT` leaves it as it is, `RULE:pattern/replacement/` puts in groups by `$1`, with `L` or `U` at its end in lower or
upper case. Patterns and replacements are Java's; as on Kafka, the replacement applies to every match within the name.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from odradek.broker.config.keys.definition import ConfigError
from odradek.network.inputs.java_regex import PatternError, compile_java, replace

_RULE = r"(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)"
_PARSER = re.compile(_RULE)
_SPLITTER = re.compile(rf"\s*({_RULE}.*?|.*?)\s*(?:,\s*|$)")
_REFERENCE = re.compile(r"\$([1-9])")


class NoMatchingRule(ValueError):
    """The name is matched by no rule, so its owner has no principal."""


class Rule(NamedTuple):
    """One mapping rule. Without a pattern it leaves the name as it is."""

    pattern: re.Pattern[str] | None
    replacement: str = ""
    case: str = ""

    def apply(self, name: str) -> str | None:
        if self.pattern is None:
            return name
        if self.pattern.fullmatch(name) is None:
            return None
        try:
            result = replace(self.pattern, name, _with_literal_references(self.replacement, self.pattern.groups))
        except PatternError as error:
            raise NoMatchingRule(str(error)) from None
        return result.lower() if self.case == "L" else result.upper() if self.case == "U" else result


class PrincipalMapper:
    """The rules of one listener. Raises `ConfigError` for rules that cannot be read."""

    def __init__(self, rules: str) -> None:
        self._text = rules
        self._rules = [_parse(text) for text in _split(rules.strip())]

    def name(self, distinguished_name: str) -> str:
        """Map a distinguished name by the first rule that matches. Raises `NoMatchingRule`."""
        for rule in self._rules:
            found = rule.apply(distinguished_name)
            if found is not None:
                return found
        raise NoMatchingRule(f"No rules apply to {distinguished_name}, rules {self._text}")


def _with_literal_references(replacement: str, groups: int) -> str:
    """Escape the references of a replacement to groups that the pattern lacks.

    Kafka treats `$n` as text if the pattern has groups, but fewer than n.
    """
    return _REFERENCE.sub(lambda found: f"\\{found[0]}" if 0 < groups < int(found[1]) else found[0], replacement)


def _split(text: str) -> list[str]:
    return [match[1] for match in _SPLITTER.finditer(text) if match[1]]


def _parse(text: str) -> Rule:
    match = _PARSER.match(text)
    if match is None:
        raise ConfigError(f"ssl.principal.mapping.rules: Invalid rule: {text}")
    if match.end() != len(text):
        rest = text[match.end() :]
        raise ConfigError(f"ssl.principal.mapping.rules: Invalid rule: `{text}`, unmatched substring: `{rest}`")
    if match[1] is not None:
        return Rule(None)
    try:
        pattern = compile_java(match[2])
    except PatternError as error:
        raise ConfigError(
            f"ssl.principal.mapping.rules: {match[2]} is not a valid regular expression: {error}"
        ) from None
    return Rule(pattern, match[3], match[4])
