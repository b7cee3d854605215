"""For the jobs in which one task must read a whole partition."""

from __future__ import annotations

from collections.abc import Mapping

_SPLIT_BYTES = "odradek.remote.split.bytes"
SPLITTING = ("minpartitions", "maxrecordsperpartition", _SPLIT_BYTES)
"""The options that these jobs refuse."""


def unsplit(options: Mapping[str, str]) -> dict[str, str]:
    """The source's options, without the splitting that a store brings by default."""
    has_store = any(name.lower() == "odradek.remote.store" for name in options)
    return {**options, _SPLIT_BYTES: "0"} if has_store else dict(options)
