"""The appends of group and transaction coordinators whose outcome memory does not reflect: unfinished and failed ones.

A record whose replication fails stays in the log, although its coordinator has reported an error and kept the old
value. Kafka 3.9 does the same, so a replay may differ from memory in those records, and in no others.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from odradek.broker.coordinator.internal_topic import InternalTopic
from odradek.log.records.record import iter_records
from odradek.network.protocol.errors import ErrorCode
from tests.simulation.real.substitutes import Patch
from tests.support.batches import iter_batches

OnDone = Callable[[ErrorCode, int], None]


class _Append:
    """`error` is None until the coordinator has been told the outcome."""

    def __init__(self, batch: bytes) -> None:
        self.records = [
            (bytes(record.key), None if record.value is None else bytes(record.value))
            for each in iter_batches(memoryview(batch))
            for record in iter_records(each)
        ]
        self.error: ErrorCode | None = None


class PartitionAppends:
    """The appends of one broker process to one partition of an internal topic."""

    def __init__(self) -> None:
        self.callers = 0
        """Threads inside an append. Between two turns, such a thread waits for a lock."""
        self.unfinished: Counter[bytes] = Counter()
        """By key."""
        self.failed_values: dict[bytes, set[bytes | None]] = defaultdict(set)
        self._last: dict[bytes, _Append] = {}

    def is_in_doubt(self, key: bytes) -> bool:
        """Whether an append of the key is unfinished, or its last one failed."""
        return self.unfinished[key] > 0 or (key in self._last and self._last[key].error is not ErrorCode.NONE)

    def watch(self, batch: bytes | bytearray, on_done: OnDone) -> OnDone:
        append = _Append(bytes(batch))
        for key, _ in append.records:
            self.unfinished[key] += 1
            self._last[key] = append

        def done(error: ErrorCode, offset: int) -> None:
            append.error = error
            for key, value in append.records:
                self.unfinished[key] -= 1
                if error is not ErrorCode.NONE:
                    self.failed_values[key].add(value)
            on_done(error, offset)

        return done

    @contextmanager
    def called(self) -> Iterator[None]:
        self.callers += 1
        try:
            yield
        finally:
            self.callers -= 1


class Appends:
    """Observes every `InternalTopic`, and changes nothing."""

    def __init__(self, patch: Patch) -> None:
        self._partitions: dict[tuple[object, str, int], PartitionAppends] = defaultdict(PartitionAppends)
        append, append_group = InternalTopic.append, InternalTopic.append_group

        def one(
            log: Any, partition: int, batch: Any, acks: int, ms: int, on_done: OnDone, producer: Any = None
        ) -> None:
            if producer is not None:  # the others reach `append_group`
                on_done = self.of(log._replica_manager, log.name, partition).watch(batch, on_done)
            append(log, partition, batch, acks, ms, on_done, producer)

        def several(log: Any, partition: int, writes: Any, acks: int, ms: int) -> None:
            appends = self.of(log._replica_manager, log.name, partition)
            with appends.called():
                append_group(log, partition, [(batch, appends.watch(batch, done)) for batch, done in writes], acks, ms)

        patch(InternalTopic, "append", one)
        patch(InternalTopic, "append_group", several)

    def of(self, replica_manager: object, topic: str, partition: int) -> PartitionAppends:
        return self._partitions[replica_manager, topic, partition]
