"""The audit of commits that reset a group's offsets. Only a tagged field tells them from a consumer's."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from odradek.broker.requests.checks.audit import change, record
from odradek.broker.requests.checks.groups import note_offsets
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.offset_commit.admission import Commit
from odradek.broker.requests.registry import Audit, Call
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.header import decode_response
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from odradek.network.protocol.replica_tags import is_tagged
from odradek.reporting.audit import Change


def _describe(call: Call[OffsetCommitRequest], response: OffsetCommitResponse) -> Iterator[Change]:
    request, names = call.request, call.broker.metadata_cache.snapshot.topic_names

    def entries(topics: list[Any]) -> dict[TopicPartition, Any]:
        return {
            TopicPartition(topic.name or names.get(topic.topic_id, ""), each.partition_index): each
            for topic in topics
            for each in topic.partitions
        }

    asked = entries(request.topics)
    for tp, result in entries(response.topics).items():
        offset, previous = asked[tp].committed_offset if tp in asked else None, call.found.get(tp)
        if result.error_code or offset != previous:
            details = {**tp._asdict(), "offset": offset, "previous": previous}
            yield change("reset-offset", "group", request.group_id, result.error_code, **details)


RESETS: Final = Audit(_describe, lambda call: is_tagged(call.request))


def note_reset(broker: BrokerContext, commit: Commit) -> None:
    """Keep what the audit needs of a checked commit, if it is marked as a reset."""
    request = commit.request
    if is_tagged(request.message):
        commit.reset = Call(request, request.message, broker)
        note_offsets(commit.reset, commit.committer.group_id, commit.offsets)


def record_reset(call: Call[OffsetCommitRequest], frame: bytes) -> None:
    """Write the lines of a reset, given the frame of its response."""
    response = decode_response(call.header, frame[4:])
    assert isinstance(response, OffsetCommitResponse)
    record(call, _describe(call, response))
