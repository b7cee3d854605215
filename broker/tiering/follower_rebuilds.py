"""A follower below the leader's local log start offset takes its leader epochs and producers from the store.

The fetcher's thread asks the leader and changes the log. The store is read in between, on a thread of this module.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from odradek.broker.replication.follower.followed import LeaderQueries
from odradek.broker.replication.follower.rebuilds import Finish
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.results import EpochEndOffset
from odradek.broker.tiering.jobs import JobPool
from odradek.log.errors import LogError, StorageError
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.partition.offset_lookup import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.remote_logs import RemoteLogs
from odradek.log.remote.store.interface import StoreError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ProtocolError
from odradek.timer.clock import Clock
from odradek.timer.news import News

logger = logging.getLogger("broker.tiering.follower_rebuilds")

MAX_THREADS = 4
METERS = _REQUESTS, _ERRORS = "BuildRemoteLogAuxStateRequestsPerSec", "BuildRemoteLogAuxStateErrorsPerSec"
_NO_RESPONSE = (OSError, ApiError, ProtocolError)


class _Request(NamedTuple):
    partition: Partition
    log: PartitionLog
    leader: LeaderQueries
    leader_epoch: int
    local_start: int
    done: Callable[[Finish], None]


class _State(NamedTuple):
    """The leader epochs and producers that a follower restarts from.

    They are those at the end of the remote segment that holds the offset before the leader's local log start offset.
    """

    offset: int
    epochs: list[EpochEntry]
    producers: bytes


@dataclass(frozen=True)
class _Job:
    """The job that reads one partition's state. Those of one partition are equal, so the pool queues it once."""

    read: Callable[[TopicPartition], Iterator[float]]
    tp: TopicPartition

    def __call__(self) -> Iterator[float]:
        return self.read(self.tp)


class FollowerRebuilds:
    """The `Rebuilds` that take a follower's state from the store. `count` takes a topic and the name of a meter."""

    def __init__(self, logs: RemoteLogs, pool: JobPool, count: Callable[[str, str], None], clock: Clock) -> None:
        self._logs = logs
        self._pool = pool
        self._count = count
        self._failures = News(clock)
        self._requests: dict[TopicPartition, _Request] = {}  # lock-free: single stores and pops

    def begin(self, partition: Partition, leader: LeaderQueries, epoch: int, done: Callable[[Finish], None]) -> bool:
        tp, log = partition.topic_partition, partition.log
        if log is None or not log.config.remote_storage_enable:
            return False  # the topic's configs reach the brokers one after another
        self._count(tp.topic, _REQUESTS)
        try:
            local_start = leader.offset(tp, EARLIEST_LOCAL_TIMESTAMP, epoch)
        except _NO_RESPONSE as error:
            self._failed(tp, error)
            return False
        if local_start <= log.log_end_offset:
            return False
        self._requests[tp] = _Request(partition, log, leader, epoch, local_start, done)
        self._pool.schedule(_Job(self._read, tp))
        return True

    def _read(self, tp: TopicPartition) -> Iterator[float]:
        request = self._requests.pop(tp, None)
        if request is not None:
            state = None
            try:
                state = self._state_at(request)
            except StoreError as error:
                self._failed(tp, error)
            finally:
                request.done(partial(self._finish, request, state))
        yield from ()

    def _state_at(self, request: _Request) -> _State:
        remote = self._logs.of(request.log)
        manifest = remote.refresh()
        segment = None if manifest is None else manifest.segment_at(request.local_start - 1)
        if manifest is None or segment is None:
            raise StoreError(f"no remote segment holds offset {request.local_start - 1}")
        epochs = [each for each in manifest.epochs if each.start_offset < segment.end_offset]
        return _State(segment.end_offset, epochs, self._logs.reader.snapshot(remote.place, segment))

    def _finish(self, request: _Request, state: _State | None) -> None:
        partition, tp = request.partition, request.partition.topic_partition
        if state is None or partition.log is not request.log:
            return
        try:
            if not _is_leaders_history(request, state):
                self._failed(tp, f"the leader has other records than the manifest below offset {state.offset}")
                return
            log_start = request.leader.offset(tp, EARLIEST_TIMESTAMP, request.leader_epoch)
            if log_start < state.offset:  # or it has expired meanwhile, and the next fetch is out of range
                partition.start_after_remote(state.offset, log_start, state.epochs, state.producers)
            self._failures.is_over(tp)
        except (*_NO_RESPONSE, LogError) as error:
            self._failed(tp, error)
            if isinstance(error, StorageError):
                raise

    def _failed(self, tp: TopicPartition, reason: object) -> None:
        self._count(tp.topic, _ERRORS)
        if self._failures.is_new(tp, type(reason)):
            logger.warning("%s: cannot continue after the remote segments yet; retrying: %s", tp, reason)


def _is_leaders_history(request: _Request, state: _State) -> bool:
    """Whether the leader has the segment's last offset in the same epoch. A deposed leader may have uploaded it."""
    tp, epoch = request.partition.topic_partition, state.epochs[-1].epoch if state.epochs else 0
    answer = request.leader.epoch_end_offsets({tp: (request.leader_epoch, epoch)}).get(tp)
    if not isinstance(answer, EpochEndOffset):
        raise ProtocolError("the leader did not tell where the epoch ends") if answer is None else ApiError(answer)
    return answer.epoch == epoch and answer.end_offset >= state.offset
