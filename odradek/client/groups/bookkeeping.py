"""Recognizes the offsets in which Spark's effectively-once sink keeps its markers and claims.

They are not positions in a topic, so they have no lag. Only their metadata shows that, because a consumer's group can
have any name. `spark_jobs/connector/writing` writes them.
"""

from __future__ import annotations

import re

_MARKER = r'\{"records": \d+, "checksum": \d+, "tasks": (\d+|\{"topic": [^}]*\})\}'
_CLAIM = r'\{"token": "[^"]*", "producer": \[\d+, \d+\]\}'
_EITHER = re.compile(f"{_MARKER}|{_CLAIM}")


def is_bookkeeping(metadata: str | None) -> bool:
    return metadata is not None and _EITHER.fullmatch(metadata) is not None
