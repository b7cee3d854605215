"""The responses to OffsetCommit requests."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from struct import Struct
from typing import Any, Final

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.coordinators.groups.offsets.commits import Results
from odradek.broker.requests.checks.groups import by_topic
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import Call
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.requests.request import Request

Reply = tuple[bytes | None, Results, Sequence[OffsetCommitResponseTopic]]
"""The encoded response if it holds for a commit that succeeds, the refused partitions, and topics with unknown ids."""

_FRAME_START: Final = Struct(">ii").pack


def send(broker: BrokerContext, snapshot: MetadataSnapshot, ready: list[tuple[Call[Any], Reply, Results]]) -> None:
    """Respond to each call with its results. Successes with equally many offsets are sent together."""
    by_count: dict[int, tuple[list[Request], list[bytes]]] = {}
    for call, (encoded, refused, unknown), results in ready:
        request = call.raw
        try:
            if encoded is None or any(results.values()) or (call.has_quotas and _is_throttled(call)):
                response = response_of({**refused, **results}, snapshot.topic_ids)
                response.topics[:0] = unknown
                request.dequeued_ns = request.dequeued_ns or request.received_ns
                call.respond(response)
                continue
        except Exception as error:
            fail_request(request, broker, error)
            continue
        requests, frames = by_count.get(len(results)) or by_count.setdefault(len(results), ([], []))
        requests.append(request)
        frames.append(_FRAME_START(len(encoded) + 4, request.header.correlation_id) + encoded)
    for count, (requests, frames) in by_count.items():
        requests[0].responder.respond_group(requests, frames, (0,) * count)


def _is_throttled(call: Call[Any]) -> bool:
    """Charge the request to its quota."""
    return isinstance(call, QuotaCall) and call.charge(has_response=True) > 0


def response_of(results: Results, topic_ids: Mapping[str, bytes] | None = None) -> OffsetCommitResponse:
    """Each topic and each partition once, whatever the request repeats. Version 10 needs `topic_ids`."""
    ids = topic_ids or {}
    return OffsetCommitResponse(
        topics=[topic_result(topic, ids.get(topic, ZERO_UUID), errors) for topic, errors in by_topic(results)]
    )


def topic_result(name: str, topic_id: bytes, errors: Iterable[tuple[int, ErrorCode]]) -> OffsetCommitResponseTopic:
    """A topic of a response, from the index and the error of each partition."""
    partitions = [OffsetCommitResponsePartition(partition_index=index, error_code=error) for index, error in errors]
    return OffsetCommitResponseTopic(name=name, topic_id=topic_id, partitions=partitions)
