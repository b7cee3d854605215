"""Passes the records that ``odradek copy`` reads to its sender, and knows which of them the target has stored."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import NamedTuple

from odradek.cli.connection.client import failures_reported
from odradek.cli.records.consuming.session import COMMIT_INTERVAL_MS
from odradek.cli.records.consuming.walk import RecordWalk
from odradek.cli.records.lines import Forwarder
from odradek.cli.records.sender import Sender
from odradek.client.batches import Batch, Fetched
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import Clock


class Forwarded(NamedTuple):
    """The offsets from `first` up to `end`. The sender knows them by the numbers from `number` on."""

    partition: TopicPartition
    first: int
    end: int
    number: int


class Forwarding(RecordWalk):
    """Sends records to a target, and is the `Deliveries` of the session that reads them.

    Without a sender, it only counts. The methods raise CommandError if the target, whose brokers are `servers`, fails.
    """

    VERB = "copied"

    def __init__(
        self,
        sender: Sender | None,
        servers: str,
        clock: Clock,
        maximum: int | None,
        on_error: str | None,
        *,
        keeps_codec: bool,
    ) -> None:
        self.forwarder = Forwarder(None if sender is None else sender.batcher)
        super().__init__(self.forwarder, maximum, on_error)
        self.sender = sender
        self._servers = servers
        self._clock = clock
        self._keeps_codec = keeps_codec
        self._waiting: deque[Forwarded] = deque()
        self._flushed_ms = clock.monotonic_ms()
        self.offsets_passed = 0

    def forward(self, fetched: Fetched, *, keeps_partition: bool) -> None:
        """Send the selected records, or leave them in the sender's next batches."""
        number = self.offsets_passed + 1
        self.forwarder.partition = fetched.partition.partition if keeps_partition else -1
        self.forwarder.shift = number - fetched.first
        try:
            with failures_reported(self._servers):
                self.walk(fetched)
        finally:
            self._waiting.append(Forwarded(fetched.partition, fetched.first, self.end, number))
            self.offsets_passed += self.end - fetched.first

    def attend(self) -> None:
        """Flush now and then, so that a batch that fills slowly does not hold back the commits."""
        if self._clock.monotonic_ms() - self._flushed_ms >= COMMIT_INTERVAL_MS:
            self.hand_over()

    def stopped_at(self) -> str | None:
        """The place of the first record that was passed on and is not acknowledged."""
        unsent = None if self.sender is None else self.sender.first_unsent
        for each in reversed(self._waiting):
            if unsent is not None and each.number <= unsent:
                return f"offset {each.first + unsent - each.number} of {each.partition}"
        return None

    def delivered(self) -> dict[TopicPartition, int]:
        """Remove the ranges before the first record that is not acknowledged, and return their ends."""
        unsent = None if self.sender is None else self.sender.first_unsent
        ends = {}
        while self._waiting and (unsent is None or self._waiting[0].number < unsent):
            each = self._waiting.popleft()
            ends[each.partition] = each.end
            if unsent is not None and ((end := each.first + unsent - each.number) < each.end or not self._waiting):
                self._waiting.appendleft(each._replace(first=end, number=unsent))
                ends[each.partition] = min(end, each.end)
        return ends

    def forget(self, partitions: Collection[TopicPartition]) -> None:
        if partitions:
            self._waiting = deque(each for each in self._waiting if each.partition not in partitions)

    def hand_over(self) -> None:
        """Wait until the target has acknowledged everything."""
        if self.sender is not None:
            with failures_reported(self._servers):
                self.sender.flush()
        self._flushed_ms = self._clock.monotonic_ms()

    def _begin(self, batch: Batch) -> None:
        if self.sender is not None and self._keeps_codec:
            self.sender.codec = batch.codec

    def _add_raw(self, partition: TopicPartition) -> None:
        self.forwarder.add()
