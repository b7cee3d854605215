"""The appends of group and transaction coordinators whose outcome memory does not reflect: unfinished and failed ones.

The record of a classic group or of a transaction stays in the log if its replication fails, although its coordinator
reports an error and keeps the old value. Kafka 3.9 does the same, so a replay may differ until the key's next append.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from odradek.broker.coordinators.internal_topic import InternalTopic
from odradek.log.records.record import iter_records
from odradek.network.protocol.errors import ErrorCode
from tests.simulation.real.substitutes import Patch
from tests.support.batches import iter_batches

OnDone = Callable[[ErrorCode, int], None]


class _Append:
    """`error` is None until the coordinator has been told the outcome."""

    def __init__(self, batch: bytes) -> None:
        records = [record for each in iter_batches(memoryview(batch)) for record in iter_records(each)]
        self.keys = [bytes(record.key) for record in records]
        self.keys_with_values = [bytes(record.key) for record in records if record.value is not None]
        self.error: ErrorCode | None = None


class PartitionAppends:
    """The appends of one broker process to one partition of an internal topic."""

    def __init__(self) -> None:
        self.callers = 0
        """Threads inside an append. Between two turns, such a thread waits for a lock."""
        self.unfinished: Counter[bytes] = Counter()
        """By key."""
        self._last: dict[bytes, _Append] = {}
        self._last_value: dict[bytes, _Append] = {}

    def is_in_doubt(self, key: bytes) -> bool:
        """Whether an append of the key is unfinished, or its last one failed."""
        return self.unfinished[key] > 0 or (key in self._last and self._last[key].error is not ErrorCode.NONE)

    def is_value_in_doubt(self, key: bytes) -> bool:
        """Whether the last append of a value for the key is unfinished or has failed. Tombstones do not count."""
        return key in self._last_value and self._last_value[key].error is not ErrorCode.NONE

    def watch(self, batch: bytes | bytearray, on_done: OnDone) -> OnDone:
        append = _Append(bytes(batch))
        for key in append.keys:
            self.unfinished[key] += 1
            self._last[key] = append
        self._last_value |= dict.fromkeys(append.keys_with_values, append)

        def done(error: ErrorCode, offset: int) -> None:
            append.error = error
            for key in append.keys:
                self.unfinished[key] -= 1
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
    """Observes the appends of every `InternalTopic` outside transactions, and changes nothing."""

    def __init__(self, patch: Patch) -> None:
        self._partitions: dict[tuple[object, str, int], PartitionAppends] = defaultdict(PartitionAppends)
        append_group = InternalTopic.append_group

        def several(log: Any, partition: int, writes: Any, acks: int, ms: int) -> None:
            appends = self.of(log._replica_manager, log.name, partition)
            with appends.called():
                append_group(log, partition, [(batch, appends.watch(batch, done)) for batch, done in writes], acks, ms)

        patch(InternalTopic, "append_group", several)

    def of(self, replica_manager: object, topic: str, partition: int) -> PartitionAppends:
        return self._partitions[replica_manager, topic, partition]
