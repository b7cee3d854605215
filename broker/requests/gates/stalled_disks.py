"""Keeps requests for a blocked log directory from the handler threads, which they would use up.

| request | waits here | and then gets |
|---|---|---|
| Produce | until the directory is stalled or has failed | KAFKA_STORAGE_ERROR for its partitions there |
| of a coordinator | for a second: the heartbeats of its connection wait behind it | COORDINATOR_NOT_AVAILABLE |

Neither waits for a partition that another broker leads by now. Reads do not pass here: they leave such partitions out,
or fail them one by one. LeaderAndIsr and StopReplica wait in the directory's own queue. If that is full, the connection
is closed, and the controller sends the request again.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from odradek.broker.replication.become_leader_or_follower import leader_and_isr_states, stop_replica_states
from odradek.broker.requests.checks.groups import is_group_busy
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_call
from odradek.broker.requests.gates.used_partitions import Named, has_many, of_transaction, of_writing_group, produced
from odradek.broker.requests.parking import NO_DEADLINE_MS, Cause
from odradek.broker.requests.registry import Call
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.directory.admission import GO, WAIT, Use
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode

_COORDINATOR_WAIT_MS: Final = 1_000


def _of_groups(call: Call[Any], group_ids: Iterable[str]) -> Iterable[TopicPartition]:
    """The coordinator partitions of those groups whose lock is taken, or whose coordinator is moving.

    It is for requests that need not write.
    """
    broker = call.broker
    for group_id in group_ids:
        tp = TopicPartition(OFFSETS_TOPIC, broker.group_coordinator.partition_for(group_id))
        if _has_moved(broker, tp) or (call.header.api_key != ApiKey.HEARTBEAT and is_group_busy(broker, group_id)):
            yield tp


def _of_group(call: Call[Any]) -> Iterable[TopicPartition]:
    if has_many(call):
        return _of_groups(call, [each.group_id for each in call.request.groups])
    return _of_groups(call, [call.request.group_id])


_NAMED: Final[dict[int, Named]] = {
    ApiKey.PRODUCE: produced,
    **dict.fromkeys((ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT, ApiKey.SYNC_GROUP), of_writing_group),
    **dict.fromkeys((ApiKey.HEARTBEAT, ApiKey.JOIN_GROUP, ApiKey.LEAVE_GROUP, ApiKey.OFFSET_FETCH), _of_group),
    **dict.fromkeys((ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT, ApiKey.OFFSET_DELETE), _of_group),
    ApiKey.DESCRIBE_GROUPS: lambda call: _of_groups(call, call.request.groups),
    ApiKey.DELETE_GROUPS: lambda call: _of_groups(call, call.request.groups_names),
    ApiKey.CONSUMER_GROUP_DESCRIBE: lambda call: _of_groups(call, call.request.group_ids),
    ApiKey.SHARE_GROUP_DESCRIBE: lambda call: _of_groups(call, call.request.group_ids),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: lambda call: _of_groups(call, [each.group_id for each in call.request.groups]),
    **dict.fromkeys((ApiKey.ALTER_SHARE_GROUP_OFFSETS, ApiKey.DELETE_SHARE_GROUP_OFFSETS), _of_group),
    **dict.fromkeys((ApiKey.INIT_PRODUCER_ID, ApiKey.ADD_PARTITIONS_TO_TXN), of_transaction),
    **dict.fromkeys((ApiKey.ADD_OFFSETS_TO_TXN, ApiKey.END_TXN), of_transaction),
}
_CHANGED: Final[dict[int, Named]] = {
    ApiKey.LEADER_AND_ISR: lambda call: (tp for _, tp, _ in leader_and_isr_states(call.request, call.version)),
    ApiKey.STOP_REPLICA: lambda call: (tp for tp, _, _ in stop_replica_states(call.request, call.version)),
}


def _has_moved(broker: BrokerContext, tp: TopicPartition) -> bool:
    known = broker.metadata_cache.partition_state(*tp)
    return known is None or known.leader != broker.broker_id


def on_blocking(broker: BrokerContext, is_blocking: bool) -> None:
    """Switch the gate on while a log directory keeps requests away, and off otherwise.

    Each check of the disks wakes `Cause.DISK`.
    """
    broker.stall_gate = takes if is_blocking else None


def takes(call: Call[Any]) -> bool:
    """Whether the call has been refused, or waits."""
    broker, request, key = call.broker, call.raw, call.header.api_key
    availability = broker.replica_manager.partitions.availability
    if (changed := _CHANGED.get(key)) is not None:
        if is_refused := not availability.admits_changes(changed(call)):
            call.close_connection()  # an error would not do: the controller repeats only a request without a response
        return is_refused
    used = _NAMED[key](call) if key in _NAMED else ()
    if not (blocked := [tp for tp in used if availability.admit(Use.APPEND, tp) is not GO]):
        return False

    def has_ended() -> bool:
        return not any(availability.admit(Use.APPEND, tp) is WAIT and not _has_moved(broker, tp) for tp in blocked)

    waited_ms = (request.responder.now_ns() - request.received_ns) // 1_000_000
    left_ms = NO_DEADLINE_MS if key == ApiKey.PRODUCE else _COORDINATOR_WAIT_MS - waited_ms
    must_wait = left_ms > 0 and not has_ended()
    if must_wait and (wait := broker.parking.admit(request, Cause.DISK, {Cause.DISK: has_ended}, left_ms)):
        wait.park(request)
        return True
    has_moved = all(_has_moved(broker, tp) for tp in blocked)
    if key != ApiKey.PRODUCE:
        code = ErrorCode.NOT_COORDINATOR if has_moved else ErrorCode.COORDINATOR_NOT_AVAILABLE
    elif must_wait or call.request.transactional_id:  # a verification would need the log's lock
        code = ErrorCode.NOT_LEADER_OR_FOLLOWER if has_moved else ErrorCode.KAFKA_STORAGE_ERROR
    else:
        return False  # the append refuses these partitions and takes the others
    fail_call(call, ApiError(code))
    return True
