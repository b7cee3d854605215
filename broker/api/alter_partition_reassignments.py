"""AlterPartitionReassignments (key 45, versions 0-1): give partitions other replicas, or stop doing so.

Answered by the active controller once the reassignment is accepted; it then goes on in the background.

Versions: 1 the request may forbid changes of the replication factor (KIP-860).
"""

from __future__ import annotations

from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)


def _error_form(
    call: Call[AlterPartitionReassignmentsRequest], code: ErrorCode, message: str | None
) -> AlterPartitionReassignmentsResponse:
    return AlterPartitionReassignmentsResponse(
        error_code=code,
        error_message=message,
        responses=[
            ReassignableTopicResponse(
                name=topic.name,
                partitions=[
                    ReassignablePartitionResponse(
                        partition_index=partition.partition_index, error_code=code, error_message=message
                    )
                    for partition in topic.partitions
                ],
            )
            for topic in call.request.topics
        ],
    )


@api(ApiKey.ALTER_PARTITION_REASSIGNMENTS, versions=(0, 1), kafka4_from=1, error_form=_error_form)
def handle(call: Call[AlterPartitionReassignmentsRequest]) -> None:
    require_cluster(call, Operation.ALTER)
    call.broker.controller.alter_partition_reassignments(call.request, call.respond)
