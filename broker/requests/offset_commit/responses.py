"""The responses to OffsetCommit requests whose results are final."""

from __future__ import annotations

from collections.abc import Iterable
from struct import Struct
from typing import Any, Final

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.offset_commit.admission import Commit
from odradek.broker.requests.offset_commit.resets import record_reset
from odradek.broker.requests.quota_call import QuotaCall
from odradek.network.protocol.messages.offset_commit import OffsetCommitResponse
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.requests.request import Request

_CORRELATION_ID: Final = Struct(">i").pack
"""It follows the size of a frame."""


def respond(broker: BrokerContext, snapshot: MetadataSnapshot, commits: Iterable[Commit]) -> None:
    """Respond to requests of one turn, on any thread."""
    alike: dict[tuple[int, ...], tuple[list[Request], list[Any]]] = {}  # by their error codes, which are counted
    has_quota = broker.quotas.request.is_active
    for commit in commits:
        request, decision = commit.request, commit.decision
        try:
            throttle_ms = _charge(broker, request) if has_quota else 0
            if decision is None or commit.results is not decision.series.successes or throttle_ms:
                frame, codes = _encode(commit, snapshot, throttle_ms)
                if commit.reset is not None:
                    record_reset(commit.reset, frame)
            else:
                frame, codes = decision.success = decision.success or _encode(commit, snapshot, 0)
                frame = frame[:4] + _CORRELATION_ID(request.header.correlation_id) + frame[8:]
        except Exception as error:
            fail_request(request, broker, error)
            continue
        requests, frames = alike.get(codes) or alike.setdefault(codes, ([], []))
        requests.append(request)
        frames.append([frame])
    for codes, (requests, frames) in alike.items():
        requests[0].responder.send(requests, frames, codes)


def _encode(commit: Commit, snapshot: MetadataSnapshot, throttle_ms: int) -> tuple[Any, tuple[int, ...]]:
    """The response's frame and error codes. Each topic and each partition is there once, whatever was repeated."""
    results = {**commit.refused, **commit.results} if commit.refused else commit.results
    topics, codes = [*commit.unknown], [code for _, _, partitions in commit.unknown for _, code in partitions]
    by_name: dict[str, list[tuple[int, int]]] = {}
    for (name, index), code in results.items():
        if name not in by_name:
            topics.append((name, snapshot.topic_ids.get(name, ZERO_UUID), by_name.setdefault(name, [])))
        by_name[name].append((index, code))
    header = commit.request.header
    (frame,) = OffsetCommitResponse.frame_rows[header.api_version](header.correlation_id, (throttle_ms, topics))
    return frame, (*codes, *results.values())


def _charge(broker: BrokerContext, request: Request) -> int:
    """Charge the request to its quotas. Returns the throttle time, during which the connection is not read."""
    call = QuotaCall(request, None, broker)
    call.start_throttle(throttle_ms := call.charge(has_response=True))
    return throttle_ms
