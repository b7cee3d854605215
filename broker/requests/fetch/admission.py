"""A group of Fetch requests: those of a turn of the event loop, or one in the handler pool.

Each request has its own reader, authorization and quota. Consumers that then ask for the same share the first one's
fetch: its reads, its wait and its encoding. They arrived together, so they have one deadline.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.replication.results import DEBUGGING_REPLICA_ID, FUTURE_REPLICA_ID, ClientMetadata
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.connections import ConnectionReader
from odradek.broker.requests.fetch.readers import NO_TOPICS, ClientReader
from odradek.broker.requests.fetch.responses import NO_SESSION, plain_call
from odradek.broker.requests.fetch.sessions import Session, SessionReader
from odradek.broker.requests.fetch.wire import Asked, Parsed
from odradek.broker.requests.fetch_session_cache import FINAL_EPOCH, INITIAL_EPOCH
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchResponse
from odradek.network.server.requests.request import Request

if TYPE_CHECKING:
    from odradek.broker.cluster.metadata_cache import MetadataSnapshot
    from odradek.broker.requests.context import BrokerContext

CONSUMER_METRICS = ("FetchConsumer", "Fetch")
_FOLLOWER_METRICS = ("FetchFollower", "Fetch")
_FETCH: Final = int(ApiKey.FETCH)


def serve(
    broker: BrokerContext, snapshot: MetadataSnapshot, requests: Sequence[tuple[Request, Parsed]], has_quotas: bool
) -> None:
    """Respond to each request, now or after its wait. An exception fails only the requests that it concerns."""
    checks, selects = not broker.authorizer.allows_everything, broker.replica_manager.selects_replicas
    began_ns = _now_ns(requests) if has_quotas else 0
    equal = Counter([parsed[0] for _, parsed in requests]) if len(requests) > 1 else None
    readers: list[ClientReader] = []
    first_of: dict[tuple[Any, ...], ClientReader] = {}
    for request, (asked, session_id, epoch) in requests:
        session = None
        try:
            is_follower, connection = asked.replica_id >= 0, request.connection
            request.metric_names = _FOLLOWER_METRICS if is_follower else CONSUMER_METRICS
            connection.api_key = _FETCH
            call = QuotaCall(request, None, broker) if has_quotas else None
            if is_broker := is_follower and (not checks or _may_act_as_broker(broker, request)):
                connection.patience_ms = asked.max_wait_ms
                broker.isolation.note_fetch(request, asked.replica_id, asked.max_wait_ms)
            if session_id or epoch != FINAL_EPOCH:
                if isinstance(found := _session_of(broker, asked, session_id, epoch, snapshot), ErrorCode):
                    request.dequeued_ns = request.dequeued_ns or began_ns
                    (call or plain_call(request, broker)).respond(FetchResponse(error_code=found))
                    continue
                session = found
            limit = broker.fetch_max_bytes if call is None else min(broker.fetch_max_bytes, call.most_bytes())
            client = _client_of(request, asked) if selects else None
            denied = _denied(broker, request, asked, session) if checks and not is_broker else NO_TOPICS
            member, key = (request, call, session or NO_SESSION), None
            if equal is not None and not is_follower and equal[asked] > 1 and (session is None or session.is_small):
                key = asked, limit, client, denied, session and session.state()
                if (first := first_of.get(key)) is not None:
                    first.members.append(member)
                    continue
            reader = session or _reader_of(broker, request, asked)
            reader.configure(asked, limit, client, is_broker)
            reader.admit(snapshot, denied)
            reader.members = [member]
            readers.append(reader)
            if key is not None:
                first_of[key] = reader
        except Exception as error:
            if session is not None:
                session.give_up()
            fail_request(request, broker, error)
    share_ns = (_now_ns(requests) - began_ns) // len(requests) if has_quotas else None
    is_apart = equal is not None and broker.replica_manager.disks.has_several
    for reader in readers:
        if is_apart:  # a read that hangs then keeps no other waiting
            reader.members[0][0].continue_in_turn(partial(_start_apart, broker, reader, share_ns))
        else:
            _start(reader, share_ns)


def _reader_of(broker: BrokerContext, request: Request, asked: Asked) -> ClientReader:
    """The connection closes what it keeps. Lock-free: it starts one request at a time."""
    kept = request.connection.repeated
    reader: ConnectionReader | None = kept.get(_FETCH)
    if reader is None or not reader.begin():
        reader = kept[_FETCH] = ConnectionReader(broker)
        if request.is_gone:
            reader.close()
    try:
        reader.apply(asked)
    except Exception as error:
        reader.fail(error)
        raise
    return reader


def _session_of(
    broker: BrokerContext, asked: Asked, session_id: int, epoch: int, snapshot: MetadataSnapshot
) -> SessionReader | ErrorCode | None:
    """The session's reader, which has followed the request's changes. None for a request that ends its session."""
    sessions, uses_topic_ids = broker.fetch_bounds.sessions, asked.version >= 13
    reader: SessionReader | ErrorCode
    if epoch in (INITIAL_EPOCH, FINAL_EPOCH):
        sessions.remove(session_id)
        if epoch == FINAL_EPOCH:
            return None
        reader = SessionReader(broker, uses_topic_ids)
        reader.apply(asked, snapshot.topic_names)
        return reader
    session: Session | None = sessions.get(session_id)
    if session is None:
        return ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    if isinstance(reader := session.begin(epoch, uses_topic_ids), SessionReader):
        reader.apply(asked, snapshot.topic_names)
        if reader.size:
            sessions.note_use(session, reader.size)
        else:
            sessions.remove(session_id)
    return reader


def _start(reader: ClientReader, share_ns: int | None) -> None:
    """With quotas, `share_ns` is the time that each request has taken so far."""
    members = reader.members
    now_ns = members[0][0].responder.now_ns
    if share_ns is not None:
        began_ns = now_ns() - share_ns
        for request, _, _ in members:
            request.dequeued_ns = request.dequeued_ns or began_ns
    reader.fetch(len(members))
    if reader.members is members:
        done_ns = now_ns()
        for request, _, _ in members:
            request.local_done_ns = request.local_done_ns or done_ns


def _start_apart(broker: BrokerContext, reader: ClientReader, share_ns: int | None) -> None:
    _start(reader, share_ns)
    broker.action_queue.run()


def _denied(broker: BrokerContext, request: Request, asked: Asked, session: SessionReader | None) -> frozenset[str]:
    """The topics that a client may not read. One that only claims to be a follower may read none."""
    if session is None:
        names = [name for name, _, rows in asked.topics if rows]
    else:
        names = [topic.name for topic in session.topics.values() if topic.wanted]
    topics = [name for name in dict.fromkeys(names) if name is not None]
    if asked.replica_id >= 0:
        return frozenset(topics)
    if _is_repair(broker, request, asked):
        return NO_TOPICS
    authorize = partial(broker.authorizer.authorize, request.connection, Operation.READ, ResourceType.TOPIC)
    return frozenset([name for name in topics if not authorize(name)])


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


def _client_of(request: Request, asked: Asked) -> ClientMetadata:
    connection, client_id = request.connection, request.header.client_id or ""
    return ClientMetadata(
        asked.rack_id, client_id, connection.client_host, connection.principal, connection.listener_name
    )
