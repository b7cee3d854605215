"""Deleting share groups, and describing, altering and deleting their offsets."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from typing import NamedTuple, TypeVar

from odradek.broker.coordinators.groups.assignment.metadata import TopicsView
from odradek.broker.coordinators.groups.share.changes import SetEpoch, SetTargetEpoch, ShareUpdate
from odradek.broker.coordinators.groups.share.directory import ShareDirectory
from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.coordinators.groups.share.ledger import TopicEntry, Topics, only
from odradek.broker.coordinators.groups.share.services import ShareServices
from odradek.broker.coordinators.groups.share.state_jobs import Finish, Outcome, StateJobs, first_error, keys_of
from odradek.broker.coordinators.groups.share.upkeep import Upkeep
from odradek.broker.coordinators.share.persister import UNINITIALIZED, Done, ShareKey, StateSummary
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.uuids import ZERO_UUID

logger = logging.getLogger("broker.coordinators.groups.share.admin")

K = TypeVar("K")


class ShareOffset(NamedTuple):
    """The progress of a share partition; the defaults are those of one without state."""

    start_offset: int = UNINITIALIZED
    leader_epoch: int = 0
    lag: int = UNINITIALIZED
    error: ApiError | None = None


ShareOffsets = dict[TopicPartition, ShareOffset]


class ShareGroupAdmin:
    """The administrative operations on share groups.

    Thread-safe. No method blocks; callbacks run once, on any thread, and must not block.
    """

    def __init__(
        self, directory: ShareDirectory, jobs: StateJobs, upkeep: Upkeep, topics: TopicsView, services: ShareServices
    ) -> None:
        self._directory = directory
        self._jobs = jobs
        self._upkeep = upkeep
        self._topics = topics
        self._services = services

    # --- describing ---

    def partitions(self, group_id: str) -> dict[str, list[TopicPartition]]:
        """The initialized partitions by topic. Raises ApiError unless this broker coordinates the group."""
        by_topic: dict[str, list[TopicPartition]] = {}
        for partition in sorted(self._initialized(group_id)):
            by_topic.setdefault(partition.topic, []).append(partition)
        return by_topic

    def _initialized(self, group_id: str) -> dict[TopicPartition, ShareKey]:
        group, existing = self._directory.find(group_id), self._topics().topic_names
        return {
            TopicPartition(existing[key.topic_id], key.partition): key
            for key in keys_of(group_id, {} if group is None else group.ledger.initialized)
            if key.topic_id in existing
        }

    def describe_offsets(
        self,
        group_id: str,
        wanted: Collection[TopicPartition],
        on_done: Callable[[ShareOffsets], None],
        *,
        with_lag: bool = True,
    ) -> None:
        """Pass the start offsets and lags of the `wanted` partitions to `on_done`.

        A group that does not exist has no offsets. Raises ApiError unless this broker coordinates the group.
        """
        keys = self._initialized(group_id)

        def summarize(partition: TopicPartition, done: Callable[[StateSummary | ApiError], None]) -> None:
            self._services.persister.summarize(keys[partition], done)

        def summarized(summaries: Mapping[TopicPartition, StateSummary | ApiError]) -> None:
            def answer(ends: Mapping[TopicPartition, int] | None) -> None:
                on_done({each: _offset(each, summaries.get(each), ends) for each in wanted})

            started = [each for each, summary in summaries.items() if _has_lag(summary)]
            if with_lag and started:
                self._services.find_end_offsets(started, answer)
            else:
                answer(None)

        gather((each for each in wanted if each in keys), summarize, summarized)

    # --- changing ---

    def alter_offsets(
        self,
        group_id: str,
        offsets: Mapping[TopicPartition, int],
        on_done: Callable[[Mapping[TopicPartition, ApiError] | ApiError], None],
    ) -> None:
        """Restart partitions of an empty group at these offsets; the group is created if need be.

        `on_done` gets the partitions that failed, or the error of the whole request. Raises ApiError too.
        """
        cluster = self._topics()
        refused: dict[TopicPartition, ApiError] = {}
        accepted: dict[ShareKey, TopicPartition] = {}
        for each, offset in offsets.items():
            if each.topic not in cluster.topic_ids or not 0 <= each.partition < len(cluster.topics.get(each.topic, ())):
                refused[each] = ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
            elif offset < UNINITIALIZED:
                refused[each] = ApiError(ErrorCode.INVALID_REQUEST, f"start offset {offset} is invalid")
            else:
                accepted[ShareKey(group_id, cluster.topic_ids[each.topic], each.partition)] = each
        if not accepted and self._directory.is_unused(group_id):
            on_done(refused)
            return
        group = self._directory.require(group_id, create=True)

        def alter(finish: Finish) -> None:
            # The new epoch fences leaders that still hold the old state.
            update = ShareUpdate(group)
            update.make(SetEpoch(group.epoch + 1, group.metadata_hash))
            update.make(SetTargetEpoch(group.epoch, 0))
            self._jobs.initialize(update, _topics_of(accepted), lambda key: offsets[accepted[key]], finish)

        ids = {each: key.topic_id for key, each in accepted.items()}
        self._submit(group, alter, lambda outcome: on_done(_failures(outcome, ids, refused)))

    def delete_offsets(
        self, group_id: str, names: Iterable[str], on_done: Callable[[Mapping[str, ApiError] | ApiError], None]
    ) -> None:
        """Delete the state of an empty group for these topics.

        `on_done` gets the topics that failed, or the error of the whole request. Raises ApiError too.
        """
        group = self._directory.require(group_id)
        known = self._topics().topic_ids
        ids = {name: known.get(name, ZERO_UUID) for name in names}
        refused: dict[str, ApiError] = {}

        def delete(finish: Finish) -> None:
            topics = only(group.ledger.topics, ids.values())
            for name, topic_id in ids.items():
                if topic_id not in topics:
                    message = "There is no offset information to delete." if name in known else None
                    refused[name] = ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, message)
            self._jobs.delete(group, topics, finish)

        self._submit(group, delete, lambda outcome: on_done(_failures(outcome, ids, refused)))

    def delete_group(self, group_id: str, on_done: Done) -> None:
        """Delete an empty group, after all its state. It stays if a member joins meanwhile."""
        try:
            group = self._directory.require(group_id)
        except ApiError as error:
            on_done(error)
            return

        def state_deleted(outcome: Outcome) -> None:
            error = first_error(outcome)
            if error is not None:
                on_done(error)
            elif not group.is_empty:
                on_done(ApiError(ErrorCode.NOT_COORDINATOR if group.is_dead else ErrorCode.NON_EMPTY_GROUP))
            else:
                logger.info("deleting share group %s", group_id)
                self._directory.delete(group, lambda code: on_done(ApiError(code) if code else None))

        self._submit(group, lambda finish: self._jobs.delete(group, group.ledger.topics, finish), state_deleted)

    def _submit(self, group: ShareGroup, job: Callable[[Finish], None], on_done: Finish) -> None:
        """Run a job that needs the group to be empty; upkeep finishes what it leaves undone."""

        def finished(outcome: Outcome) -> None:
            on_done(outcome)
            self._upkeep.request(group)

        with group.lock:
            _if_empty(group, lambda _: self._jobs.submit(group, partial(_if_empty, group, job), finished), on_done)


def _if_empty(group: ShareGroup, job: Callable[[Finish], None], finish: Finish) -> None:
    if group.members:
        finish(ApiError(ErrorCode.NON_EMPTY_GROUP))
    else:
        job(finish)


def _failures(
    outcome: Outcome, topic_ids: Mapping[K, bytes], refused: dict[K, ApiError]
) -> dict[K, ApiError] | ApiError:
    """The errors of a job by partition or topic, together with `refused`; or the error of the whole job.

    The partitions of a topic are entered into the ledger together, so they fail together.
    """
    if isinstance(outcome, ApiError):
        return outcome
    errors = {key.topic_id: error for key, error in outcome.items()}
    return refused | {each: errors[topic_id] for each, topic_id in topic_ids.items() if topic_id in errors}


def _topics_of(partitions: Mapping[ShareKey, TopicPartition]) -> Topics:
    numbers: dict[tuple[bytes, str], set[int]] = {}
    for key, partition in partitions.items():
        numbers.setdefault((key.topic_id, partition.topic), set()).add(key.partition)
    return {topic_id: TopicEntry(name, frozenset(of_topic)) for (topic_id, name), of_topic in numbers.items()}


def _has_lag(summary: StateSummary | ApiError) -> bool:
    return isinstance(summary, StateSummary) and summary.has_lag


def _offset(
    partition: TopicPartition, summary: StateSummary | ApiError | None, ends: Mapping[TopicPartition, int] | None
) -> ShareOffset:
    if not isinstance(summary, StateSummary):
        return ShareOffset(error=summary)
    offset = ShareOffset(summary.start_offset, summary.leader_epoch)
    if ends is None or not _has_lag(summary):
        return offset
    if partition not in ends:
        message = "the leader did not report an end offset: it is offline, or the brokers may not describe the topic"
        return offset._replace(error=ApiError(ErrorCode.LEADER_NOT_AVAILABLE, message))
    return offset._replace(lag=summary.lag(ends[partition]))
