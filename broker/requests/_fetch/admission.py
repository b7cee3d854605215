"""A group of Fetch requests: those of a turn of the event loop, or one in the handler pool.

Each request has its own session, authorization and quota. Consumers that then ask for the same share the read, the wait
and the encoding; they arrived together, so they have one deadline.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.fetching import _rows
from odradek.broker.fetching._repeated import MIN_PARTITIONS
from odradek.broker.fetching.fetch_contexts import FetchContext
from odradek.broker.fetching.fetch_session import FINAL_EPOCH, INVALID_SESSION_ID, CachedPartition, Outcome
from odradek.broker.replication.results import (
    CONSUMER_REPLICA_ID,
    DEBUGGING_REPLICA_ID,
    FUTURE_REPLICA_ID,
    ClientMetadata,
    FetchEntry,
    FetchParams,
    LogReadResult,
)
from odradek.broker.requests._failures import fail_request
from odradek.broker.requests._fetch.reading import Read
from odradek.broker.requests._fetch.responses import Member, plain_call
from odradek.broker.requests._fetch.wire import Asked, Parsed
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.log.partition.fetch_data import FetchIsolation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchResponse
from odradek.network.server.request import Request

if TYPE_CHECKING:
    from odradek.broker.cluster.metadata_cache import MetadataSnapshot
    from odradek.broker.requests.context import BrokerContext

CONSUMER_METRICS = ("FetchConsumer", "Fetch")
_FOLLOWER_METRICS = ("FetchFollower", "Fetch")
ANY_CLIENT = ClientMetadata("", "", "", "", "")
_FETCH: Final = int(ApiKey.FETCH)
_SESSIONLESS_CONSUMER: Final = INVALID_SESSION_ID, FINAL_EPOCH, CONSUMER_REPLICA_ID
_ENTRY: Final = attrgetter("entry")
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor
_LOG_END, _HIGH_WATERMARK, _TXN_COMMITTED = FetchIsolation


def serve(
    broker: BrokerContext, snapshot: MetadataSnapshot, requests: Sequence[tuple[Request, Parsed]], has_quotas: bool
) -> None:
    """Respond to each request, now or after its wait. An exception fails only the requests that it concerns."""
    sessions, resolve, checks = broker.fetch_manager, snapshot.topic_names.get, not broker.authorizer.allows_everything
    selects, max_bytes, shares = broker.replica_manager.selects_replicas, broker.fetch_max_bytes, len(requests) > 1
    began_ns = _now_ns(requests) if has_quotas else 0
    reads: list[Read] = []
    latest: dict[tuple[Any, ...], Read] = {}
    for request, (asked, session_id, epoch) in requests:
        try:
            is_follower, connection = asked.replica_id >= 0, request.connection
            request.metric_names = _FOLLOWER_METRICS if is_follower else CONSUMER_METRICS
            connection.api_key = _FETCH
            call = QuotaCall(request, None, broker) if has_quotas else None
            is_broker = is_follower and (not checks or _may_act_as_broker(broker, request))
            if is_broker:
                connection.patience_ms = asked.max_wait_ms
            if asked.count >= MIN_PARTITIONS and (session_id, epoch, asked.replica_id) == _SESSIONLESS_CONSUMER:
                context = broker.repeated_fetches.context(
                    asked.version, asked.topics, asked.isolation_level, snapshot.layout_version
                )
            else:
                if asked.wanted is None:
                    asked.wanted = _rows.decode(asked.version, asked.topics)
                context = sessions.context(
                    asked.version, session_id, epoch, is_broker, asked.wanted, asked.forgotten, resolve,
                    asked.replica_id, asked.replica_epoch,
                )  # fmt: skip
            if context.error:
                request.dequeued_ns = request.dequeued_ns or began_ns
                (call or plain_call(request, broker)).respond(FetchResponse(error_code=context.error))
                continue
            limit = max_bytes if call is None else min(max_bytes, call.most_bytes())
            client = _client_of(request, asked) if selects else None
            readable, read, key = context.cached, None, None
            if shares and readable and not is_follower:
                key = asked, limit, client, readable[0].entry
                read = latest.get(key)
                # Without an authorizer, what one consumer may read every consumer may.
                if read is not None and not checks and read.entries == [*map(_ENTRY, readable)]:
                    read.members.append(_new(Member, (request, call, context, readable, ())))
                    continue
            needs_read = checks and not is_broker and not _is_repair(broker, request, asked)
            readable, entries, refused = _admit(broker, snapshot, request, context, is_follower, needs_read)
            if read is None or read.entries != entries:
                read = Read(broker, params_of(asked, limit, client or ANY_CLIENT), entries, is_broker)
                reads.append(read)
                if key is not None:
                    latest[key] = read
            read.members.append(_new(Member, (request, call, context, readable, refused)))
        except Exception as error:
            fail_request(request, broker, error)
    share_ns = (_now_ns(requests) - began_ns) // len(requests) if has_quotas else None
    is_apart = shares and broker.replica_manager.disks.has_several
    for read in reads:
        if is_apart:  # a read that hangs then keeps no other waiting
            read.members[0].request.continue_in_turn(partial(_start, broker, read, share_ns))
        else:
            read.start(share_ns)


def _start(broker: BrokerContext, read: Read, share_ns: int | None) -> None:
    read.start(share_ns)
    broker.action_queue.run()


def _may_act_as_broker(broker: BrokerContext, request: Request, *, explicit: bool = True) -> bool:
    action = Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME
    return broker.authorizer.authorize(request.connection, *action, explicit=explicit)


def _is_repair(broker: BrokerContext, request: Request, asked: Asked) -> bool:
    """Another replica reads as the debugging replica or as a future one, which a follower serves too."""
    is_replica = asked.replica_id in (DEBUGGING_REPLICA_ID, FUTURE_REPLICA_ID)
    return is_replica and _may_act_as_broker(broker, request, explicit=False)


def _now_ns(requests: Sequence[tuple[Request, Parsed]]) -> int:
    first, _ = requests[0]
    return first.responder.now_ns()


def _admit(
    broker: BrokerContext,
    snapshot: MetadataSnapshot,
    request: Request,
    context: FetchContext,
    is_follower: bool,
    checks: bool,
) -> tuple[list[CachedPartition], list[FetchEntry], list[Outcome]]:
    """The partitions that may be read, as the session and as the log has them, and the errors of the others.

    `checks` says that the client needs a permission for each topic, which one that claims to be a follower never has.
    """
    readable: list[CachedPartition] = []
    entries: list[FetchEntry] = []
    refused: list[Outcome] = []
    allowed: dict[str, bool] = {}
    topic = None
    known: Any = None
    for cached in context.cached:
        entry = cached.entry
        if entry is None:
            refused.append((cached, LogReadResult(ErrorCode.UNKNOWN_TOPIC_ID)))
            continue
        name, number = entry[0]
        if name != topic:
            topic, known = name, snapshot.topics.get(name, ())
            if checks:
                if name not in allowed:
                    allowed[name] = not is_follower and broker.authorizer.authorize(
                        request.connection, Operation.READ, ResourceType.TOPIC, name
                    )
                if not allowed[name]:
                    known = None
        if known is None:
            refused.append((cached, LogReadResult(ErrorCode.TOPIC_AUTHORIZATION_FAILED)))
        elif number in known:
            readable.append(cached)
            entries.append(entry)
        else:
            refused.append((cached, LogReadResult(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)))
    return readable, entries, refused


def _client_of(request: Request, asked: Asked) -> ClientMetadata:
    connection, client_id = request.connection, request.header.client_id or ""
    return ClientMetadata(
        asked.rack_id, client_id, connection.client_host, connection.principal, connection.listener_name
    )


def params_of(asked: Asked, limit: int, client: ClientMetadata) -> FetchParams:
    """`limit` bounds the bytes of a consumer's response. Only a replica selector looks at `client`."""
    version, max_bytes, min_bytes = asked.version, asked.max_bytes, asked.min_bytes
    is_follower = asked.replica_id >= 0
    if is_follower:
        isolation = _LOG_END
    else:
        isolation = _TXN_COMMITTED if asked.isolation_level == 1 else _HIGH_WATERMARK
        if asked.replica_id == FUTURE_REPLICA_ID:
            isolation = _LOG_END
        if limit < max_bytes:
            max_bytes = limit
    return FetchParams(
        version, asked.replica_id, asked.replica_epoch, asked.max_wait_ms,
        min_bytes if min_bytes < max_bytes else max_bytes, max_bytes, isolation,
        None if is_follower or version < 11 else client,
    )  # fmt: skip
