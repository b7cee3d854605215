"""Removes line continuations from variables.

The other images write a variable into server.properties unescaped, so a backslash at the end of a line continues it.
"""

from __future__ import annotations

import re

from odradek.container import names
from odradek.container.plan import Plan

_CONTINUATION = re.compile(r"(\\\\)|\\(?:\r\n|\n|\r)[ \t\f]*")
_FOLDED = re.compile(r"""("(?:\\.|[^"\\])*+"|'(?:\\.|[^'\\])*+')|\\(?=\s|$)""")
_MULTI_LINE_KEYS = ("sasl.jaas.config", "ssl.keystore.key", "ssl.keystore.certificate.chain", ".certificates")


def joined(name: str, value: str) -> str:
    """YAML folds the line break after a backslash into a space. Such a backslash is removed only from a login module,
    outside its quotes, and from PEM text: in other values it may be part of a password."""
    value = _CONTINUATION.sub(r"\1", value)
    return _FOLDED.sub(r"\1", value) if names.key_of(name).endswith(_MULTI_LINE_KEYS) else value


def join_lines(plan: Plan) -> None:
    plan.variables |= {name: joined(name, value) for name, value in plan.variables.items() if names.is_key(name)}
