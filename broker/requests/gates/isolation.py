"""All that a broker does with requests when it may have been replaced. `replication/leader/isolation.py` judges that.

Without a recent sign, a request waits for one if it would write (`wait_to_write`), or if its response could send a
client back to an earlier offset (`wait_to_read`). Those responses are OffsetFetch and FindCoordinator for a coordinator
on this broker, and OFFSET_OUT_OF_RANGE beyond the end of a log. If no sign comes in time, the connection is closed.

Once it is isolated, it closes connections at once, also those whose requests wait already (`fetch/isolation.py`).
A client looks for another leader or coordinator when its connection closes. An error would not do, since the client
could then have a later write accepted on the same connection, or ask this broker again and again.

| request                                       | its connection is closed, after the responses before it |
|-----------------------------------------------|---------------------------------------------------------|
| Produce, unless `acks=0`                      | if it names a replicated partition that is led here     |
| of a group member or a transactional producer | if its coordinator's partition is one                   |
| of a share consumer                           | always                                                  |
| a consumer's Fetch of a replicated partition  | if it waits, and only after its own response            |

All others are served, so that the last broker of a cluster can still be read.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from odradek.broker.replication.partition import Partition
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.gates.used_partitions import Named, has_many, of_transaction, of_writing_group, produced
from odradek.broker.requests.parking import NO_DEADLINE_MS, Cause, Tests, Wait
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.topic_names import OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.request import Request

OFFSET_WAIT_MS: Final = 900
"""A request for offsets waits at most this long for a sign, so that its client hears within a second."""
_MS: Final = 1_000_000


def _acknowledged(call: Call[Any]) -> Iterable[TopicPartition]:
    return produced(call) if call.request.acks else ()


_NAMED: Final[dict[int, Named]] = {
    ApiKey.PRODUCE: _acknowledged,
    **dict.fromkeys((ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.LEAVE_GROUP), of_writing_group),
    **dict.fromkeys((ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT), of_writing_group),
    **dict.fromkeys((ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT, ApiKey.OFFSET_DELETE), of_writing_group),
    **dict.fromkeys((ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_PARTITIONS_TO_TXN), of_transaction),
    **dict.fromkeys((ApiKey.ADD_OFFSETS_TO_TXN, ApiKey.END_TXN), of_transaction),
}
_OF_SHARES: Final = ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE


def _fetched_groups(call: Call[Any]) -> Iterable[TopicPartition]:
    """The coordinator partitions of an OffsetFetch's groups. Version 0 has none, since it reads ZooKeeper."""
    groups = call.request.groups if has_many(call) else [call.request] if call.version else []
    return _coordinators(call, ResourceType.GROUP, (each.group_id for each in groups))


def _sought_coordinators(call: Call[Any]) -> Iterable[TopicPartition]:
    """The coordinator partitions for which the response to FindCoordinator would name this broker."""
    request, broker = call.request, call.broker
    if (kind := {0: ResourceType.GROUP, 1: ResourceType.TRANSACTIONAL_ID}.get(request.key_type)) is not None:
        for tp in _coordinators(call, kind, request.coordinator_keys if call.version >= 4 else [request.key]):
            if (known := broker.metadata_cache.partition_state(*tp)) is not None and known.leader == broker.broker_id:
                yield tp


def _coordinators(call: Call[Any], kind: ResourceType, names: Iterable[str]) -> Iterable[TopicPartition]:
    """The coordinator partitions of those groups or transactional ids that the caller may describe."""
    for name in (each for each in names if may(call, Operation.DESCRIBE, kind, each, explicit=False)):
        if kind is ResourceType.GROUP:
            yield TopicPartition(OFFSETS_TOPIC, call.broker.group_coordinator.partition_for(name))
        else:
            yield TopicPartition(TRANSACTION_TOPIC, call.broker.txn_coordinator.store.partition_of(name))


_READ: Final[dict[int, Named]] = {ApiKey.OFFSET_FETCH: _fetched_groups, ApiKey.FIND_COORDINATOR: _sought_coordinators}


def takes(call: Call[Any]) -> bool:
    """Whether the call has closed its connection, or waits."""
    broker, request = call.broker, call.raw
    if is_turned_away(broker, request):
        request.close_connection()
        return True
    if (named := _READ.get(call.header.api_key)) is None or not broker.isolation.is_watching:
        return False
    led = filter(broker.isolation.concerns, map(broker.replica_manager.partitions.get, named(call)))
    if wait := wait_to_read(broker, request, led):
        wait.park(request)
    return wait is not None


def is_turned_away(broker: BrokerContext, request: Request) -> bool:
    """Whether the request has to close its connection."""
    if not broker.isolation.is_isolated:
        return False
    manager, key = broker.replica_manager, request.header.api_key
    if (named := _NAMED.get(key)) is None:
        return key in _OF_SHARES
    if not request.frame:  # a Produce request that awaits its replicas has kept only its routes
        return any(
            broker.isolation.concerns(manager.partitions.get(TopicPartition(*each.tp))) for each in request.written
        )
    try:
        call = Call(request, request.message, broker)
    except ProtocolError:  # the dispatcher refuses it
        return False
    return any(broker.isolation.concerns(manager.partitions.get(tp)) for tp in named(call))


def wait_to_write(
    broker: BrokerContext, request: Request, partitions: Iterable[Partition], timeout_ms: int
) -> Wait | None:
    """A write's wait for a sign that this broker has not been replaced; None if the write may go on.

    A `timeout_ms` that is not positive says nothing about how long its client waits.
    """
    if not any(map(broker.isolation.doubts, partitions)):
        return None
    return _wait(broker, request.received_ns + (timeout_ms if timeout_ms > 0 else NO_DEADLINE_MS) * _MS, is_write=True)


def wait_to_read(broker: BrokerContext, request: Request, partitions: Iterable[Partition | None]) -> Wait | None:
    """A read's wait for a sign that this broker has not been replaced.

    None if the response may speak of the offsets of these partitions.
    """
    if not any(map(broker.isolation.doubts_offsets, partitions)):
        return None
    return _wait(broker, request.responder.now_ns() + OFFSET_WAIT_MS * _MS, is_write=False)


def _wait(broker: BrokerContext, deadline_ns: int, *, is_write: bool) -> Wait:
    isolation, now_ns = broker.isolation, broker.clock.monotonic_ns
    isolation.look_for_sign()

    def has_ended() -> bool:
        return isolation.has_sign(for_writes=is_write) or (is_write and isolation.is_isolated)

    def outcome(request: Request, lasting: Tests) -> None:
        """Dispatch the request again if a sign has come in time and its client is there; else close the connection.

        A client that has given up repeats its write elsewhere, and those that it has sent behind it.
        """
        if isolation.has_sign(for_writes=is_write) and now_ns() < deadline_ns and not request.is_gone:
            request.dispatch_again()
        else:
            request.close_connection()

    timeout_ms = (deadline_ns - now_ns()) // _MS
    return Wait(broker.parking, Cause.ISOLATION, {Cause.ISOLATION: has_ended}, timeout_ms, outcome)
