"""The bytes that were appended last to a log, which its followers and consumers share instead of reading the file.

They are kept only if a reader was waiting for them, and for no longer than a read of the file would go unchecked
(`read_checks.py`). Any change but an append or a watermark drops them, so they are always of the active segment.
"""

from __future__ import annotations

import threading
from typing import Final, Protocol

from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.records.batch import Buffer

MAX_BYTES: Final = 32 << 10
"""For one log."""
MAX_LOGS: Final = 256
_GROWS_NS: Final = 1_000_000_000
"""They take appends for this long, and serve reads for twice as long."""


class Newest:
    """Consecutive writes. It is changed and read under the partition's lock."""

    __slots__ = ("data", "grows_until_ns", "position", "starts")

    def __init__(self, position: int, now_ns: int) -> None:
        self.position = position
        """Where the bytes begin in their segment."""
        self.data = bytearray()
        self.starts: dict[int, int] = {}
        """By the first offset of each write: its position in the segment."""
        self.grows_until_ns = now_ns + _GROWS_NS

    def read(self, offset: int, limit: LogOffsetMetadata, max_bytes: int, now_ns: int) -> bytearray | None:
        """All records from `offset` to `limit`. None unless they are here, and fit."""
        start, end = self.starts.get(offset), limit.relative_position
        if start is None or offset >= limit.message_offset or not 0 < end - start <= max_bytes:
            return None
        if now_ns > self.grows_until_ns + _GROWS_NS or end > self.position + len(self.data):
            return None
        return self.data[start - self.position : end - self.position]


class Holder(Protocol):
    newest: Newest | None


class NewestBytes:
    """Caches the newest appends of a broker's logs. Beyond `MAX_LOGS`, the cache that began first is dropped."""

    def __init__(self) -> None:
        self._holders: dict[Holder, None] = {}
        self._lock = threading.Lock()

    def add(self, holder: Holder, is_awaited: bool, offset: int, position: int, records: Buffer, now_ns: int) -> None:
        """Cache the `records` from `offset` on, which have been written at this position of the active segment."""
        newest = holder.newest
        if newest is None or now_ns > newest.grows_until_ns or len(newest.data) + len(records) > MAX_BYTES:
            if len(records) > MAX_BYTES or not is_awaited:
                holder.newest = None
                return
            with self._lock:
                self._holders.pop(holder, None)
                self._holders[holder] = None
                if len(self._holders) > MAX_LOGS:
                    oldest = next(iter(self._holders))
                    del self._holders[oldest]
                    oldest.newest = None
                newest = holder.newest = Newest(position, now_ns)
        newest.starts[offset] = position
        newest.data += records
