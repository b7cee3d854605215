"""The type of a translated JSON schema. Unlike `nodes`, which translates, it needs no package of an extra."""

from __future__ import annotations

from typing import Any, TypeAlias

Node: TypeAlias = dict[str, Any]

NOTHING: Node = {"enum": []}
