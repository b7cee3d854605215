"""The names of the topics that keep a topic's records while it is copied afresh."""

from __future__ import annotations

import re

_LONGEST_NAME = 249


def saved_name(name: str, topic_id: bytes) -> str:
    """Return the name of the topic in which a topic's records are saved before it is copied afresh."""
    return f"{f'saved.{name}'[: _LONGEST_NAME - 9]}.{topic_id.hex()[:8]}"


def is_saved(name: str) -> bool:
    """Return whether this is a `saved_name`, or one that release 0.14.0 gave."""
    return bool(re.fullmatch(r"(saved\..+\.|.+\.saved-)[0-9a-f]{8}", name))
