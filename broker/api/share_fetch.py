"""ShareFetch (key 78, versions 1-2): acquire records for a member of a share group (KIP-932).

Acknowledgements in the request are stored first. Then records of the session's partitions are locked for the member, at
once or within `max_wait_ms`. The response lists only partitions with records, an error or acknowledgements. A client
over its quota still gets the records that were locked for it, and is throttled afterwards.

Versions: 2 a strict limit on the number of records (KIP-1206), and renewal of locks (KIP-1222).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from itertools import starmap
from struct import Struct
from typing import Any, Final

from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.requests.checks.leader_hints import endpoints
from odradek.broker.requests.checks.share_fetch import (
    Outcomes,
    acknowledge,
    by_topic_id,
    leader_hint,
    named_partitions,
    refusals,
    require_member,
)
from odradek.broker.requests.registry import Call, api
from odradek.broker.share_partitions.acknowledgements import WireBatch
from odradek.broker.share_partitions.delayed_fetch import Results, ShareFetch
from odradek.broker.share_partitions.partition import Acquired, Limits
from odradek.broker.share_partitions.sessions import INITIAL_EPOCH, ShareSession
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.codec.primitives import encode_unsigned_varint
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.share_fetch import (
    AcquiredRecords,
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareFetchableTopicResponse,
    ShareFetchRequest,
    ShareFetchResponse,
)
from odradek.network.server.requests.request import SEND

_new = tuple.__new__  # a third of the time of a named tuple's constructor
_RECORD_LIMIT_MODE = 1
_MAX_PAUSE_MS = 1000
_MAX_REFUSED = 10_000
"""Partitions that a session may keep although they do not exist or may not be read."""

_SIZE_AND_ID: Final = Struct(">ii").pack
# The header's tagged fields, the throttle time, the error code and the null message precede the lock's duration.
_START: Final = Struct(">8xi").pack
# After the index: two error codes, each with a null message, and no leader.
_PARTITION: Final = Struct(">i6x9s").pack
_NO_LEADER: Final = b"\xff" * 8 + b"\0"
_RANGE: Final = Struct(">qqhx").pack


@api(ApiKey.SHARE_FETCH, versions=(1, 2))
def handle(call: Call[ShareFetchRequest]) -> None:
    group_id, member_id = require_member(call)
    request = call.request
    if request.is_renew_ack and (request.max_bytes or request.min_bytes or request.max_records or request.max_wait_ms):
        raise ApiError(ErrorCode.INVALID_REQUEST, "With IsRenewAck, the limits and the wait of a fetch must all be 0.")
    named = named_partitions(call)
    batches = named if all(named.values()) else {key: each for key, each in named.items() if each}
    session = _session(call, group_id, member_id, batches)
    if request.forgotten_topics_data or not named.keys() <= set(session.partitions):
        forgotten = [
            ShareKey(group_id, topic.topic_id, partition)
            for topic in request.forgotten_topics_data
            for partition in topic.partitions
        ]
        call.broker.share_partitions().on_added(session.update(named, forgotten))
    keys = session.rotated() if session.is_open and request.max_records > 0 and request.max_bytes > 0 else ()
    refused = refusals(call, {**dict.fromkeys(keys), **batches})
    if len(session.partitions) > _MAX_REFUSED:
        useless = refused if keys else refusals(call, session.partitions)
        if len(useless) > _MAX_REFUSED:
            session.update((), useless)
    acknowledge(call, session, batches, partial(_fetch, call, session, keys, refused), refused)


def _session(
    call: Call[ShareFetchRequest], group_id: str, member_id: str, batches: Mapping[ShareKey, list[WireBatch]]
) -> ShareSession:
    partitions, epoch, connection = call.broker.share_partitions(), call.request.share_session_epoch, call.connection
    if epoch != INITIAL_EPOCH:
        return partitions.sessions.advance(group_id, member_id, epoch)
    if batches:
        raise ApiError(ErrorCode.INVALID_REQUEST, "The first request of a share session cannot acknowledge records.")
    try:
        session = partitions.sessions.open(group_id, member_id, connection.id)
    except ApiError:
        call.pause(min(call.request.max_wait_ms, _MAX_PAUSE_MS))  # or the client would ask again at once
        raise
    connection.on_close = partitions.on_disconnect
    if call.is_gone:
        partitions.on_disconnect(connection.id)
    return session


def _fetch(
    call: Call[ShareFetchRequest],
    session: ShareSession,
    keys: Sequence[ShareKey],
    refused: Mapping[ShareKey, ApiError],
    acknowledged: Outcomes,
) -> None:
    request, broker = call.request, call.broker
    if not session.is_open or not keys:
        _respond(call, session, acknowledged, {}, {})
        return
    if refused:
        refused = {key: refused[key] for key in keys if key in refused}
        keys = [key for key in keys if key not in refused]
    max_bytes = min(request.max_bytes, broker.fetch_max_bytes, call.most_bytes())
    limits = _new(Limits, (request.max_records, max_bytes, request.share_acquire_mode == _RECORD_LIMIT_MODE, True))
    wait_ms = 0 if refused else request.max_wait_ms
    fetch = _new(ShareFetch, (session, limits, min(request.min_bytes, max_bytes), wait_ms, lambda: call.is_gone))
    broker.share_partitions().fetch(fetch, keys, partial(_respond, call, session, acknowledged, refused))


def _respond(
    call: Call[ShareFetchRequest],
    session: ShareSession,
    acknowledged: Outcomes,
    refused: Mapping[ShareKey, ApiError],
    results: Results,
) -> None:
    broker = call.broker
    lock_ms = broker.share_settings.of(session.group_id).lock_duration_ms
    size, has_errors = 0, bool(refused) or any(acknowledged.values())
    topics: dict[bytes, list[tuple[int, Acquired | None]]] = {}
    for key in {**results, **acknowledged}:
        result = results.get(key)
        if isinstance(result, ApiError):
            has_errors = True
            continue
        topics.setdefault(key.topic_id, []).append((key.partition, result))
        if result is not None:
            size += result.records.size
            broker.replica_manager.metrics.sent(
                broker.metadata_cache.topic_name(key.topic_id) or "", result.records.size
            )
    call.charge_fetch(size)
    if has_errors or call.throttle_time_ms:
        call.respond(_response(call, lock_ms, acknowledged, {**refused, **results}))
        return
    raw = call.raw
    parts = _encode_success(raw.header.correlation_id, lock_ms, topics.items())
    raw.response_ready_ns = raw.responder.now_ns()
    raw.error_codes = (0,) * (1 + sum(map(len, topics.values())))
    raw.responder.respond(raw, SEND, parts)


def _response(
    call: Call[ShareFetchRequest], lock_ms: int, acknowledged: Outcomes, results: Results
) -> ShareFetchResponse:
    partitions = {
        key: _partition_data(call, key, acknowledged.get(key), results.get(key)) for key in {**results, **acknowledged}
    }
    leaders = {data.current_leader.leader_id for data in partitions.values()}
    return ShareFetchResponse(
        acquisition_lock_timeout_ms=lock_ms,
        responses=[
            ShareFetchableTopicResponse(topic_id=topic_id, partitions=each)
            for topic_id, each in by_topic_id(partitions)
        ],
        node_endpoints=endpoints(call, leaders, NodeEndpoint),
    )


def _partition_data(
    call: Call[ShareFetchRequest], key: ShareKey, acknowledge_error: ApiError | None, result: Acquired | ApiError | None
) -> PartitionData:
    data = PartitionData(partition_index=key.partition)
    if acknowledge_error is not None:
        data.acknowledge_error_code, data.acknowledge_error_message = acknowledge_error.code, acknowledge_error.message
    if isinstance(result, ApiError):
        data.error_code, data.error_message = result.code, result.message
    elif result is not None:
        data.records = result.records
        data.acquired_records = [
            AcquiredRecords(first_offset=first, last_offset=last, delivery_count=count)
            for first, last, count in result.ranges
        ]
    data.current_leader = leader_hint(call, key, [data.error_code, data.acknowledge_error_code], LeaderIdAndEpoch)
    return data


def _encode_success(
    correlation_id: int, lock_ms: int, topics: Iterable[tuple[bytes, list[tuple[int, Acquired | None]]]]
) -> list[Any]:
    """The gather list for topics by id, whose partitions have records or, with None, only acknowledgements."""
    parts: list[Any] = []
    pending, size, count = b"", 0, 0
    for topic_id, partitions in topics:
        count += 1
        pending += topic_id + encode_unsigned_varint(len(partitions) + 1)
        for index, acquired in partitions:
            pending += _PARTITION(index, _NO_LEADER)
            if acquired is None:
                pending += b"\1\1\0"
                continue
            records, ranges, _ = acquired
            pending += encode_unsigned_varint(records.size + 1)
            parts += pending, records
            size += len(pending) + records.size
            pending = encode_unsigned_varint(len(ranges) + 1) + b"".join(starmap(_RANGE, ranges)) + b"\0"
        pending += b"\0"
    parts.append(pending + b"\1\0")  # no endpoints
    start = _START(lock_ms) + encode_unsigned_varint(count + 1)
    parts[0] = _SIZE_AND_ID(4 + len(start) + size + len(parts[-1]), correlation_id) + start + parts[0]
    return parts
