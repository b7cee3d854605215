"""Heartbeat (key 12, versions 0-4): a member is alive; the answer tells whether it must join again.

Versions: 1 throttle time; 2 a throttled client waits by itself (KIP-219); 3 instance ids of static members (KIP-345);
4 flexible.
"""

from __future__ import annotations

from odradek.broker.coordinators.groups.classic import requests
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.presence import Sign
from odradek.broker.requests.checks.groups import busy_group, is_group_busy, require_group
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import QUICK_BYTES
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.heartbeat import HeartbeatRequest, HeartbeatResponse
from odradek.network.server.requests.request import Request


def _is_quick(broker: BrokerContext, request: Request) -> bool:
    return request.size <= QUICK_BYTES and not is_group_busy(broker, request.message.group_id)


@api(ApiKey.HEARTBEAT, versions=(0, 4), audit=None, is_quick=_is_quick)
def handle(call: Call[HeartbeatRequest]) -> HeartbeatResponse:
    request = call.request
    require_group(call, Operation.READ, request.group_id)
    if departures := call.broker.group_coordinator.departures:
        departures.note(Sign.HEARTBEAT, call.connection, request.group_id, request.member_id)
    group = busy_group(call.broker, request.group_id)
    if isinstance(group, ClassicGroup) and not call.broker.replica_manager.disks.is_free(group.lock):
        # A write of the group hangs with its lock. The session's timer needs the lock too, and will find this.
        if (member := group.members.get(request.member_id)) is None:
            return HeartbeatResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)
        member.extended_to_ms = group.monotonic_ms() + member.session_timeout_ms
        return HeartbeatResponse()
    error = call.broker.group_coordinator.heartbeat(
        requests.HeartbeatRequest(request.group_id, request.generation_id, request.member_id, request.group_instance_id)
    )
    return HeartbeatResponse(error_code=error)
