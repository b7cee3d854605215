"""Reads an OffsetCommit request, and checks all that does not depend on its group's state."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.coordinators.groups.group_offsets import Committer, OffsetAndMetadata
from odradek.broker.coordinators.groups.offsets.commits import Offsets, Results
from odradek.broker.internal_topic_names import partition_for
from odradek.broker.requests.caches.decisions import Decision, Decisions
from odradek.broker.requests.checks.groups import commit_errors
from odradek.broker.requests.contract import Budget
from odradek.broker.requests.registry import Call
from odradek.log.config import MAX_INT64
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.codec.bounded import MAX_ENTRIES
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.requests.request import ParsedRequest, Request

TOPIC_IDS_VERSION: Final = 10
_EPOCHS_VERSION: Final = 9
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor
_partition: Final = lru_cache(maxsize=16384)(TopicPartition)
"""A group's dictionaries find the same object without comparing its fields."""


@dataclass(slots=True)
class ParsedCommit(ParsedRequest):
    """The decoded fields of an OffsetCommit request."""

    row: tuple[Any, ...]


class Commit:
    """One request on its way. `partition` is that of the offsets topic.

    It has the `numbers` of its offsets if it repeats a `decision`. Its checks add `offsets`, and the append `results`.
    """

    __slots__ = (
        "committer", "decision", "numbers", "offsets", "partition", "refused", "request", "reset", "results", "unknown"
    )  # fmt: skip

    offsets: Offsets
    results: Results

    def __init__(
        self, request: Request, committer: Committer, partition: int, decision: Decision | None, numbers: Sequence[int]
    ) -> None:
        self.request = request
        self.committer = committer
        self.partition = partition
        self.decision = decision
        self.numbers = numbers
        self.reset: Call[OffsetCommitRequest] | None = None
        """For the audit, if the request is marked as a reset."""
        self.refused: Results = {}
        self.unknown: list[tuple[str, bytes, list[tuple[int, int]]]] = []
        """The topics with unknown ids, as rows of the response."""


def read(decisions: Decisions, budget: Budget, request: Request) -> Commit | None:
    """Decode a request into a commit, or return None if it is too costly for the budget.

    Version 0 waits for ZooKeeper, so it needs a budget that may block. Raises ProtocolError.
    """
    decision = decisions.by_connection.get(request.connection)
    if decision is not None and (numbers := decision.offsets_in(request)):
        return Commit(request, decision.committer, decision.partition, decision, numbers)
    version = request.header.api_version
    if request.size > budget.commit_bytes or not (version or budget.may_block):
        return None
    group_id, generation, member_id, instance_id, _, _ = row_of(request)
    if request.size * len(group_id) > budget.commit_weight:
        return None
    committer = _new(Committer, (group_id, member_id, instance_id, generation, version >= _EPOCHS_VERSION))
    return Commit(request, committer, partition_for(group_id, decisions.partitions), None, ())


def row_of(request: Request) -> tuple[Any, ...]:
    """The request's fields, which are decoded once. Raises ProtocolError."""
    if not isinstance(parsed := request.parsed, ParsedCommit):
        decode = OffsetCommitRequest.decode_rows[request.header.api_version]
        parsed = request.parsed = ParsedCommit(decode(request.frame, request.body_offset, MAX_ENTRIES))
    return parsed.row


def check(call: Call[Any], commit: Commit, snapshot: MetadataSnapshot, now_ms: int) -> None:
    """Sort the partitions into `offsets`, `refused` and `unknown`. Raises ApiError if all are refused alike."""
    _, _, _, _, retention_ms, topics = row_of(commit.request)
    # For ever is often the largest number; Kafka's sum overflows then.
    expiry = None if retention_ms == -1 else min(now_ms + retention_ms, MAX_INT64)
    offsets: dict[TopicPartition, OffsetAndMetadata] = {}
    commit.offsets = offsets
    for name, topic_id, partitions in topics:
        indexes = [index for index, _, _, _, _ in partitions]
        if call.header.api_version < TOPIC_IDS_VERSION:
            topic_id = snapshot.topic_ids.get(name, ZERO_UUID)
        elif (name := snapshot.topic_names.get(topic_id)) is None:
            commit.unknown.append(("", topic_id, [(index, ErrorCode.UNKNOWN_TOPIC_ID) for index in indexes]))
            continue
        errors = commit_errors(call, name, indexes, snapshot)
        for index, offset, epoch, timestamp, metadata in partitions:
            if index in errors:
                commit.refused[TopicPartition(name, index)] = errors[index]
            else:
                fields = offset, epoch, metadata or "", now_ms if timestamp == -1 else timestamp, expiry, topic_id
                offsets[_partition(name, index)] = _new(OffsetAndMetadata, fields)
