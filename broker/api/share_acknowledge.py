"""ShareAcknowledge (key 79, versions 1-2): accept, release or reject records that a member holds (KIP-932).

The acknowledgements of a partition are applied together or not at all, and confirmed when they are replicated. The
final session epoch also ends the session and releases the member's other records.

Versions: 2 renewal of locks (KIP-1222).
"""

from __future__ import annotations

from functools import partial

from odradek.broker.requests.checks.leader_hints import endpoints
from odradek.broker.requests.checks.share_fetch import (
    Outcomes,
    acknowledge,
    by_topic_id,
    leader_hint,
    named_partitions,
    require_member,
)
from odradek.broker.requests.registry import Call, api
from odradek.broker.requests.shares import sharing_writes
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.share_acknowledge import (
    LeaderIdAndEpoch,
    NodeEndpoint,
    PartitionData,
    ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
)


@api(ApiKey.SHARE_ACKNOWLEDGE, versions=(1, 2), audit=None, is_grouped=True)
@sharing_writes
def handle(call: Call[ShareAcknowledgeRequest]) -> None:
    group_id, member_id = require_member(call)
    session = call.broker.share_partitions().sessions.advance(group_id, member_id, call.request.share_session_epoch)
    lock_ms = call.broker.share_settings.of(group_id).lock_duration_ms
    acknowledge(call, session, named_partitions(call), partial(_respond, call, lock_ms))


def _respond(call: Call[ShareAcknowledgeRequest], lock_ms: int, outcomes: Outcomes) -> None:
    partitions = {}
    for key, error in outcomes.items():
        data = partitions[key] = PartitionData(partition_index=key.partition)
        if error is not None:
            data.error_code, data.error_message = error.code, error.message
        data.current_leader = leader_hint(call, key, [data.error_code], LeaderIdAndEpoch)
    leaders = {data.current_leader.leader_id for data in partitions.values()}
    call.respond(
        ShareAcknowledgeResponse(
            acquisition_lock_timeout_ms=lock_ms,
            responses=[
                ShareAcknowledgeTopicResponse(topic_id=topic_id, partitions=each)
                for topic_id, each in by_topic_id(partitions)
            ],
            node_endpoints=endpoints(call, leaders, NodeEndpoint),
        )
    )
