"""The share partitions that are stored in one partition of `__share_group_state`.

Memory always equals a replay of the local log up to its end: a record takes effect once it is appended, whether or not
it is replicated later. Every result therefore comes with an offset, and must not be revealed before that is replicated.
"""

from __future__ import annotations

import logging
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from odradek.broker.coordinators.coordinator_log import plain_batch
from odradek.broker.coordinators.share import records
from odradek.broker.coordinators.share.config import ShareCoordinatorConfig
from odradek.broker.coordinators.share.log import StateLog
from odradek.broker.coordinators.share.persister import (
    UNINITIALIZED,
    ShareKey,
    StateBatch,
    StateChange,
    StateSummary,
    StoredState,
)
from odradek.broker.coordinators.share.records import Snapshot, Update
from odradek.broker.coordinators.stored_records import scans_of
from odradek.log.records.batch import NO_SEQUENCE
from odradek.log.records.record import encode_record
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.platform.traced_lock import TracedLock
from odradek.timer.clock import Clock
from odradek.timer.pacing import paced

logger = logging.getLogger("broker.coordinators.share.shard")

_SNAPSHOT_TYPE, _UPDATE_TYPE = b"\0\0", b"\0\1"
_SNAPSHOT_EPOCH, _UPDATE_EPOCH = slice(10, 14), slice(6, 10)
"""Where the values have their leader epoch."""

MAX_BATCHES = 40_000
"""Per share partition. A snapshot of this many fits the default `max.message.bytes`."""

_NO_STATE = Snapshot(-1, 0, 0, UNINITIALIZED, UNINITIALIZED, 0, 0, [])

_FIRST = attrgetter("first_offset")
_LAST = attrgetter("last_offset")
_RANK = attrgetter("delivery_count", "state")


class Entry(NamedTuple):
    """A share partition, and where its records are in the log."""

    state: Snapshot
    highest_leader_epoch: int
    """Unlike the state's leader epoch, this survives a new initialization."""
    snapshot_offset: int
    last_offset: int
    updates: int
    """Update records since the snapshot."""


class Shard:
    """The share partitions of one partition of `__share_group_state`.

    Not thread-safe: callers hold `lock`. Operations raise ApiError, and change nothing then.
    """

    def __init__(self, log: StateLog, config: ShareCoordinatorConfig, clock: Clock) -> None:
        self.lock = TracedLock()
        self.log = log
        self.is_open = True
        """False once this broker has stopped coordinating from this copy of the state."""
        self.end_offset = 0
        self.entries: dict[ShareKey, Entry] = {}
        self._config = config
        self._clock = clock

    def load(self) -> None:
        """Replay the log. Raises what reading or decoding it raises."""
        self.end_offset = self.log.end_offset() or 0
        # By key: the records from its last snapshot on, and the highest leader epoch since its last tombstone.
        live: dict[bytes, list[tuple[int, bytes, bytes]]] = {}
        epochs: dict[bytes, int] = {}
        for found in scans_of(self.log.read(self._config.load_buffer_bytes)):
            for offset, key, value in found.data_records():
                is_snapshot = key is not None and key.startswith(_SNAPSHOT_TYPE)
                if key is None or not (is_snapshot or (key.startswith(_UPDATE_TYPE) and value is not None)):
                    logger.warning("skipping the share state record at offset %d: unknown type", offset)
                    continue
                name = key[2:]
                if is_snapshot:
                    live.pop(name, None)
                if value is None:
                    epochs.pop(name, None)
                else:
                    live.setdefault(name, []).append((offset, key, value))
                    epoch = int.from_bytes(value[_SNAPSHOT_EPOCH if is_snapshot else _UPDATE_EPOCH], signed=True)
                    epochs[name] = max(epoch, epochs.get(name, epoch))
        for name, kept in paced(live.items()):
            for offset, key, value in kept:
                decoded = records.decode(key, value)
                assert decoded is not None
                self._replay(*decoded, offset)
                entry = self.entries[decoded[0]]
                if entry.highest_leader_epoch < epochs[name]:
                    self.entries[decoded[0]] = entry._replace(highest_leader_epoch=epochs[name])

    # --- operations: each returns its result, and the offset that must be replicated first ---

    def initialize(self, key: ShareKey, state_epoch: int, start_offset: int) -> tuple[None, int]:
        entry = self.entries.get(key)
        old = _NO_STATE if entry is None else entry.state
        if state_epoch < old.state_epoch:
            raise ApiError(ErrorCode.FENCED_STATE_EPOCH)
        is_same_epoch = entry is not None and state_epoch == old.state_epoch
        if is_same_epoch and start_offset == UNINITIALIZED:
            state = old  # a repeated request must not discard what has been acknowledged since the first
        else:
            state = _NO_STATE._replace(
                snapshot_epoch=old.snapshot_epoch,
                state_epoch=state_epoch,
                leader_epoch=old.leader_epoch if is_same_epoch else 0,
                start_offset=start_offset,
                complete_count=UNINITIALIZED if start_offset == UNINITIALIZED else 0,
            )
        return None, self._store_snapshot(key, state)

    def read(self, key: ShareKey, leader_epoch: int) -> tuple[StoredState, int]:
        """Store the leader epoch of a key, and return its state with the offset of the new record.

        It appends also for a known epoch: a deposed coordinator cannot replicate, so no stale state is read.
        """
        entry = self._entry_for_leader(key, leader_epoch, "Read")
        state = entry.state
        update = Update(state.snapshot_epoch, leader_epoch, state.start_offset, state.complete_count, ())
        return StoredState(state.state_epoch, state.start_offset, state.batches), self._store_update(key, entry, update)

    def write(self, key: ShareKey, change: StateChange) -> tuple[None, int]:
        entry = self._entry_for_leader(key, change.leader_epoch, "Write")
        state = entry.state
        if change.state_epoch < state.state_epoch:
            raise ApiError(ErrorCode.FENCED_STATE_EPOCH)
        if len(change.batches) > MAX_BATCHES:
            raise _too_many_batches()
        start_offset, complete_count = max(
            (state.start_offset, state.complete_count), (change.start_offset, change.complete_count)
        )
        batches = merge((), change.batches, start_offset) if change.batches else ()
        update = Update(state.snapshot_epoch, state.leader_epoch, start_offset, complete_count, batches)
        return None, self._store_update(key, entry, update)

    def summarize(self, key: ShareKey) -> tuple[StateSummary, int]:
        entry = self.entries.get(key)
        state, offset = (_NO_STATE, self.end_offset - 1) if entry is None else (entry.state, entry.last_offset)
        return StateSummary(state.state_epoch, state.leader_epoch, state.start_offset, state.complete_count), offset

    def delete(self, key: ShareKey) -> tuple[None, int]:
        """Append a tombstone for the key, and forget its state.

        It appends also for an unknown key, which a deposed coordinator's successor may know.
        """
        offset = self._append(key, None)
        self._replay(key, None, offset)
        return None, offset

    # --- maintenance ---

    def first_needed_offset(self) -> int:
        """The offset of the oldest snapshot in use. Earlier records are obsolete once the whole log is replicated."""
        return min((entry.snapshot_offset for entry in self.entries.values()), default=self.end_offset)

    def cold_keys(self) -> list[ShareKey]:
        """The keys whose old snapshots keep obsolete records from being pruned."""
        if self.end_offset - self.first_needed_offset() == len(self.entries):
            return []
        horizon = self._clock.wall_ms() - self._config.cold_snapshot_interval_ms
        return [key for key, entry in self.entries.items() if entry.state.write_timestamp <= horizon]

    def snapshot(self, key: ShareKey) -> None:
        """Store the key's state again, if it still has one."""
        entry = self.entries.get(key)
        if entry is not None:
            self._store_snapshot(key, entry.state, entry.state.create_timestamp)

    # --- the log ---

    def _entry_for_leader(self, key: ShareKey, leader_epoch: int, operation: str) -> Entry:
        entry = self.entries.get(key)
        if entry is None:
            message = f"{operation} operation on uninitialized share partition not allowed."
            raise ApiError(ErrorCode.INVALID_REQUEST, message)
        if leader_epoch < entry.highest_leader_epoch:
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH)
        return entry

    def _store_update(self, key: ShareKey, entry: Entry, update: Update) -> int:
        state = _updated(entry.state, update)
        if len(state.batches) > MAX_BATCHES:
            raise _too_many_batches()
        if entry.updates >= self._config.updates_per_snapshot:
            return self._store_snapshot(key, state)
        offset = self._append(key, update)
        self._set(key, state, offset, is_snapshot=False)
        return offset

    def _store_snapshot(self, key: ShareKey, state: Snapshot, create_timestamp: int | None = None) -> int:
        now = self._clock.wall_ms()
        state = state._replace(
            snapshot_epoch=state.snapshot_epoch + 1,
            create_timestamp=now if create_timestamp is None else create_timestamp,
            write_timestamp=now,
        )
        offset = self._append(key, state)
        self._set(key, state, offset, is_snapshot=True)
        return offset

    def _append(self, key: ShareKey, value: records.Value) -> int:
        if not self.is_open:
            raise ApiError(ErrorCode.NOT_COORDINATOR)
        record = encode_record(0, 0, *records.encode(key, value))
        offset = self.log.append(plain_batch(record, 1, self._clock.wall_ms(), NO_SEQUENCE))
        self.end_offset = offset + 1
        return offset

    def _replay(self, key: ShareKey, value: records.Value, offset: int) -> None:
        if value is None:
            self.entries.pop(key, None)
        elif isinstance(value, Snapshot):
            self._set(key, value, offset, is_snapshot=True)
        else:
            # After pruning, the log may start with updates that a later snapshot or tombstone supersedes.
            entry = self.entries.get(key)
            self._set(key, _updated(_NO_STATE if entry is None else entry.state, value), offset, is_snapshot=False)

    def _set(self, key: ShareKey, state: Snapshot, offset: int, *, is_snapshot: bool) -> None:
        old = self.entries.get(key)
        epoch = state.leader_epoch if old is None else max(old.highest_leader_epoch, state.leader_epoch)
        if is_snapshot or old is None:
            self.entries[key] = Entry(state, epoch, offset, offset, 0)
        else:
            self.entries[key] = Entry(state, epoch, old.snapshot_offset, offset, old.updates + 1)


def _updated(state: Snapshot, update: Update) -> Snapshot:
    start_offset = state.start_offset if update.start_offset == UNINITIALIZED else update.start_offset
    return Snapshot(
        state.snapshot_epoch,
        state.state_epoch,
        state.leader_epoch if update.leader_epoch == UNINITIALIZED else update.leader_epoch,
        start_offset,
        update.complete_count,
        state.create_timestamp,
        state.write_timestamp,
        merge(state.batches, update.batches, start_offset) if state.batches or update.batches else [],
    )


def _too_many_batches() -> ApiError:
    return ApiError(ErrorCode.INVALID_REQUEST, f"A share partition cannot have more than {MAX_BATCHES} state batches.")


def merge(stored: Sequence[StateBatch], changes: Iterable[StateBatch], start_offset: int) -> list[StateBatch]:
    """Apply changes, in any order, to the result of an earlier merge.

    Where batches overlap, the higher delivery count wins, and then the higher state, as in Kafka. The result therefore
    does not depend on the order of writes, and a repeated or late write cannot undo a later one.

    The result is sorted and disjoint, has nothing below the start offset, and has no equal adjacent batches.
    """
    merged = list(stored[bisect_left(stored, start_offset, key=_LAST) :])
    if merged and merged[0].first_offset < start_offset:
        merged[0] = merged[0]._replace(first_offset=start_offset)
    for change in changes:
        first = max(change.first_offset, start_offset)
        if first > change.last_offset:
            continue
        low = bisect_left(merged, first - 1, key=_LAST)
        high = bisect_right(merged, change.last_offset + 1, key=_FIRST)
        merged[low:high] = _joined(_pieces(merged[low:high], first, change))
    return merged


def _pieces(touched: Iterable[StateBatch], first: int, change: StateBatch) -> Iterator[tuple[int, int, StateBatch]]:
    """Consecutive ranges, some of them empty, each with the batch that wins there. The change applies from `first`."""
    position, last = first, change.last_offset
    for old in touched:
        yield old.first_offset, min(old.last_offset, first - 1), old
        yield position, old.first_offset - 1, change
        yield max(old.first_offset, first), min(old.last_offset, last), max(old, change, key=_RANK)
        yield max(old.first_offset, last + 1), old.last_offset, old
        position = old.last_offset + 1
    yield position, last, change


def _joined(pieces: Iterable[tuple[int, int, StateBatch]]) -> list[StateBatch]:
    joined: list[StateBatch] = []
    for first, last, winner in pieces:
        if first > last:
            continue
        if joined and _RANK(joined[-1]) == _RANK(winner):
            first = joined.pop().first_offset
        joined.append(StateBatch(first, last, winner.state, winner.delivery_count))
    return joined
