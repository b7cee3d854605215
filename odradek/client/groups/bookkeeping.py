"""Recognizes the offsets in which Spark's effectively-once sink keeps its markers and claims.

They are not positions in a topic, so they have no lag. Only their metadata shows that, because a consumer's group can
have any name. `spark_jobs/connector/writing` writes them.
"""

from __future__ import annotations

import re

PREFIX = "odradek-"
"""Of all transactional ids and groups of the sink, so that one ACL covers them."""
_MARKER = r'\{"records": \d+, "checksum": \d+, "tasks": (\d+|\{"topic": [^}]*\})\}'
_CLAIM = r'\{"token": "[^"]*", "producer": \[\d+, \d+\]\}'
_EITHER = re.compile(f"{_MARKER}|{_CLAIM}")


def is_bookkeeping(metadata: str | None) -> bool:
    return metadata is not None and _EITHER.fullmatch(metadata) is not None


def is_marker(metadata: str) -> bool:
    return re.fullmatch(_MARKER, metadata) is not None
