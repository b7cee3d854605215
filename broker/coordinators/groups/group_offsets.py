"""The offsets of one group: committed, on their way into the log, and waiting for a transaction to end."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping
from itertools import chain
from typing import NamedTuple

from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.uuids import ZERO_UUID

_new = tuple.__new__  # a third of the time of a named tuple's constructor


class Committer(NamedTuple):
    """Who commits; all unset means nobody in particular (a simple consumer or an administrator).

    `generation_id` is the member epoch where the group is one of the consumer protocol, whose members must commit in
    a version that knows epochs.
    """

    group_id: str
    member_id: str = ""
    group_instance_id: str | None = None
    generation_id: int = -1
    knows_epochs: bool = False

    @property
    def is_anonymous(self) -> bool:
        """Whether the request names nobody."""
        return self.generation_id < 0 and not self.member_id and self.group_instance_id is None


class TransactionalProducer(NamedTuple):
    """Who commits offsets in a transaction."""

    producer_id: int
    epoch: int
    transactional_id: str


class OffsetAndMetadata(NamedTuple):
    """What a member commits for a partition. Timestamps are wall time in ms; `expire_timestamp` only when asked for."""

    offset: int
    leader_epoch: int = -1
    metadata: str = ""
    commit_timestamp: int = -1
    expire_timestamp: int | None = None
    topic_id: bytes = ZERO_UUID
    """The id that the topic had at the commit; zero if it is unknown."""


class CommittedOffset(NamedTuple):
    """A commit and the offset of the batch in `__consumer_offsets` that holds it; the later in the log wins."""

    batch_offset: int
    value: OffsetAndMetadata


_Offsets = Mapping[TopicPartition, OffsetAndMetadata]


def commit_timestamp(commit: CommittedOffset) -> int:
    """The time from which an offset ages where nothing else is known."""
    return commit.value.commit_timestamp


class GroupOffsets:
    """The committed and pending offsets of one group.

    Guarded by the group's lock.

    A commit is pending from its append until the acknowledgement. A commit of a transaction stays pending for its
    producer, first without a batch offset, until the marker. A plain commit that reached the log but was not
    acknowledged in time is unconfirmed: it is not served yet, but a load would find it.

    The commits of a series (`records/commit_series.py`) are noted whole. Only a reader makes their entries, so even
    reading `committed` and `pending` needs the lock.
    """

    __slots__ = (
        "_awaited",
        "_committed",
        "_earlier",
        "_group_id",
        "_noted",
        "_pending",
        "_series",
        "pending_txn",
        "unconfirmed",
    )

    def __init__(self, group_id: str) -> None:
        self._group_id = group_id
        self._committed: dict[TopicPartition, CommittedOffset] = {}
        self._series: dict[object, tuple[int, _Offsets]] | None = None
        """The last acknowledged commit of each series, after its batch's offset. `_committed` has their partitions."""
        self._noted = 0
        """Offsets in `_series`."""
        self._pending: dict[TopicPartition, OffsetAndMetadata] = {}
        self._awaited: _Offsets | None = None
        """A commit of a series, while no other is pending."""
        self.pending_txn: dict[int, dict[TopicPartition, CommittedOffset]] = {}
        self.unconfirmed: dict[TopicPartition, CommittedOffset] = {}
        self._earlier: dict[tuple[int | None, TopicPartition], list[CommittedOffset]] = {}
        """Commits that a pending one replaces unless its append fails, by producer (None if plain) and partition."""

    def __len__(self) -> int:
        """The number of committed offsets. It needs no lock."""
        return len(self._committed)

    @property
    def committed(self) -> dict[TopicPartition, CommittedOffset]:
        if self._series is not None:
            self._take_series()
        return self._committed

    @property
    def pending(self) -> dict[TopicPartition, OffsetAndMetadata]:
        if self._awaited is not None:
            self._pending.update(self._awaited.items())
            self._awaited = None
        return self._pending

    @property
    def is_empty(self) -> bool:
        """No offsets and none on their way."""
        return not (self._committed or self._pending or self._awaited or self.pending_txn or self.unconfirmed)

    def get(self, partition: TopicPartition) -> OffsetAndMetadata | None:
        found = self.committed.get(partition)
        return None if found is None else found.value

    def is_unstable(self, partition: TopicPartition) -> bool:
        """Whether a commit of the partition has not been decided yet."""
        if partition in self.pending:
            return True
        return any(partition in of_producer for of_producer in self.pending_txn.values())

    def partitions(self) -> list[TopicPartition]:
        """Every partition that has a record in the log, decided or not."""
        return list(dict.fromkeys(chain(self.committed, self.pending, self.unconfirmed, *self.pending_txn.values())))

    def set_topic_ids(self, id_for: Callable[[TopicPartition, bytes, int], bytes]) -> None:
        """Replace each loaded offset's topic id. `id_for` gets the partition, the stored id and the batch offset."""
        for commits in (self.committed, *self.pending_txn.values()):
            for partition, (batch_offset, value) in commits.items():
                topic_id = id_for(partition, value.topic_id, batch_offset)
                if topic_id is not value.topic_id:  # equal ids share one object afterwards
                    bound = _new(OffsetAndMetadata, (*value[:5], topic_id))
                    commits[partition] = _new(CommittedOffset, (batch_offset, bound))

    # --- plain commits ---

    def prepare(self, offsets: _Offsets) -> None:
        if self._awaited is None and not self._pending and hasattr(offsets, "series"):
            self._awaited = offsets
            return
        pending = self.pending
        if pending:
            for partition in pending.keys() & offsets.keys():
                self._earlier.setdefault((None, partition), []).append(CommittedOffset(-1, pending[partition]))
        pending.update(offsets.items())

    def all_appended(self, offsets: _Offsets, batch_offset: int) -> None:
        """Make pending offsets the committed ones, because their batch is in the log and acknowledged."""
        if offsets is self._awaited:
            series = offsets.series  # type: ignore[attr-defined]
            if self._series is not None and series in self._series:  # whose commit was acknowledged before this began
                self._series[series], self._awaited = (batch_offset, offsets), None
                return
            if self._noted > len(self._committed):  # so some are outdated
                self._take_series()
            self._series = self._series or {}
            self._series[series] = batch_offset, offsets
            self._noted += len(offsets)
        pending = self.pending
        for partition, value in offsets.items():
            if pending.get(partition) is value:
                del pending[partition]
                if self._earlier:
                    self._earlier.pop((None, partition), None)
            elif not self._drop_earlier(None, partition, value):
                continue  # a tombstone or a later commit follows it in the log
            self._take(partition, _new(CommittedOffset, (batch_offset, value)))

    def failed(self, partition: TopicPartition, value: OffsetAndMetadata, batch_offset: int = -1) -> None:
        """Drop a pending commit that was not acknowledged.

        If it reached this broker's log, it has a `batch_offset` and is kept as unconfirmed.
        """
        if self.pending.get(partition) is value:
            previous = self._pop_earlier(None, partition)
            if previous is None:
                del self.pending[partition]
            else:
                self.pending[partition] = previous.value
        elif not self._drop_earlier(None, partition, value):
            return
        other = self.unconfirmed.get(partition)
        if batch_offset > (-1 if other is None else other.batch_offset):
            self.unconfirmed[partition] = CommittedOffset(batch_offset, value)

    def confirm(self) -> None:
        """Make the unconfirmed commits the committed ones, because the log is replicated to its end."""
        for partition, commit in self.unconfirmed.items():
            self._take(partition, commit)
        self.unconfirmed.clear()

    # --- commits of a transaction ---

    def prepare_txn(self, producer_id: int, offsets: _Offsets) -> None:
        of_producer = self.pending_txn.setdefault(producer_id, {})
        for partition, value in offsets.items():
            if partition in of_producer:
                self._earlier.setdefault((producer_id, partition), []).append(of_producer[partition])
            of_producer[partition] = CommittedOffset(-1, value)

    def appended_txn(self, producer_id: int, partition: TopicPartition, commit: CommittedOffset) -> None:
        """Record where a transactional commit is in the log.

        The producer's marker decides it there, even if it was not acknowledged.
        """
        of_producer = self.pending_txn.get(producer_id, {})
        if partition in of_producer and of_producer[partition].value is commit.value:
            of_producer[partition] = commit
            self._earlier.pop((producer_id, partition), None)
        elif earlier := self._earlier.get((producer_id, partition)):
            earlier[:] = [commit if each.value is commit.value else each for each in earlier]

    def failed_txn(self, producer_id: int, partition: TopicPartition, value: OffsetAndMetadata) -> None:
        """Drop a transactional commit that did not reach the log. The producer's previous one applies again."""
        of_producer = self.pending_txn.get(producer_id, {})
        if partition not in of_producer or of_producer[partition].value is not value:
            self._drop_earlier(producer_id, partition, value)
        elif (previous := self._pop_earlier(producer_id, partition)) is not None:
            of_producer[partition] = previous
        else:
            del of_producer[partition]
            if not of_producer:
                del self.pending_txn[producer_id]

    def complete_txn(self, producer_id: int, commit: bool) -> None:
        """Commit or drop a producer's pending offsets, as its marker says.

        Raises ValueError for an offset that was never appended.
        """
        for partition, staged in self.pending_txn.pop(producer_id, {}).items():
            self._earlier.pop((producer_id, partition), None)
            if not commit:
                continue
            if staged.batch_offset < 0:
                raise ValueError(
                    f"group {self._group_id}: cannot commit the transaction, because the offset commit for "
                    f"{partition} of producer {producer_id} was not appended to the log"
                )
            self._take(partition, staged)

    # --- removal ---

    def remove(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, OffsetAndMetadata]:
        """Drop partitions, pending commits included. Returns those that need a tombstone, each with a value it had."""
        removed = {}
        for partition in partitions:
            values = self._values_of(partition)
            if not values:
                continue
            removed[partition] = values[0]
            for store in (self.committed, self.unconfirmed, self.pending):
                store.pop(partition, None)
            self._earlier.pop((None, partition), None)
            for producer_id, of_producer in list(self.pending_txn.items()):
                of_producer.pop(partition, None)
                self._earlier.pop((producer_id, partition), None)
                if not of_producer:
                    del self.pending_txn[producer_id]
        return removed

    def matching(
        self, test: Callable[[TopicPartition, OffsetAndMetadata], bool], among: Container[TopicPartition] | None = None
    ) -> list[TopicPartition]:
        """Partitions of which every commit passes the test. A tombstone cannot remove only some of them."""
        stores = (self.committed, self.unconfirmed, *self.pending_txn.values())
        found = [each for store in stores for each, commit in store.items() if test(each, commit.value)]
        return [
            each
            for each in dict.fromkeys((*found, *self.pending))
            if (among is None or each in among) and all(test(each, value) for value in self._values_of(each))
        ]

    def expired(
        self,
        now_ms: int,
        retention_ms: int,
        base_timestamp: Callable[[CommittedOffset], int],
        subscribed: Callable[[str], bool] | None = None,
    ) -> list[TopicPartition]:
        """Partitions whose offset is too old: by its own expire timestamp, else by the retention since its base time.

        Partitions of topics for which `subscribed` holds, and those with an undecided commit, are kept.
        """
        found = []
        for partition, commit in self.committed.items():
            if subscribed is not None and subscribed(partition.topic):
                continue
            expire = commit.value.expire_timestamp
            due = base_timestamp(commit) + retention_ms if expire is None else expire
            if now_ms >= due and not self.is_unstable(partition) and partition not in self.unconfirmed:
                found.append(partition)
        return found

    def _take(self, partition: TopicPartition, commit: CommittedOffset) -> None:
        current = self._committed.get(partition)
        if current is None or current.batch_offset < commit.batch_offset:
            self._committed[partition] = commit

    def _take_series(self) -> None:
        for batch_offset, offsets in (self._series or {}).values():
            for partition, value in offsets.items():
                self._take(partition, _new(CommittedOffset, (batch_offset, value)))
        self._series, self._noted = None, 0

    def _values_of(self, partition: TopicPartition) -> list[OffsetAndMetadata]:
        stores = (self.committed, self.unconfirmed, *self.pending_txn.values())
        values = [store[partition].value for store in stores if partition in store]
        return [*values, self.pending[partition]] if partition in self.pending else values

    def _pop_earlier(self, producer_id: int | None, partition: TopicPartition) -> CommittedOffset | None:
        earlier = self._earlier.get((producer_id, partition))
        if earlier is None:
            return None
        if len(earlier) == 1:
            del self._earlier[producer_id, partition]
        return earlier.pop()

    def _drop_earlier(self, producer_id: int | None, partition: TopicPartition, value: OffsetAndMetadata) -> bool:
        """Remove a value from the earlier pending commits of a partition. Returns whether it was among them."""
        earlier = self._earlier.get((producer_id, partition), [])
        for index, each in enumerate(earlier):
            if each.value is value:
                del earlier[index]
                if not earlier:
                    del self._earlier[producer_id, partition]
                return True
        return False
