"""The isolation level of jobs that write what they read to another topic."""

from __future__ import annotations

from collections.abc import Mapping

ISOLATION = "kafka.isolation.level"


def committed_by_default(source_options: Mapping[str, str]) -> dict[str, str]:
    """The options with ``read_committed`` unless they set a level: aborted records would become committed output."""
    if any(name.lower() == ISOLATION for name in source_options):
        return dict(source_options)
    return {**source_options, ISOLATION: "read_committed"}
