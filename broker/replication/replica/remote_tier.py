"""What readers need of tiered storage. `broker/tiering/` provides it, and only to a broker that has a remote store.

A read never waits for the store. It finds its records in memory, or returns an `AwaitedRead`. Fetch and ShareFetch
then wait in their purgatories, which are checked when a download for the partition ends.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from typing import NamedTuple, Protocol, TypeVar

from odradek.broker.replication.results import LogReadResult
from odradek.log.partition.local.fetch_data import FetchDataInfo
from odradek.log.partition.local.offset_metadata import TimestampAndOffset
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.old_formats import LegacyBatch
from odradek.network.protocol.errors import ApiError, ErrorCode

T = TypeVar("T")


class RemoteRead(NamedTuple):
    """Asks for the records from the batch that holds `offset`, below `limit`."""

    offset: int
    limit: int
    max_bytes: int
    committed: bool
    """Whether the aborted transactions are needed too."""
    is_first: bool
    """Whether the first batch is returned whatever its size."""
    takes_part: bool = False
    """Whether the reader wants the beginning of a batch that does not fit, as before Fetch version 3."""


class AwaitedRead(LogReadResult):
    """The result for records that are in the store only. Its `error` is that of the last attempt to download them."""

    __slots__ = ("failure", "max_bytes", "request")

    failure: ApiError | None
    """The same object until the next attempt fails."""
    max_bytes: int
    """The room that the response had for the records."""
    request: Callable[[], bool]
    """Start what is missing, without blocking. True once the read should be repeated."""


class StoreNeededError(Exception):
    """A lookup that may not block has to read the store. Repeat it through `RemoteTier.look_up`."""


class RemoteTier(Protocol):
    """The records of tiered logs below their local log start offsets. Thread-safe."""

    @property
    def max_wait_ms(self) -> int:
        """How long a fetch waits for a download."""

    def read(self, log: PartitionLog, wanted: RemoteRead) -> FetchDataInfo | AwaitedRead | int:
        """Return the remote records, or an `AwaitedRead` for their download, without blocking.

        A number is the offset at which to read instead, because no records lie before it.
        """

    def find_offset(self, log: PartitionLog, timestamp: int, may_block: bool) -> TimestampAndOffset | None:
        """`fetch_offset_by_timestamp` over both tiers. Raises `StoreNeededError` or `ApiError`."""

    def legacy_offsets(self, log: PartitionLog, timestamp: int, max_offsets: int, may_block: bool) -> list[int]:
        """`legacy_offsets_before` over both tiers. Raises `StoreNeededError` or `ApiError`."""

    def batches(self, log: PartitionLog, offsets: range) -> Generator[RecordBatch | LegacyBatch, None, None]:
        """For a repair: the stored batches of the offsets, local or not. Blocks, and raises `ApiError`."""

    def has_records(self, log: PartitionLog) -> bool:
        """Whether the store may have any of the partition. Blocks, and raises `ApiError`."""

    def look_up(
        self, lookups: Sequence[Callable[[], T]], timeout_ms: int, on_done: Callable[[list[T | Exception]], None]
    ) -> None:
        """Run lookups that block on the reader threads, and call back once with the result or the error of each.

        One that takes too long has REQUEST_TIMED_OUT. Without a positive `timeout_ms`, the broker's setting applies.
        """


def remote_tier_of(tier: RemoteTier | None) -> RemoteTier:
    """Return the remote tier, or raise KAFKA_STORAGE_ERROR on a broker without one.

    Records that only the store has are not out of range there.
    """
    if tier is None:
        raise ApiError(ErrorCode.KAFKA_STORAGE_ERROR, "the records are remote, and this broker has no remote store")
    return tier
