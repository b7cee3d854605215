"""What ShareFetch and ShareAcknowledge have in common: their checks, acknowledgements, and leader hints."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, TypeVar

from odradek.broker.coordinators.groups.share.gather import gather
from odradek.broker.coordinators.share.persister import Done, ShareKey
from odradek.broker.requests.checks.groups import require_group, topic_error
from odradek.broker.requests.checks.kafka4 import require_kafka4
from odradek.broker.requests.checks.leader_hints import current_leader
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation
from odradek.broker.share_partitions.acknowledgements import WireBatch, parse_acknowledgements
from odradek.broker.share_partitions.sessions import ShareSession
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode

logger = logging.getLogger("broker.requests.checks.share_fetch")

S = TypeVar("S")
Outcomes = dict[ShareKey, ApiError | None]

_new = tuple.__new__  # a third of the time of a named tuple's constructor
_READ = Operation.READ
_MAX_MEMBER_ID = 36
_MOVED = (ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH)


def require_member(call: Call[Any]) -> tuple[str, str]:
    """The group id and the member id of a caller that may read as that group. Raises ApiError."""
    require_kafka4(call, "Share groups")
    group_id, member_id = call.request.group_id, call.request.member_id
    if group_id is None:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Invalid group id in the request.")
    require_group(call, _READ, group_id)
    if not member_id or len(member_id) > _MAX_MEMBER_ID:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Invalid member id in the request.")
    return group_id, member_id


def named_partitions(call: Call[Any]) -> dict[ShareKey, list[WireBatch]]:
    """The partitions of the request, each with its acknowledgement batches."""
    named: dict[ShareKey, list[WireBatch]] = {}
    for topic in call.request.topics:
        for partition in topic.partitions:
            key = _new(ShareKey, (call.request.group_id, topic.topic_id, partition.partition_index))
            named.setdefault(key, []).extend(partition.acknowledgement_batches)
    return named


def refusals(call: Call[Any], keys: Iterable[ShareKey]) -> dict[ShareKey, ApiError]:
    """The errors of those partitions that do not exist or that the caller may not read."""
    snapshot = call.broker.metadata_cache.snapshot
    by_topic: dict[str, ErrorCode] = {}
    refused = {}
    for key in keys:
        topic = snapshot.topic_names.get(key.topic_id)
        if topic is None:
            refused[key] = ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
            continue
        error = by_topic.get(topic)
        if error is None:
            error = by_topic[topic] = topic_error(call, topic)
        if error:
            refused[key] = ApiError(error)
        elif key.partition not in snapshot.topics.get(topic, ()):
            refused[key] = ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    return refused


def acknowledge(
    call: Call[Any],
    session: ShareSession,
    batches: Mapping[ShareKey, list[WireBatch]],
    on_done: Callable[[Outcomes], None],
    refused: Mapping[ShareKey, ApiError] | None = None,
) -> None:
    """Apply the request's acknowledgements, and call back with the outcome of each partition.

    If the request has ended the session, its other records are released. `refused` are the partitions' `refusals`, if
    the caller has them.
    """
    partitions = call.broker.share_partitions()
    errors = refusals(call, batches) if refused is None else refused

    def start(key: ShareKey, done: Done) -> None:
        try:
            parsed = parse_acknowledgements(batches[key], may_renew=call.request.is_renew_ack)
        except ApiError as error:
            done(error)
            return
        if key in errors or not parsed:
            done(errors.get(key))
        else:
            partitions.acknowledge(session, key, parsed, done)

    def finish(outcomes: Outcomes) -> None:
        try:
            if not session.is_open:
                partitions.release(session)
            on_done(outcomes)
        except Exception:  # the write that calls back has other requests to confirm
            logger.exception("%s from %s failed", call.header, call.connection.id)
            if not call.raw.response_ready_ns:
                call.close_connection()

    gather(batches, start, finish)


def leader_hint(call: Call[Any], key: ShareKey, errors: Iterable[int], make: Callable[..., S]) -> S:
    """The current leader if one of the errors says that it is another broker, else -1 and -1."""
    topic = call.broker.metadata_cache.topic_name(key.topic_id)
    if topic is not None and any(error in _MOVED for error in errors):
        hint = current_leader(call, TopicPartition(topic, key.partition), lambda **fields: fields)
        if hint.get("leader_id", -1) not in (-1, call.broker.broker_id):
            return make(**hint)
    return make(leader_id=-1, leader_epoch=-1)


def by_topic_id(partitions: Mapping[ShareKey, S]) -> Iterator[tuple[bytes, list[S]]]:
    """The values grouped by the topic of their keys."""
    grouped: dict[bytes, list[S]] = {}
    for key, value in partitions.items():
        grouped.setdefault(key.topic_id, []).append(value)
    return iter(grouped.items())
