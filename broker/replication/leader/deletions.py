"""DeleteRecords on the leader: the log starts are raised, and then stored together."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.results import DeleteRecordsResult
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.directory.log_dir import SYNCERS
from odradek.log.errors import StorageError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of
from odradek.timer.executor import ThreadExecutor

logger = logging.getLogger("broker.replication.leader.deletions")

_STORED_ALONE: Final = 16
"""The starts of a request with more partitions are stored by several threads."""


def delete_and_store(
    partitions: Partitions, offsets: Mapping[TopicPartition, int]
) -> dict[TopicPartition, DeleteRecordsResult]:
    """Raise the partitions' log start offsets, and store them.

    A partition without an error has stored its new start here. Its followers may not have it yet.
    """
    results: dict[TopicPartition, DeleteRecordsResult] = {}
    raised: list[Partition] = []
    for tp, requested in offsets.items():
        try:
            if tp.topic in INTERNAL_TOPICS:
                raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"Cannot delete records of internal topic {tp.topic}")
            partition = partitions.admitted(tp)
            results[tp] = DeleteRecordsResult(ErrorCode.NONE, *partition_reads.delete_records(partition, requested))
            raised.append(partition)
        except Exception as error:
            results[tp] = _failure(tp, requested, error)
    helpers = ThreadExecutor("log-starts", SYNCERS)
    for partition in raised[_STORED_ALONE:]:
        helpers.submit(partial(_try_to_store, partition))
    for partition in raised:  # this thread waits for each, so that a hung disk is seen to keep a client waiting
        try:
            _store_start(partition)
        except Exception as error:
            tp = partition.topic_partition
            results[tp] = _failure(tp, offsets[tp], error)
    helpers.shutdown(0)
    return results


def _try_to_store(partition: Partition) -> None:
    with suppress(ApiError, StorageError):  # the request's own thread tries again, and reports it
        _store_start(partition)


def _store_start(partition: Partition) -> None:
    """Make the partition's log start offset durable. Raises NOT_LEADER_OR_FOLLOWER and `StorageError`."""
    if (log := partition.log) is None:
        raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    log.start_file.store()
    if log.offline and partition.log in (log, None):  # after a move, the new log has stored it
        raise log.access.offline_error()


def _failure(tp: TopicPartition, requested: int, error: Exception) -> DeleteRecordsResult:
    code, _ = error_of(error)
    if code is ErrorCode.UNKNOWN_SERVER_ERROR:
        logger.error("deleting records of %s failed", tp, exc_info=error)
    return DeleteRecordsResult(code, requested)
