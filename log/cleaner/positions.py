"""The cleaner's checkpoint, which replicas ask about for each of their partitions."""

from __future__ import annotations

import os
from collections.abc import Mapping

from odradek.log.files.checkpoint import OffsetCheckpoint
from odradek.log.topic_partition import TopicPartition
from odradek.platform.disk import watched


class Positions(OffsetCheckpoint):
    """Reads its file again only if that has changed. The caller keeps reads and writes apart."""

    _offsets: Mapping[TopicPartition, int] = {}
    _read_at: tuple[int, int, int] | None = None

    def current(self) -> Mapping[TopicPartition, int]:
        """Raises `StorageError`."""
        if (stamp := self._stamp()) is None or stamp != self._read_at:
            self._offsets, self._read_at = self.read_intact(), stamp
        return self._offsets

    def write(self, offsets: Mapping[TopicPartition, int]) -> None:
        self._read_at = None
        super().write(offsets)
        self._offsets, self._read_at = dict(offsets), self._stamp()

    def _stamp(self) -> tuple[int, int, int] | None:
        try:
            found = watched(os.stat, self.path)
        except OSError:
            return None  # a read tells an absent file from a failed disk
        return found.st_ino, found.st_size, found.st_mtime_ns
