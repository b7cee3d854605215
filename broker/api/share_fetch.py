"""ShareFetch (key 78, versions 1-2): acquire records for a member of a share group (KIP-932).

Acknowledgements in the request are stored first. Then records of the session's partitions are locked for the member, at
once or within `max_wait_ms`. The response lists only partitions with records, an error or acknowledgements. A client
over its quota still gets the records that were locked for it, and is throttled afterwards.

Versions: 2 a strict limit on the number of records (KIP-1206), and renewal of locks (KIP-1222).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.requests.checks.leader_hints import endpoints
from odradek.broker.requests.checks.share_fetch import (
    Outcomes,
    acknowledge,
    leader_hint,
    named_partitions,
    refusals,
    require_member,
)
from odradek.broker.requests.registry import Call, api
from odradek.broker.requests.shares import sharing_writes
from odradek.broker.share_partitions.acknowledgements import WireBatch
from odradek.broker.share_partitions.delayed_fetch import Results, ShareFetch
from odradek.broker.share_partitions.partition import Acquired, Limits
from odradek.broker.share_partitions.sessions import INITIAL_EPOCH, ShareSession
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.codec.rows import Row
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.share_fetch import ShareFetchRequest

_new = tuple.__new__  # a third of the time of a named tuple's constructor
_RECORD_LIMIT_MODE = 1
_MAX_PAUSE_MS = 1000
_MAX_REFUSED = 10_000
"""Partitions that a session may keep although they do not exist or may not be read."""
_NO_ERROR: Final = (0, None)
_NO_LEADER: Final = (-1, -1)


@api(ApiKey.SHARE_FETCH, versions=(1, 2), audit=None, is_grouped=True)
@sharing_writes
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
    results = {**refused, **results}
    size, error_codes, leaders = 0, [0], set()
    topics: dict[bytes, list[Row]] = {}
    for key in {**results, **acknowledged}:
        result, refusal = results.get(key), acknowledged.get(key)
        code, message = (result.code, result.message) if isinstance(result, ApiError) else _NO_ERROR
        ack_code, ack_message = _NO_ERROR if refusal is None else (refusal.code, refusal.message)
        leader = _NO_LEADER
        if code or ack_code:
            leader = leader_hint(call, key, (code, ack_code), _leader)
            leaders.add(leader[0])
        acquired: Row = b"", ()
        if isinstance(result, Acquired):
            acquired = result.records, result.ranges
            size += result.records.size
            name = broker.metadata_cache.topic_name(key.topic_id)
            broker.replica_manager.metrics.sent(name or "", result.records.size)
        row = key.partition, code, message, ack_code, ack_message, leader
        topics.setdefault(key.topic_id, []).append(row + acquired)
        error_codes.append(code)
    call.charge_fetch(size)
    call.start_throttle(call.throttle_time_ms)
    nodes = endpoints(call, leaders, _endpoint) if leaders else ()
    response = call.throttle_time_ms, *_NO_ERROR, lock_ms, [*topics.items()], nodes
    call.raw.respond_with_row(response, tuple(error_codes))


def _leader(leader_id: int, leader_epoch: int) -> tuple[int, int]:
    return leader_id, leader_epoch


def _endpoint(node_id: int, host: str, port: int, rack: str | None) -> Row:
    return node_id, host, port, rack
