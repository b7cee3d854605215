"""A group of Fetch requests: those of a turn of the event loop, or one in the handler pool.

Each request has its own reader, authorization and quota. Consumers that then ask for the same share the first one's
fetch: its reads, its wait and its encoding. They arrived together, so they have one deadline.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.replication.results import DEBUGGING_REPLICA_ID, FUTURE_REPLICA_ID, ClientMetadata
from odradek.broker.requests.contract import LogWork, Waiting
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.connections import ConnectionReader
from odradek.broker.requests.fetch.parsing import FIRST_VERSION_WITH_TOPIC_IDS, FetchSpec, Parsed
from odradek.broker.requests.fetch.readers import NO_TOPICS, ClientReader
from odradek.broker.requests.fetch.responses import NO_SESSION, plain_call
from odradek.broker.requests.fetch.sessions import FetchSession, SessionReader
from odradek.broker.requests.fetch_session_cache import FINAL_EPOCH, INITIAL_EPOCH
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchResponse
from odradek.network.server.requests.request import Request

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

CONSUMER_METRICS = ("FetchConsumer", "Fetch")
_FOLLOWER_METRICS = ("FetchFollower", "Fetch")
_FETCH: Final = int(ApiKey.FETCH)
_WITHOUT_SESSION: Final = INITIAL_EPOCH, FINAL_EPOCH
_MAX_COMPARED: Final = 128
"""Comparing sessions of more partitions costs more than a fetch for each."""

Accepted = Sequence[tuple[Request, Parsed, FetchSession | None]]
"""Each request with the session that it names, if the cache has that."""


class Reads(LogWork[ClientReader]):
    """The readers of a group's admitted Fetch requests."""

    __slots__ = ()

    is_served_together = False

    def __init__(self, admitted: list[ClientReader]) -> None:
        self.admitted = admitted

    def serve(self, step: list[ClientReader]) -> Waiting:
        """Start each reader's fetch, which responds now or after its wait."""
        for reader in step:
            members = reader.members
            reader.fetch(len(members))
            if reader.members is members:
                done_ns = 0
                for request, _, _ in members:
                    done_ns = done_ns or request.responder.now_ns()
                    request.local_done_ns = request.local_done_ns or done_ns
        return ()

    def requests_of(self, each: ClientReader) -> list[Request]:
        return [request for request, _, _ in each.members]


def admit(broker: BrokerContext, requests: Accepted) -> Reads | None:
    """Give each request its reader, or refuse it. An exception fails only the request that it concerns."""
    manager, snapshot, has_quotas = broker.replica_manager, broker.metadata_cache.snapshot, broker.quotas.is_active
    checks, selects, names = not broker.authorizer.allows_everything, manager.selects_replicas, snapshot.topic_names
    readers: list[ClientReader] = []
    first_of: dict[tuple[Any, ...], ClientReader] = {}
    for request, (asked, session_id, epoch), cached in requests:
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
                if type(found := _session_of(broker, asked, cached, epoch, names)) is ErrorCode:
                    (call or plain_call(request, broker)).respond(FetchResponse(error_code=found))
                    continue
                session = found
            limit = broker.fetch_max_bytes if call is None else min(broker.fetch_max_bytes, call.most_bytes())
            client = _client_of(request, asked) if selects else None
            denied = _denied(broker, request, asked, session, names) if checks and not is_broker else NO_TOPICS
            member, key = (request, call, session or NO_SESSION), None
            if asked.is_shared and not is_follower and (session is None or session.size <= _MAX_COMPARED):
                key = asked, limit, client, denied, session and session.state()
                if (first := first_of.get(key)) is not None:
                    first.members.append(member)
                    continue
            reader = session or _reader_of(broker, request, asked, names)
            reader.admit(asked, limit, client, is_broker, snapshot, denied)
            reader.members = [member]
            readers.append(reader)
            if key is not None:
                first_of[key] = reader
        except Exception as error:
            if session is not None:
                session.give_up()
            fail_request(request, broker, error)
    return Reads(readers) if readers else None


def _reader_of(broker: BrokerContext, request: Request, asked: FetchSpec, names: Mapping[bytes, str]) -> ClientReader:
    """The connection's reader, set to what this request without a session asks for.

    The connection closes what it keeps. Lock-free: it starts one request at a time.
    """
    kept = request.connection.repeated
    reader: ConnectionReader | None = kept.get(_FETCH)
    if reader is None or not reader.begin():
        reader = kept[_FETCH] = ConnectionReader(broker)
        if request.is_gone:
            reader.close()
    try:
        reader.apply(asked, names)
    except Exception as error:
        reader.fail(error)
        raise
    return reader


def _session_of(
    broker: BrokerContext, asked: FetchSpec, session: FetchSession | None, epoch: int, names: Mapping[bytes, str]
) -> Any:
    """The session's reader, which has followed the request's changes; an `ErrorCode`; or None if the session ends."""
    sessions, uses_topic_ids = broker.fetch_bounds.sessions, asked.version >= FIRST_VERSION_WITH_TOPIC_IDS
    reader: SessionReader | ErrorCode
    if epoch in _WITHOUT_SESSION:
        if session is not None:
            sessions.remove(session.id)
        if epoch == FINAL_EPOCH:
            return None
        reader = SessionReader(broker, uses_topic_ids)
        reader.apply(asked, names)
        return reader
    if session is None:
        return ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    if type(reader := session.begin(epoch, uses_topic_ids)) is SessionReader:
        reader.apply(asked, names)
        if reader.size:
            sessions.note_use(session, reader.size)
        else:
            sessions.remove(session.id)
    return reader


def _denied(
    broker: BrokerContext, request: Request, asked: FetchSpec, session: SessionReader | None, names: Mapping[bytes, str]
) -> frozenset[str]:
    """The topics that a client may not read. One that only claims to be a follower may read none."""
    if session is None:
        by_id = asked.version >= FIRST_VERSION_WITH_TOPIC_IDS
        named = [names.get(topic_id) if by_id else name for name, topic_id, rows in asked.topics if rows]
    else:
        named = [topic.name for topic in session.topics.values() if topic.wanted]
    topics = [name for name in dict.fromkeys(named) if name is not None]
    if asked.replica_id >= 0:
        return frozenset(topics)
    if _is_repair(broker, request, asked):
        return NO_TOPICS
    authorize = partial(broker.authorizer.authorize, request.connection, Operation.READ, ResourceType.TOPIC)
    return frozenset([name for name in topics if not authorize(name)])


def _may_act_as_broker(broker: BrokerContext, request: Request, *, explicit: bool = True) -> bool:
    action = Operation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME
    return broker.authorizer.authorize(request.connection, *action, explicit=explicit)


def _is_repair(broker: BrokerContext, request: Request, asked: FetchSpec) -> bool:
    """Whether another broker fetches as the debugging replica or as a future one, which a follower serves too."""
    is_replica = asked.replica_id in (DEBUGGING_REPLICA_ID, FUTURE_REPLICA_ID)
    return is_replica and _may_act_as_broker(broker, request, explicit=False)


def _client_of(request: Request, asked: FetchSpec) -> ClientMetadata:
    connection, client_id = request.connection, request.header.client_id or ""
    return ClientMetadata(
        asked.rack_id, client_id, connection.client_host, connection.principal, connection.listener_name
    )
