"""What a coordinator needs of its internal topic. `internal_topic` satisfies it with the replica manager."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Protocol, TypeVar, runtime_checkable

from odradek.log.records.batch import RecordBatch, header_for
from odradek.log.records.compression.codecs import compress
from odradek.log.records.old_formats import LegacyBatch
from odradek.network.protocol.errors import ErrorCode

Batch = RecordBatch | LegacyBatch
Write = tuple[bytes | bytearray, Callable[[ErrorCode, int], None]]
"""A batch and its `on_done`."""
VerifiedAppend = Callable[[bytes | bytearray, int, int, Callable[[ErrorCode, int], None]], None]
"""Appends a transactional batch at once. It takes the batch, the required acks, the timeout and `on_done`."""
ALL_REPLICAS = -1

T = TypeVar("T")


@runtime_checkable
class VerifyingLog(Protocol):
    """A `CoordinatorLog` that can verify a transaction before its batch is built."""

    def verify(
        self,
        partition: int,
        transactional_id: str,
        producer_id: int,
        producer_epoch: int,
        proceed: Callable[[ErrorCode, VerifiedAppend], None],
    ) -> None:
        """Check that the partition belongs to the transaction (KIP-890); `proceed` may run on another thread."""


class CoordinatorLog(Protocol):
    """The partitions of one internal topic."""

    def append(
        self,
        partition: int,
        batch: bytes | bytearray,
        required_acks: int,
        timeout_ms: int,
        on_done: Callable[[ErrorCode, int], None],
        transactional_id: str | None = None,
    ) -> None:
        """Append one batch; `on_done` gets the error and the batch's offset, possibly on another thread.

        With a transactional id the leader first verifies that the partition belongs to its transaction (KIP-890).
        """

    def append_group(self, partition: int, writes: Sequence[Write], required_acks: int, timeout_ms: int) -> None:
        """`append` for several non-transactional batches, which share a write and the wait for the replicas."""

    def read(self, partition: int, buffer_bytes: int) -> Iterable[Batch]:
        """All batches from the log start offset to the log end offset. Raises LookupError without a local log."""

    def is_committed(self, partition: int) -> bool:
        """Whether all of the partition is below its high watermark, so that later leaders have it, too.

        True where the partition is not here.
        """

    def is_local(self, partition: int) -> bool:
        """Whether this broker has the partition's log."""

    def max_batch_bytes(self, partition: int) -> int:
        """The topic's `max.message.bytes`."""


def plain_batch(records: bytes, count: int, now_ms: int, sequence: int, codec: int = 0) -> bytes:
    """A batch without a producer, of `count` encoded records that all have the timestamp `now_ms`."""
    payload = compress(codec, records) if codec else records
    return header_for(payload, count, codec, count - 1, now_ms, now_ms, -1, -1, sequence) + payload


def in_batches(items: Iterable[T], size_of: Callable[[T], int], limit: int) -> Iterator[list[T]]:
    """Consecutive items whose sizes add up to `limit` at most. A larger item is a batch of its own."""
    batch: list[T] = []
    room = limit
    for item in items:
        size = size_of(item)
        if batch and size > room:
            yield batch
            batch, room = [], limit
        batch.append(item)
        room -= size
    if batch:
        yield batch
