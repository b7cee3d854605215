"""Schemas as text for people, and the differences between two. A `content` has the fields of a registration."""

from __future__ import annotations

import contextlib
import difflib
import re

from odradek.network.inputs.limits import load_json
from odradek.schemas.registry.admin import Json
from odradek.schemas.registry.client import PROTOBUF

_JSON_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"|\{\s*+\}|\[\s*+\]|[{}\[\],:]|[^\s"{}\[\],:]++')


def readable(content: Json) -> str:
    """The schema's text. JSON is indented token by token, so that its numbers keep their digits."""
    text: str = content["schema"]
    if content.get("schemaType") != PROTOBUF:
        with contextlib.suppress(ValueError):
            load_json(text)
            return _indented(text)
    return text.replace("\r\n", "\n").rstrip("\n")


def _indented(text: str) -> str:
    parts, depth = [], 0
    for token in _JSON_TOKEN.findall(text):
        depth += (token in ("{", "[")) - (token in ("}", "]"))
        if token in ("{", "[", ","):
            parts.append(f"{token}\n{'  ' * depth}")
        elif token in ("}", "]"):
            parts.append(f"\n{'  ' * depth}{token}")
        else:
            parts.append(": " if token == ":" else token[0] + token[-1] if token[0] in "{[" else token)
    return "".join(parts)


def reference_lines(content: Json) -> list[str]:
    return [f"reference {each['name']}={each['subject']}:{each['version']}" for each in content.get("references", ())]


def differences(old: Json, new: Json, old_name: str, new_name: str) -> list[str]:
    """The lines of a unified diff, of which the first two are the names. Empty for equal schemas."""
    return list(difflib.unified_diff(_lines(old), _lines(new), old_name, new_name, lineterm=""))


def _lines(content: Json) -> list[str]:
    others = [f"{name} {content[name]}" for name in ("schemaType", "metadata", "ruleSet") if name in content]
    return [*others, *reference_lines(content), *readable(content).split("\n")]
