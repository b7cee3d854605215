"""Commits on their way into the log, and those that wait for their transaction to end."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from operator import itemgetter

from odradek.broker.coordinators.append_errors import Caller, told
from odradek.broker.coordinators.coordinator_log import VerifiedAppend
from odradek.broker.coordinators.groups.config import GroupConfig
from odradek.broker.coordinators.groups.group import GroupBase
from odradek.broker.coordinators.groups.group_offsets import (
    CommittedOffset,
    Committer,
    OffsetAndMetadata,
    TransactionalProducer,
)
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager, GroupMeters
from odradek.broker.coordinators.groups.records.commit_series import SeriesOffsets
from odradek.broker.coordinators.groups.records.writer import GroupWriter, OffsetsWrite
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

logger = logging.getLogger("broker.coordinators.groups.offsets.commits")

Offsets = Mapping[TopicPartition, OffsetAndMetadata]
Results = dict[TopicPartition, ErrorCode]
Commit = tuple[Committer, Offsets, Callable[[Results], None]]
"""One OffsetCommit request: who commits what, and the callback for the results."""
IsLater = Callable[[int], bool]
"""Whether a pending commit follows a marker in the log. It takes the batch's offset, or -1 while that is unknown."""

_METADATA = itemgetter(OffsetAndMetadata._fields.index("metadata"))


class OffsetCommits:
    """Writes offset commits, and keeps those of a transaction pending until its marker.

    Thread-safe. `_lock` guards the list of open transactions and may be taken under a group's lock.
    """

    def __init__(
        self, owned: GroupMetadataManager, writer: GroupWriter, config: GroupConfig, meters: GroupMeters
    ) -> None:
        self._owned = owned
        self._writer = writer
        self._config = config
        self._meters = meters
        self.write = writer.write_offsets_together
        """Append what `stage` has returned for groups that one partition keeps; called under all their locks."""
        self._lock = threading.Lock()
        # Ids of groups with offsets of an open transaction, by producer.
        self._open: dict[int, set[str]] = {}

    # --- groups come and go ---

    def on_loaded(self, groups: Iterable[GroupBase]) -> None:
        """Register the open transactions that have pending offsets in the loaded groups."""
        with self._lock:
            for group in groups:
                for producer_id in group.offsets.pending_txn:
                    self._open.setdefault(producer_id, set()).add(group.group_id)

    def on_unloaded(self, groups: Iterable[GroupBase]) -> None:
        """Forget the open transactions of the unloaded groups."""
        gone = {group.group_id for group in groups}
        with self._lock:
            self._open = {producer: left for producer, ids in self._open.items() if (left := ids - gone)}

    # --- committing ---

    def commit(
        self,
        group: GroupBase,
        offsets: Offsets,
        on_done: Callable[[Results], None],
        producer: TransactionalProducer,
        append: VerifiedAppend | None,
    ) -> None:
        """Append a transaction's offsets as one batch; called under the group's lock. `append` comes from `verify`.

        They are visible once the transaction's marker is written.
        """
        if (write := self.stage(group, offsets, on_done, producer)) is not None:
            group_id, accepted, on_written = write
            self._writer.write_offsets(group_id, accepted, producer, on_written, append)

    def verify(
        self,
        group_id: str,
        producer: TransactionalProducer,
        proceed: Callable[[ErrorCode, VerifiedAppend | None], None],
    ) -> None:
        """Check that the producer's transaction includes the group. `proceed` may run on another thread.

        This precedes `commit`, whose batch then reaches the log before the group's lock is released. Otherwise a
        tombstone could overtake it.
        """
        self._writer.verify(
            group_id, producer, lambda error, append: proceed(told(Caller.OFFSET_COMMIT, error), append)
        )

    def stage(
        self,
        group: GroupBase,
        offsets: Offsets,
        on_done: Callable[[Results], None],
        producer: TransactionalProducer | None = None,
    ) -> OffsetsWrite | None:
        """Mark the offsets as pending, and return what must be written before the group's lock is released.

        Partitions whose metadata is too long are refused. If that leaves none, this calls `on_done` and returns None.
        """
        limit = self._config.offset_metadata_max_chars
        results: Results = {}
        metadata = offsets.series.metadata if type(offsets) is SeriesOffsets else map(_METADATA, offsets.values())
        if limit < 0 or any(metadata):
            for partition, value in offsets.items():
                if self._is_too_long(value.metadata):
                    results[partition] = ErrorCode.OFFSET_METADATA_TOO_LARGE
        accepted = {tp: value for tp, value in offsets.items() if tp not in results} if results else offsets
        if not accepted:
            on_done(results)
            return None
        if producer is None:
            group.offsets.prepare(accepted)
        else:
            with self._lock:
                self._open.setdefault(producer.producer_id, set()).add(group.group_id)
            group.offsets.prepare_txn(producer.producer_id, accepted)
        return group.group_id, accepted, partial(self._on_written, group, accepted, producer, results, on_done)

    def storable(self, offsets: Offsets) -> list[TopicPartition]:
        """The partitions that `stage` does not refuse for the length of their metadata."""
        return [partition for partition, value in offsets.items() if not self._is_too_long(value.metadata)]

    def _is_too_long(self, metadata: str) -> bool:
        limit = self._config.offset_metadata_max_chars
        return len(metadata) > limit // 2 and _utf16_units(metadata) > limit

    def _on_written(
        self,
        group: GroupBase,
        accepted: Offsets,
        producer: TransactionalProducer | None,
        refused: Results,
        on_done: Callable[[Results], None],
        error: ErrorCode,
        batch_offset: int,
    ) -> None:
        with group.lock:
            if not group.is_dead or group.is_replaced:
                if producer is None and not error:
                    group.offsets.all_appended(accepted, batch_offset)
                else:
                    self._acknowledge(group, accepted, error, batch_offset, producer)
        if error:
            logger.debug("offsets of group %s were not stored: %s", group.group_id, error.name)
            results = dict.fromkeys(accepted, told(Caller.OFFSET_COMMIT, error))
        else:
            results = accepted.series.successes if type(accepted) is SeriesOffsets else dict.fromkeys(accepted, error)
            self._meters.offset_commits.mark(len(results))
        on_done({**refused, **results} if refused else results)

    def _acknowledge(
        self,
        group: GroupBase,
        offsets: Offsets,
        error: ErrorCode,
        batch_offset: int,
        producer: TransactionalProducer | None,
    ) -> None:
        """Update the group's pending offsets after an append that failed or is part of a transaction."""
        state = group.offsets
        for partition, value in offsets.items():
            if producer is None:
                state.failed(partition, value, batch_offset)
            elif batch_offset >= 0:
                state.appended_txn(producer.producer_id, partition, CommittedOffset(batch_offset, value))
            else:
                state.failed_txn(producer.producer_id, partition, value)
        if producer is not None and producer.producer_id not in state.pending_txn:
            self._close(producer.producer_id, group.group_id)

    # --- the end of a transaction ---

    def on_marker(self, producer_id: int, partitions: set[int], commit: bool, is_later: IsLater) -> None:
        """Commit or drop the producer's pending offsets in the partitions to which its markers were written.

        `is_later` says whether the batch at an offset came after the marker.
        """
        with self._lock:
            open_groups = list(self._open.get(producer_id, ()))
        for group_id in open_groups:
            if self._owned.partition_of(group_id) not in partitions:
                continue
            group = self._owned.find(group_id)
            if isinstance(group, GroupBase):
                with group.lock:
                    pending = group.offsets.pending_txn.get(producer_id)
                    if pending and all(is_later(each.batch_offset) for each in pending.values()):
                        continue  # a repeated marker has ended the transaction, and these are of the next
                    if not group.is_dead or group.is_replaced:
                        group.offsets.complete_txn(producer_id, commit)
            self._close(producer_id, group_id)

    def _close(self, producer_id: int, group_id: str) -> None:
        with self._lock:
            group_ids = self._open.get(producer_id)
            if group_ids is not None:
                group_ids.discard(group_id)
                if not group_ids:
                    del self._open[producer_id]


def _utf16_units(text: str) -> int:
    return len(text.encode("utf-16-le", "surrogatepass")) // 2
