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

import threading
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

from odradek.broker.replication.become_leader_or_follower import leader_and_isr_states, stop_replica_states
from odradek.broker.requests.checks.groups import is_group_busy
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_call
from odradek.broker.requests.gates.used_partitions import Named, has_many, of_transaction, of_writing_group, produced
from odradek.broker.requests.registry import Call
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.directory.admission import GO, WAIT, Use
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.server.requests.request import Request

MAX_WAITING_BYTES: Final = 64 << 20
"""Of all waiting requests. One that does not fit is refused at once."""
_COORDINATOR_WAIT_NS: Final = 1_000_000_000


def _of_groups(call: Call[Any], group_ids: Iterable[str]) -> Iterable[TopicPartition]:
    """For requests that need not write: only a group whose lock is taken, or whose coordinator is moving."""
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


class _Waiting(NamedTuple):
    request: Request
    partitions: list[TopicPartition]


class StallGate:
    """`on_blocking` and `on_check` listen to the `DiskWatch`. Thread-safe."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker
        self._availability = broker.replica_manager.partitions.availability
        self._lock = threading.Lock()
        self._waiting: list[_Waiting] = []
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def on_blocking(self, is_blocking: bool) -> None:
        """Requests pass the gate only while a directory keeps some away."""
        self._broker.stall_gate = self.takes if is_blocking else None

    def takes(self, call: Call[Any]) -> bool:
        """Whether the call has been refused, or waits and will be dispatched again."""
        if (changed := _CHANGED.get(call.header.api_key)) is not None:
            return self._refuses_change(call, changed(call))
        request, named = call.raw, _NAMED.get(call.header.api_key)
        used = () if named is None else named(call)
        blocked = [tp for tp in used if self._availability.admit(Use.APPEND, tp) is not GO]
        if not blocked:
            return False
        waiting = _Waiting(request, blocked)
        must_wait = self._must_wait(waiting)
        if must_wait and self._add(waiting):
            if self._broker.stall_gate is None:  # the last check may be over
                self.on_check()
            return True
        has_moved = all(_has_moved(self._broker, tp) for tp in blocked)
        if call.header.api_key != ApiKey.PRODUCE:
            code = ErrorCode.NOT_COORDINATOR if has_moved else ErrorCode.COORDINATOR_NOT_AVAILABLE
        elif must_wait or call.request.transactional_id:  # a verification would need the log's lock
            code = ErrorCode.NOT_LEADER_OR_FOLLOWER if has_moved else ErrorCode.KAFKA_STORAGE_ERROR
        else:
            return False  # the append refuses these partitions and takes the others
        fail_call(call, ApiError(code))
        return True

    def _refuses_change(self, call: Call[Any], changed: Iterable[TopicPartition]) -> bool:
        """An error would not do: the controller repeats only a request that has no response."""
        if self._availability.admits_changes(changed):
            return False
        call.close_connection()
        return True

    def _add(self, waiting: _Waiting) -> bool:
        with self._lock:
            if self._waiting and self._bytes + waiting.request.size > MAX_WAITING_BYTES:
                return False
            self._bytes += waiting.request.size
            self._waiting.append(waiting)
            return True

    def _must_wait(self, waiting: _Waiting) -> bool:
        request = waiting.request
        if request.header.api_key != ApiKey.PRODUCE and (
            request.responder.now_ns() - request.received_ns >= _COORDINATOR_WAIT_NS
        ):
            return False
        return any(
            self._availability.admit(Use.APPEND, tp) is WAIT and not _has_moved(self._broker, tp)
            for tp in waiting.partitions
        )

    def on_check(self) -> None:
        """Dispatch again what need not wait any longer."""
        over: list[_Waiting] = []
        with self._lock:
            everything, self._waiting = self._waiting, []
            for each in everything:
                (self._waiting if self._must_wait(each) else over).append(each)
            self._bytes -= sum(each.request.size for each in over)
        for each in over:
            each.request.dispatch_again()
