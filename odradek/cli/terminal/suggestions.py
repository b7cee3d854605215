"""Suggestions for a mistyped command."""

from __future__ import annotations

from collections.abc import Sequence
from difflib import get_close_matches

# What kcat, rpk and Kafka's tools call it, to our names; a group has at most one of them.
_SYNONYMS = {
    "ls": ("list",),
    "rm": ("delete", "remove"),
    "remove": ("delete",),
    "delete": ("remove",),
    "add": ("create", "set"),
    "create": ("add", "set"),
    "alter": ("set",),
    "info": ("describe",),
    "show": ("describe",),
    "get": ("describe",),
    "seek": ("reset-offsets",),
    "add-partitions": ("alter",),
    "alter-config": ("alter",),
    "consumer-groups": ("groups",),
}


def similar_command(typed: str, names: Sequence[str]) -> str | None:
    """The one of `names` that was probably meant."""
    typed = typed.lower()
    found = [name for name in _SYNONYMS.get(typed, ()) if name in names]
    found += get_close_matches(typed, names, 1, 0.7)
    found += [name for name in names if len(typed) > 1 and (name.startswith(typed) or name in typed.split("-"))]
    return found[0] if found else None
