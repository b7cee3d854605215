"""ListOffsets (key 2, versions 0-11): offsets by time, and the two ends of a partition.

Timestamps below zero are special: -1 latest, -2 earliest, -3 (version 7) the record with the largest timestamp,
-4 (version 8) the earliest local offset, -5 (version 9) the last tiered one, -6 (version 11) the first one that
awaits its upload. Without tiered storage the last two are always -1. Version 0 answers segment base offsets.
Lookups that have to read the remote store run on its reader threads, and the response waits for them.

Versions: 1 one timestamp and offset in place of many offsets; 2 isolation level and throttle time; 3 a throttled client
waits by itself (KIP-219); 4 leader epochs (KIP-320); 5 OFFSET_NOT_AVAILABLE while a new leader does not know its high
watermark yet; 6 flexible; 7-9 the special timestamps above; 10 a timeout for lookups in tiered storage (KIP-1075);
11 timestamp -6 (KIP-1023).
"""

from __future__ import annotations

import logging
from collections import deque
from functools import partial

from odradek.broker.replication.availability import Busy
from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.leader.cold_reads import reader_for
from odradek.broker.replication.replica.remote_tier import StoreNeededError, remote_tier_of
from odradek.broker.replication.results import CONSUMER_REPLICA_ID
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.failures import fail_call
from odradek.broker.requests.holds.topics import is_known, news_wait
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.directory.log_dir import Lane
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.offset_lookup import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode, error_of
from odradek.network.protocol.messages.list_offsets import (
    ListOffsetsPartition,
    ListOffsetsPartitionResponse,
    ListOffsetsRequest,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)

logger = logging.getLogger("broker.api.list_offsets")

_LOWEST_TIMESTAMP = {11: -6, 10: -5, 9: -5, 8: -4, 7: -3}

_WITHOUT_READ = (LATEST_TIMESTAMP, EARLIEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP)
_Lookup = tuple[TopicPartition, ListOffsetsPartition, list[ListOffsetsPartitionResponse], int]
"""What is asked, and the list and position of its response."""


def _error_form(call: Call[ListOffsetsRequest], code: ErrorCode, message: str | None) -> ListOffsetsResponse:
    return ListOffsetsResponse(
        topics=[
            ListOffsetsTopicResponse(
                name=topic.name,
                partitions=[
                    ListOffsetsPartitionResponse(partition_index=p.partition_index, error_code=code)
                    for p in topic.partitions
                ],
            )
            for topic in call.request.topics
        ]
    )


@api(ApiKey.LIST_OFFSETS, versions=(0, 11), audit=None, kafka4_from=10, error_form=_error_form)
def handle(call: Call[ListOffsetsRequest]) -> ListOffsetsResponse | None:
    request = call.request
    if request.replica_id < 0 and _is_held(call):
        return None
    seen: set[tuple[str, int]] = set()
    duplicates: set[tuple[str, int]] = set()
    for topic in request.topics:
        for partition in topic.partitions:
            key = (topic.name, partition.partition_index)
            (duplicates if key in seen else seen).add(key)
    topics = []
    searches: list[_Lookup] = []
    for topic in request.topics:
        denied = not may(call, Operation.DESCRIBE, ResourceType.TOPIC, topic.name)
        answers: list[ListOffsetsPartitionResponse] = []
        for partition in topic.partitions:
            if denied:
                error = ErrorCode.TOPIC_AUTHORIZATION_FAILED
            elif call.version > 0 and (topic.name, partition.partition_index) in duplicates:
                error = ErrorCode.INVALID_REQUEST
            else:
                tp = TopicPartition(topic.name, partition.partition_index)
                if partition.timestamp in _WITHOUT_READ and call.version > 0:
                    answers.append(_answer(call, tp, partition))
                    continue
                searches.append((tp, partition, answers, len(answers)))
                error = ErrorCode.UNKNOWN_SERVER_ERROR  # until the search replaces it
            answers.append(ListOffsetsPartitionResponse(partition_index=partition.partition_index, error_code=error))
        topics.append(ListOffsetsTopicResponse(name=topic.name, partitions=answers))
    if not searches:
        return ListOffsetsResponse(topics=topics)
    _search(call, ListOffsetsResponse(topics=topics), deque(searches), [])
    return None


def _is_held(call: Call[ListOffsetsRequest]) -> bool:
    """Hold the request if it names a partition that is not known yet. Returns whether it is held.

    A client may have learned of a new partition before its leader has. Nothing waits for a deleted topic.
    """
    cache, deletions = call.broker.metadata_cache, call.broker.holds.deletions
    unknown = {
        topic.name: each.partition_index
        for topic in call.request.topics
        for each in topic.partitions
        if not is_known(cache.snapshot, topic.name, each.partition_index)
        and deletions.time_ns(topic.name, call.raw.received_ns) is None
    }
    is_allowed = all(may(call, Operation.DESCRIBE, ResourceType.TOPIC, name, explicit=False) for name in unknown)
    if wait := news_wait(call.broker, call.raw, unknown.items()) if is_allowed else None:
        wait.park(call.raw)
    return wait is not None


def _search(
    call: Call[ListOffsetsRequest], response: ListOffsetsResponse, left: deque[_Lookup], remote: list[_Lookup]
) -> None:
    """Do the lookups that are `left`, and respond.

    Each log is searched by a reader of its directory. What needs the remote store follows.
    """
    try:
        while left:
            tp, asked, answers, position = lookup = left[0]
            try:
                if (directory := reader_for(call.broker.replica_manager.partitions.get_log(tp))) is not None:
                    directory.submit(Lane.READ, partial(_search, call, response, left, remote))
                    return
                answers[position] = _answer(call, tp, asked)
            except Busy:
                answers[position].error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
            except StoreNeededError:
                remote.append(lookup)
            left.popleft()
        if remote:
            _respond_after(call, response, remote)
        else:
            call.respond(response)
    except Exception as error:
        fail_call(call, error)


def _respond_after(call: Call[ListOffsetsRequest], response: ListOffsetsResponse, remote: list[_Lookup]) -> None:
    def respond(results: list[ListOffsetsPartitionResponse | Exception]) -> None:
        for (tp, _, answers, position), result in zip(remote, results, strict=True):
            if not isinstance(result, Exception):
                answers[position] = result
                continue
            answers[position].error_code = error_of(result)[0]
            if not isinstance(result, ApiError):
                logger.error("looking up an offset of %s failed", tp, exc_info=result)
        call.respond(response)

    lookups = [partial(_answer, call, tp, asked, may_block=True) for tp, asked, _, _ in remote]
    timeout_ms = call.request.timeout_ms if call.version >= 10 else 0
    remote_tier_of(call.broker.replica_manager.remote_tier).look_up(lookups, timeout_ms, respond)


def _answer(
    call: Call[ListOffsetsRequest], tp: TopicPartition, asked: ListOffsetsPartition, may_block: bool = False
) -> ListOffsetsPartitionResponse:
    request, version = call.request, call.version
    partitions = call.broker.replica_manager.partitions
    answer = ListOffsetsPartitionResponse(partition_index=tp.partition)
    try:
        if asked.timestamp < _LOWEST_TIMESTAMP.get(version, -2):
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION)
        if version == 0:
            answer.old_style_offsets = partition_reads.legacy_offsets(
                partitions.admitted(tp),
                asked.timestamp,
                asked.max_num_offsets,
                request.replica_id == CONSUMER_REPLICA_ID,
                may_block,
            )
            return answer
        isolation: FetchIsolation | None = FetchIsolation.HIGH_WATERMARK
        if request.replica_id != CONSUMER_REPLICA_ID:
            isolation = None  # followers and debugging clients see the whole log
        elif request.isolation_level == 1:
            isolation = FetchIsolation.TXN_COMMITTED
        found = partition_reads.offset_for_timestamp(
            partitions.admitted(tp), asked.timestamp, isolation, asked.current_leader_epoch, request.replica_id,
            may_block,
        )  # fmt: skip
    except Exception as error:
        code, _ = error_of(error)
        if code is ErrorCode.UNKNOWN_SERVER_ERROR:
            raise
        if code is ErrorCode.OFFSET_NOT_AVAILABLE and version < 5:
            code = ErrorCode.LEADER_NOT_AVAILABLE
        answer.error_code = code
        return answer
    if found is not None:
        answer.timestamp = found.timestamp
        answer.offset = found.offset
        if found.leader_epoch is not None and version >= 4:
            answer.leader_epoch = found.leader_epoch
    return answer
