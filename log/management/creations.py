"""Logs that are about to be created: where each goes, and that one thread at a time creates it."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from odradek.log.topic_partition import TopicPartition


class Creations:
    def __init__(self) -> None:
        self.places: dict[TopicPartition, str] = {}
        """Lock-free: single stores and pops."""
        self._creating: set[TopicPartition] = set()
        self._created = threading.Condition()

    @contextmanager
    def of(self, tp: TopicPartition) -> Iterator[None]:
        """Without the table's lock, which a directory that hangs would keep."""
        with self._created:
            self._created.wait_for(lambda: tp not in self._creating)
            self._creating.add(tp)
        try:
            yield
        finally:
            with self._created:
                self._creating.remove(tp)
                self._created.notify_all()
