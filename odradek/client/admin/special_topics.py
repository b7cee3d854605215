"""Topics whose names say what they are for."""

from __future__ import annotations

import re

_LONGEST_NAME = 249


def is_repartition(name: str) -> bool:
    """Return whether Kafka Streams deletes a topic's records as soon as it has processed them."""
    return name.endswith("-repartition")


def saved_name(name: str, topic_id: bytes) -> str:
    """Return the name of the topic in which a topic's records are saved before it is copied afresh."""
    return f"{f'saved.{name}'[: _LONGEST_NAME - 9]}.{topic_id.hex()[:8]}"


def is_saved(name: str) -> bool:
    """Return whether this is a `saved_name`, or one that release 0.14.0 gave."""
    return bool(re.fullmatch(r"(saved\..+\.|.+\.saved-)[0-9a-f]{8}", name))
