"""Which printed records have reached the reader of the output, so that a group may pass them for good."""

from __future__ import annotations

import os
import select
import stat
from collections import deque
from collections.abc import Collection
from typing import BinaryIO, NamedTuple

from odradek.dev.polling import wait_until
from odradek.log.topic_partition import TopicPartition
from odradek.platform.streams import unread_bytes
from odradek.timer.clock import Clock

GRACE_MS = 250
"""A reader that is still there this long after it has emptied the pipe is waiting for more."""
STALL_MS = 30_000
"""How long the command waits for a reader that never begins, and a rebalance for one that has stopped."""
HANDOVER_MS = 240_000
"""How long a rebalance waits for a reader that keeps reading. The group waits five minutes for its members."""
_CHECK_MS = 10


class Pipe:
    """Follows the reader of the output. Without a pipe, or without `poll`, what is written counts as taken.

    Bytes that have left the pipe are not taken yet: `head` reads a whole block, and drops most of it. They are taken
    once the reader has come back for more.
    """

    def __init__(self, out: BinaryIO) -> None:
        self._out = out
        self._poller = _poller(out)
        self._is_closed = False
        self.written = self.read = self._taken = self._read_ms = 0

    def close(self) -> None:
        """A write has failed."""
        self._is_closed = True

    def is_closed(self) -> bool:
        """Whether the reader has exited, also while there is nothing to write."""
        self._is_closed = self._is_closed or (self._poller is not None and bool(self._poller.poll(0)))
        return self._is_closed

    def taken(self, now_ms: int) -> int:
        """How many of the written bytes the reader has used."""
        if self._poller is None:
            return self.written
        if not self.is_closed():
            read = self.written - unread_bytes(self._out)
            if read > self.read:
                self._taken, self.read, self._read_ms = self.read, read, now_ms
            elif read == self.written and now_ms - self._read_ms >= GRACE_MS:
                self._taken = read
        return self._taken


def _poller(out: BinaryIO) -> select.poll | None:
    try:
        if not hasattr(select, "poll") or not stat.S_ISFIFO(os.fstat(out.fileno()).st_mode):
            return None
    except (OSError, ValueError):  # a stream in memory
        return None
    poller = select.poll()
    poller.register(out.fileno(), select.POLLERR)
    return poller


class Printed(NamedTuple):
    """The offsets from `first` up to `end`, whose text ends at `position` of the output."""

    partition: TopicPartition
    first: int
    end: int
    position: int
    printed_ms: int


class Receipts:
    """Holds the printed ranges until the pipe's reader has taken them."""

    def __init__(self, pipe: Pipe, clock: Clock) -> None:
        self._pipe = pipe
        self._clock = clock
        self._waiting: deque[Printed] = deque()

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, partition: TopicPartition, first: int, end: int) -> None:
        """Call it right after the range is written."""
        if end > first:
            self._waiting.append(Printed(partition, first, end, self._pipe.written, self._clock.monotonic_ms()))

    def forget(self, partitions: Collection[TopicPartition]) -> None:
        if partitions:
            self._waiting = deque(each for each in self._waiting if each.partition not in partitions)

    def take(self, patience_ms: float = float("inf")) -> list[Printed]:
        """Remove the ranges that are taken, and those that have waited for `patience_ms` for a reader that lives."""
        now, found = self._clock.monotonic_ms(), []
        taken = self._pipe.taken(now)
        while self._waiting and (
            self._waiting[0].position <= taken
            or (now - self._waiting[0].printed_ms >= patience_ms and not self._pipe.is_closed())
        ):
            found.append(self._waiting.popleft())
        return found

    def is_settled(self) -> bool:
        """Whether waiting changes nothing, because the reader has taken everything or has exited."""
        taken = self._pipe.taken(self._clock.monotonic_ms())
        return not self._waiting or self._waiting[-1].position <= taken or self._pipe.is_closed()

    def settle(self, timeout_ms: int) -> bool:
        """Wait until `is_settled`."""
        return wait_until(self.is_settled, self._clock, timeout_ms, _CHECK_MS)

    def is_ignored(self) -> bool:
        """Whether the reader has never begun. It may be a parent that first waits for the command's exit."""
        oldest = self._waiting[0].printed_ms if self._waiting else float("inf")
        return not self._pipe.read and self._clock.monotonic_ms() - oldest >= STALL_MS

    def hand_over(self) -> None:
        """Wait until `is_settled`, or the reader has stalled. What it has not taken by then is printed twice."""
        for _ in range(HANDOVER_MS // STALL_MS):
            read = self._pipe.read
            if self.settle(STALL_MS) or self._pipe.read == read:
                return
