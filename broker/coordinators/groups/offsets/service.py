"""Committing, fetching and deleting the offsets of a group."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from odradek.broker.config.kafka4 import never
from odradek.broker.coordinators.coordinator_log import VerifiedAppend
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.group import GroupBase
from odradek.broker.coordinators.groups.group_offsets import Committer, OffsetAndMetadata, TransactionalProducer
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager
from odradek.broker.coordinators.groups.offsets.commits import Commit, OffsetCommits, Offsets, Results
from odradek.broker.coordinators.groups.offsets.removal import OffsetRemoval
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode

logger = logging.getLogger("broker.coordinators.groups.offsets.service")

_NO_OFFSET = OffsetAndMetadata(-1)
_WRONG_EPOCH = (ErrorCode.STALE_MEMBER_EPOCH, ErrorCode.ILLEGAL_GENERATION)


class FetchedOffset(NamedTuple):
    """An offset as OffsetFetch answers it; -1 without one."""

    value: OffsetAndMetadata
    error: ErrorCode = ErrorCode.NONE


_UNSTABLE = FetchedOffset(_NO_OFFSET, ErrorCode.UNSTABLE_OFFSET_COMMIT)


class OffsetService:
    """The offsets' side of the coordinator. Thread-safe.

    `note_commit` is told of every member that commits, under the group's lock.
    """

    def __init__(
        self,
        owned: GroupMetadataManager,
        commits: OffsetCommits,
        removal: OffsetRemoval,
        note_commit: Callable[[GroupBase, str], None],
        serves_consumer_protocol: bool | Callable[[], bool],
        has_kafka4: Callable[[], bool] = never,
    ) -> None:
        self._has_kafka4 = has_kafka4
        self._owned = owned
        self._commits = commits
        self._removal = removal
        self._note_commit = note_commit
        serves = serves_consumer_protocol
        self._serves_consumer_protocol = serves if callable(serves) else lambda: serves

    # --- committing ---

    def commit(self, committer: Committer, offsets: Offsets, callback: Callable[[Results], None]) -> None:
        """OffsetCommit; the callback runs when the offsets are stored with the required acknowledgements."""
        self.commit_group([(committer, offsets, callback)])

    def commit_group(self, commits: Sequence[Commit], partition: int | None = None) -> None:
        """Commits of groups that one partition of the offsets topic keeps, with one append.

        All their locks are held until then, so that each group's records reach the log in the order of its changes.
        They are taken in the order of the group ids; nothing else holds two. An exception in the checks of a commit
        fails that commit only.
        """
        if not commits:
            return
        if partition is None:
            partition = self._owned.partition_of(commits[0][0].group_id)
        groups: dict[str, GroupBase] = {}
        admitted, refused, staged = [], [], []
        for commit in commits:
            committer, offsets, _ = commit
            if (group_id := committer.group_id) not in groups:
                group = self._owned.served(partition, group_id)
                if not isinstance(group, GroupBase):
                    group, error = self._group_for_commit(committer, offsets)
                    if group is None:
                        refused.append((commit, error))
                        continue
                groups[group_id] = group
            admitted.append(commit)
        for group_id in sorted(groups):
            if not (lock := groups[group_id].lock).acquire(False):
                lock.take()
        try:
            for commit in admitted:
                committer, offsets, callback = commit
                group = groups[committer.group_id]
                try:
                    error = group.commit_error(committer)
                    if error and not (
                        error in _WRONG_EPOCH and group.allows_late_commit(committer, self._commits.storable(offsets))
                    ):
                        refused.append((commit, error))
                        continue
                    if committer.member_id:
                        self._note_commit(group, committer.member_id)
                    if (write := self._commits.stage(group, offsets, callback)) is not None:
                        staged.append(write)
                except Exception:
                    logger.exception("a commit of group %s failed", committer.group_id)
                    refused.append((commit, ErrorCode.UNKNOWN_SERVER_ERROR))
            if staged:
                self._commits.write(staged, partition)
        finally:
            for group in groups.values():
                group.lock.release()
        for (_, offsets, callback), error in refused:
            callback(dict.fromkeys(offsets, error))

    def _group_for_commit(self, committer: Committer, offsets: Offsets) -> tuple[GroupBase | None, ErrorCode]:
        error = self._owned.status_error(committer.group_id, allow_empty_id=True)
        if error is not ErrorCode.NONE:
            return None, error
        if committer.generation_id >= 0 and self._owned.find(committer.group_id) is None:
            speaks_newer = committer.knows_epochs and self._serves_consumer_protocol()
            return None, ErrorCode.GROUP_ID_NOT_FOUND if speaks_newer else ErrorCode.ILLEGAL_GENERATION
        return self._find_or_create(committer.group_id, offsets)

    def _find_or_create(self, group_id: str, offsets: Offsets) -> tuple[GroupBase | None, ErrorCode]:
        """The group for a commit, or None and the error. With `kafka4`, only a stored offset creates a group."""
        group = self._owned.find(group_id)
        if group is None:
            if self._has_kafka4() and not self._commits.storable(offsets):
                return None, ErrorCode.OFFSET_METADATA_TOO_LARGE
            group = self._owned.ensure(group_id, ClassicGroup)
        if group is None or isinstance(group, GroupBase):
            return group, ErrorCode.NOT_COORDINATOR
        return None, ErrorCode.GROUP_ID_NOT_FOUND

    def commit_in_transaction(
        self,
        committer: Committer,
        producer: TransactionalProducer,
        offsets: Offsets,
        callback: Callable[[Results], None],
    ) -> None:
        """TxnOffsetCommit; the offsets take effect with the transaction's commit marker."""
        error = self._owned.status_error(committer.group_id)
        if error is ErrorCode.NONE:
            proceed = partial(self._commit_verified, committer, producer, offsets, callback)
            self._commits.verify(committer.group_id, producer, proceed)
        else:
            callback(dict.fromkeys(offsets, error))

    def _commit_verified(
        self,
        committer: Committer,
        producer: TransactionalProducer,
        offsets: Offsets,
        callback: Callable[[Results], None],
        error: ErrorCode,
        append: VerifiedAppend | None,
    ) -> None:
        error = error or self._owned.status_error(committer.group_id)
        is_member = committer.generation_id >= 0 and (committer.knows_epochs or self._has_kafka4())
        if error is ErrorCode.NONE and is_member and self._owned.find(committer.group_id) is None:
            error = ErrorCode.GROUP_ID_NOT_FOUND
        group, error = (None, error) if error else self._find_or_create(committer.group_id, offsets)
        if group is None:
            callback(dict.fromkeys(offsets, error))
            return
        with group.lock:
            error = group.transactional_commit_error(committer)
            if error is ErrorCode.NONE or (
                error in _WRONG_EPOCH and group.allows_late_commit(committer, self._commits.storable(offsets))
            ):
                self._commits.commit(group, offsets, callback, producer, append)
                self._removal.remove_if_deleted(committer.group_id, offsets)
                return
        callback(dict.fromkeys(offsets, error))

    # --- fetching ---

    def fetch(
        self,
        group_id: str,
        partitions: Iterable[TopicPartition] | None,
        require_stable: bool = False,
        member_id: str | None = None,
        member_epoch: int = -1,
    ) -> tuple[ErrorCode, dict[TopicPartition, FetchedOffset]]:
        """OffsetFetch of the given partitions, or of all that have an offset (None).

        A group of the consumer protocol checks member and epoch, if there are any. With `require_stable` a partition
        with an undecided commit has UNSTABLE_OFFSET_COMMIT.
        """
        error = self._owned.status_error(group_id, allow_empty_id=True)
        if error is not ErrorCode.NONE:
            return error, {}
        group = self._owned.find(group_id)
        if group is None:
            return self._fetch_without_group(group_id, partitions)
        with group.lock:
            if group.is_replaced:
                # It changed its protocol since; the successor has the same lock.
                group = self._owned.find(group_id)
            if not isinstance(group, GroupBase) or group.is_dead:
                return self._fetch_without_group(group_id, partitions)
            error = group.fetch_error(member_id, member_epoch)
            if error is not ErrorCode.NONE:
                return error, {}
            self._removal.confirm(group)
            offsets, is_stale = group.offsets, self._removal.stale_test()
            found = {}
            for partition in offsets.committed if partitions is None else partitions:
                value = offsets.get(partition)
                if value is not None and is_stale(partition, value):
                    if partitions is None:
                        continue
                    value = None
                is_unstable = require_stable and offsets.is_unstable(partition)
                found[partition] = _UNSTABLE if is_unstable else FetchedOffset(value or _NO_OFFSET)
            return error, found

    def _fetch_without_group(
        self, group_id: str, partitions: Iterable[TopicPartition] | None
    ) -> tuple[ErrorCode, dict[TopicPartition, FetchedOffset]]:
        """The OffsetFetch result for a group that is not here: no offsets, or an error if its coordinator has changed.

        Kafka answers "no offset" in that case too, upon which a consumer starts over.
        """
        error = self._owned.ownership_error(group_id)
        if error is not ErrorCode.NONE:
            return error, {}
        return error, dict.fromkeys(partitions or (), FetchedOffset(_NO_OFFSET))

    # --- deleting ---

    def delete(self, group_id: str, partitions: list[TopicPartition]) -> tuple[ErrorCode, Results]:
        """OffsetDelete: an empty group loses them all, a running consumer group those of topics it does not read."""
        error = self._owned.status_error(group_id)
        if error is not ErrorCode.NONE:
            return error, {}
        group = self._owned.find(group_id)
        if not isinstance(group, GroupBase):
            return self._missing(group_id), {}
        with group.lock:
            if group.is_dead:
                return self._missing(group_id), {}
            if not group.is_empty and not group.has_subscriptions:
                return ErrorCode.NON_EMPTY_GROUP, {}
            read = set() if group.is_empty else {tp for tp in partitions if group.is_subscribed_to(tp.topic)}
            self._removal.delete_offsets(group, [tp for tp in partitions if tp not in read])
        return ErrorCode.NONE, {
            tp: ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if tp in read else ErrorCode.NONE for tp in partitions
        }

    def _missing(self, group_id: str) -> ErrorCode:
        error = self._owned.ownership_error(group_id)
        return ErrorCode.GROUP_ID_NOT_FOUND if error is ErrorCode.NONE else ErrorCode.NOT_COORDINATOR
