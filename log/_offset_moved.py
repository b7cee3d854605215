"""The error of a read that only the remote store can serve."""

from __future__ import annotations

from odradek.log.errors import OffsetOutOfRangeError


class OffsetMovedError(OffsetOutOfRangeError):
    """The offset lies from the log start offset up to the local log start offset of a tiered log.

    The error code is for followers. A consumer is served from the store.
    """

    error_name = "OFFSET_MOVED_TO_TIERED_STORAGE"
