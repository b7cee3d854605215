"""AlterPartitionReassignments (key 45, versions 0-1): give partitions other replicas, or stop doing so.

Answered by the active controller once the reassignment is accepted; it then goes on in the background.

Versions: 1 the request may forbid changes of the replication factor (KIP-860).
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.checks.groups import partitions_of
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)
from odradek.reporting.audit import Change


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


def _audit(
    call: Call[AlterPartitionReassignmentsRequest], response: AlterPartitionReassignmentsResponse
) -> Iterator[Change]:
    codes = {tp: each.error_code for tp, each in partitions_of(response.responses)}
    for tp, each in dict(partitions_of(call.request.topics)).items():
        code = codes.get(tp, response.error_code)
        if code != ErrorCode.NO_REASSIGNMENT_IN_PROGRESS and (code or tp not in call.unchanged):
            action = "cancel-reassignment" if each.replicas is None else "reassign"
            details = {"partition": tp.partition, "replicas": each.replicas, "previous": call.found.get(tp)}
            yield change(action, "topic", tp.topic, code, **details)


@api(ApiKey.ALTER_PARTITION_REASSIGNMENTS, versions=(0, 1), audit=Audit(_audit), kafka4_from=1, error_form=_error_form)
def handle(call: Call[AlterPartitionReassignmentsRequest]) -> None:
    require_cluster(call, Operation.ALTER)
    for tp, each in dict(partitions_of(call.request.topics)).items():
        current = call.broker.controller.context.assignment(tp)  # lock-free: an assignment is replaced as a whole
        call.found[tp] = current.origin or None
        if each.replicas is not None and current.reassign_to(each.replicas) == current:
            call.unchanged.add(tp)
    call.broker.controller.alter_partition_reassignments(call.request, call.respond)
