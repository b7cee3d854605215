"""The other copies of a log, and the search in them for the records of some offsets."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from enum import Enum
from functools import partial

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.repair.peers import NO_ANSWER, Batches, Peers
from odradek.log.errors import CorruptRecordError
from odradek.log.management.splice import Batch
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.stored_checks import shows_compaction
from odradek.log.segments.batch_scan import first_offset_of
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.replica_tags import LogSummary

UNREADABLE = (*NO_ANSWER, CorruptRecordError)
_LACKING = ErrorCode.CORRUPT_MESSAGE, ErrorCode.OFFSET_OUT_OF_RANGE


class NoCopyError(Exception):
    """No copy that can be reached has the records. The attempt is repeated later."""


class CompactedError(Exception):
    """The log or the copies of its damaged offsets are compacted, so those cannot simply be filled in."""


class Waiver(Enum):
    """Which offsets an operator has given up."""

    NONE = "none"
    DAMAGED_EVERYWHERE = "those that every copy is known to lack"
    ALSO_UNREACHED = "those that every copy which can be reached lacks"


@dataclass(frozen=True, slots=True)
class Copy:
    name: str
    read: Callable[[range], Batches]
    """From the batch that holds the first offset or follows it, to the one that reaches the last or follows it."""
    is_in_sync: bool = True
    is_decisive: bool = True
    """Whether offsets that it has no records for are rightly missing, whatever the absent replicas have."""
    waits_for_replicas: bool = False
    """Whether its cleaner keeps tombstones and markers until every replica has compacted past them."""
    damage: Sequence[range] = ()
    stored_from: int = -1
    """Where its segment files begin, if it tells."""
    size: int = 0

    def damage_at(self, offset: int) -> range | None:
        return next((each for each in self.damage if offset in each), None)


class Copies:
    """The copies of one partition as they are now: the replicas that respond, and then the store. Every call blocks."""

    def __init__(self, peers: Peers, partition: Partition, log: PartitionLog, waiver: Waiver = Waiver.NONE) -> None:
        self._log = log
        self.waiver = waiver
        isr, others = peers.isr(partition), peers.others(partition)
        self._is_in_sync = partition.is_leader or partition.environment.broker_id in isr
        self.replicas: list[Copy] = []
        self.unreached: dict[str, None] = {}
        for broker in others:
            try:
                summary = peers.summary(partition, broker) or LogSummary(clean_offset=-1)
            except NO_ANSWER:
                self.unreached[f"broker {broker}"] = None
            else:
                copy = Copy(
                    f"broker {broker}",
                    partial(peers.batches, partition, broker),
                    broker in isr,
                    broker == partition.leader_id,
                    summary.clean_offset >= 0,
                    [range(each.start, each.end) for each in summary.damage],
                    summary.stored_from,
                    summary.size,
                )
                self.replicas.append(copy)
        self.store: list[Copy] = []
        if log.config.remote_storage_enable and (tier := partition.environment.remote_tier) is not None:
            self.store.append(Copy("the remote store", partial(tier.batches, log)))
        self.all = [*self.replicas, *self.store]
        self.used: dict[str, None] = {}
        self.has_passed = False
        """Whether offsets of an uncompacted log were left out, because other replicas have given them up."""
        self.failures: dict[str, str] = {}

    def mixable(self) -> list[Copy]:
        """Those whose part of a compacted log can be spliced into this one. The others may still have the records."""
        found = []
        for copy in self.all:
            if copy.is_in_sync and copy.waits_for_replicas:
                found.append(copy)
            else:
                self.unreached[copy.name] = None
                self.failures.setdefault(copy.name, "is not in the ISR, or compacts without regard to other replicas")
        return found

    def fetch(
        self, offsets: range, copies: Sequence[Copy], lost: list[range] | None = None, *, is_compacted: bool
    ) -> Iterator[Batch]:
        """The batches of `offsets`, each from the first of `copies` that has it. Raises `NoCopyError`.

        With `lost`, offsets that none of them has and that the waiver covers are added to it instead. Unless the
        log `is_compacted`, only original batches are taken; `CompactedError` is raised if all others are compacted.
        """
        position = offsets.start
        while position < offsets.stop:
            start, gaps, compacted = position, [], False
            for copy in (each for each in copies if each.damage_at(start) is None):
                for found in self._read(copy, range(start, offsets.stop), is_compacted):
                    if found is None:
                        compacted = True
                    elif isinstance(found, int):
                        gaps.append((copy, found))
                    else:
                        position = found.last_offset + 1
                        yield found
                if position > start:
                    break
            else:
                if gaps and (is_compacted or self._is_given_up(copies, gaps)):
                    self.has_passed |= not is_compacted
                    position = min(offsets.stop, *(end for _, end in gaps))
                elif compacted:
                    raise CompactedError
                else:
                    position = self._give_up(range(start, offsets.stop), copies, gaps, lost)

    def _read(self, copy: Copy, offsets: range, is_compacted: bool) -> Generator[Batch | int | None, None, None]:
        """The batches as far as they are without a gap; after a gap, the offset at which the copy goes on.

        None stands for compaction where there may be none.
        """
        position = offsets.start
        try:
            with closing(copy.read(offsets)) as batches:
                for batch in batches:
                    first = first_offset_of(batch)
                    if not is_compacted and shows_compaction(batch, position):
                        yield None
                        return
                    if first >= offsets.stop or (first > position and not is_compacted):
                        yield first
                        return
                    self._check_history(copy, batch)
                    self.used[copy.name], position = None, batch.last_offset + 1
                    yield batch
        except UNREADABLE as error:
            self.failures[copy.name] = str(error) or type(error).__name__
            if not isinstance(error, CorruptRecordError) and getattr(error, "code", None) not in _LACKING:
                self.unreached[copy.name] = None

    def _check_history(self, copy: Copy, batch: Batch) -> None:
        """Raise `CorruptRecordError` if a copy's batch has another leader epoch than this log, unless it is committed.

        An offset and its leader epoch identify a record. Epochs that were rebuilt around damage can lack one.
        """
        epoch, known = batch.partition_leader_epoch, self._log.leader_epoch_cache.epoch_at(batch.last_offset)
        is_committed = self._is_in_sync and copy.is_in_sync and batch.last_offset < self._log.high_watermark
        if batch.magic == 2 and known not in (None, epoch) and epoch >= 0 and not is_committed:
            raise CorruptRecordError(f"it has offset {batch.last_offset} from leader epoch {epoch}, not {known}")

    def _is_given_up(self, copies: Sequence[Copy], gaps: Sequence[tuple[Copy, int]]) -> bool:
        return any(copy.is_decisive for copy, _ in gaps) or (not self.unreached and len(gaps) == len(copies))

    def _give_up(
        self, offsets: range, copies: Sequence[Copy], gaps: Sequence[tuple[Copy, int]], lost: list[range] | None
    ) -> int:
        """Add the offsets that no copy has to `lost`, if they may be given up. Returns the next that one may have."""
        start, ends = offsets.start, [offsets.stop, *(end for _, end in gaps)]
        if lost is not None and self._may_give_up():
            end = min(ends)
            for copy in (each for each in copies if all(each is not other for other, _ in gaps)):
                end = self._next_in(copy, range(start, end))
            if self._may_give_up():  # a copy may have gone during the search
                lost.append(range(start, end))
                return end
        reasons = {**dict.fromkeys(self.unreached, "cannot be reached"), **self.failures}
        details = "".join(f"; {name}: {why}" for name, why in reasons.items())
        raise NoCopyError(f"no intact copy of offset {start} was found{details}")

    def _may_give_up(self) -> bool:
        return self.waiver is Waiver.ALSO_UNREACHED or (self.waiver is Waiver.DAMAGED_EVERYWHERE and not self.unreached)

    def _next_in(self, copy: Copy, offsets: range) -> int:
        """Where a copy that lacks the first offset goes on. Unless it has said so, it is asked in doubling steps."""
        if (damage := copy.damage_at(offsets.start)) is not None:
            return min(damage.stop, offsets.stop)

        def responds(offset: int) -> bool:
            with closing(self._read(copy, range(offset, offsets.stop), is_compacted=True)) as found:
                return next(found, None) is not None

        lacking, step = offsets.start, 1
        while (ahead := min(lacking + step, offsets.stop)) < offsets.stop and not responds(ahead):
            lacking, step = ahead, 2 * step
        return lacking + 1 + bisect_left(range(lacking + 1, ahead), True, key=responds)
