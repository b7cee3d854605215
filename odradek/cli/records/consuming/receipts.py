"""Which printed records have reached the reader of the output, so that a group may pass them for good."""

from __future__ import annotations

import os
import select
import stat
from collections import deque
from collections.abc import Collection
from typing import BinaryIO, NamedTuple

from odradek.log.topic_partition import TopicPartition
from odradek.platform.pipe_rounds import current_round
from odradek.platform.streams import COUNTS_UNREAD_BYTES, unread_bytes
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

GRACE_MS = 250
"""A reader that is still there this long after it has emptied the pipe is waiting for more."""
STALL_MS = 30_000
"""How long the command waits for a reader that never begins, and a rebalance for one that has stopped."""
HANDOVER_MS = 240_000
"""How long a rebalance waits for a reader that keeps reading. The group waits five minutes for its members."""
_CHECK_MS = 10


class Pipe:
    """Follows the reader of a pipe or socket. With another output, or without `poll`, what is written counts as taken.

    Bytes that have left the pipe are not taken yet: `head` reads a whole block, and drops most of it. They are taken
    once the reader has come back for more, or has stayed for `GRACE_MS`. Output that `is_complete` is taken when read.
    A reader that counts rounds, as ``odradek produce`` does, has taken only what it has read in a round that has ended.
    """

    def __init__(self, out: BinaryIO) -> None:
        self._out = out
        self._poller = _poller(out)
        self._is_closed = False
        self._has_lost_bytes = False
        """Whether a write has failed, or a socket has dropped what was not read."""
        self._sees_reads = COUNTS_UNREAD_BYTES
        """False until the system has reported unread bytes, for which one that cannot count them says 0."""
        self._round: int | None = None
        """The reader's round in which it had `read` that much, once it has shown one."""
        self.is_complete = False
        """Whether all the records that the user has asked for by their number are written."""
        self.written = self.read = self._taken = self._read_ms = 0

    def close(self) -> None:
        """Note that a write has failed, so the pipe is closed and has lost bytes."""
        self._is_closed = self._has_lost_bytes = True

    def is_closed(self) -> bool:
        """Whether the reader has exited, also while there is nothing to write."""
        if not self._is_closed and self._poller is not None:
            for descriptor, events in self._poller.poll(0):
                self._is_closed = True
                self._has_lost_bytes = bool(events & select.POLLERR) and stat.S_ISSOCK(os.fstat(descriptor).st_mode)
        return self._is_closed

    def taken(self, now_ms: int) -> int:
        """How many of the written bytes the reader has used."""
        if self._poller is None:
            return self.written
        if self._has_lost_bytes:
            return self._taken
        unread = unread_bytes(self._out)  # before `is_closed`, since a reader's exit can empty the pipe
        number, read = current_round(self._out), self.written - unread
        if number is not None or self._round is not None:
            return self._confirmed(number, read)
        is_closed = self.is_closed()
        self._sees_reads = self._sees_reads or unread > 0
        has_stayed = now_ms - self._read_ms >= GRACE_MS
        if self.is_complete and not unread and not self._has_lost_bytes:
            self._taken = self.read = read
        elif not is_closed and read > self.read and (self._sees_reads or has_stayed):
            self._taken, self.read, self._read_ms = self.read, read, now_ms
        elif not is_closed and self.read == self.written and has_stayed:
            self._taken = self.written
        return self._taken

    def _confirmed(self, number: int | None, read: int) -> int:
        """Return `taken` for a reader that counts rounds. The round's `number` must be observed after `read`."""
        if number is not None:
            if self._round is not None and number > self._round:
                self._taken = self.read
            self._round, self.read = number, read
        return self._taken


def _poller(out: BinaryIO) -> select.poll | None:
    try:
        mode = os.fstat(out.fileno()).st_mode
    except (OSError, ValueError):  # a stream in memory
        return None
    if not hasattr(select, "poll") or not (stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode)):
        return None
    poller = select.poll()
    poller.register(out.fileno(), select.POLLERR | select.POLLHUP)  # macOS reports only what is asked for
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
        """Note that a range of offsets has been printed. Call it right after the range is written."""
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

    def delivered(self) -> dict[TopicPartition, int]:
        """Remove the ranges that are taken, and return their ends."""
        return {each.partition: each.end for each in self.take()}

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
