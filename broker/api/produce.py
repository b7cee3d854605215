"""Produce (key 0, versions 0-13): append record batches.

acks 0 is never answered, and any failure of it closes the connection; acks 1 is answered after the local append;
acks -1 when the in-sync replicas have the records, or at the timeout. A partition that fails does not fail the others.
A batch that would overtake its idempotent producer's refused first batch closes the connection.
From version 3 a partition carries exactly one batch of format 2; older versions may carry older formats.
From version 10 NOT_LEADER_OR_FOLLOWER comes with the leader that this broker knows of.

The steps are in `broker/requests/produce/`. The event loop runs them for a whole turn (`turn.py`); this
handler runs them in the pool for a request that costs too much there.

Versions: 1 throttle time; 2 record format 1 and log append time; 3 record format 2, transactional id (KIP-98);
4 KAFKA_STORAGE_ERROR; 5 log start offset; 6 a throttled client waits by itself (KIP-219); 7 zstd (KIP-110); 8 record
errors and an error message (KIP-467); 9 flexible; 10 the current leader and its endpoint (KIP-951);
11 TRANSACTION_ABORTABLE (KIP-890); 12 transaction version 2: the write adds its partition to the transaction;
13 topic ids (KIP-516).
"""

from __future__ import annotations

from typing import Any, Final

from odradek.broker.requests.produce import wire
from odradek.broker.requests.produce.admission import admit, check_costly
from odradek.broker.requests.produce.appending import finish_alone, is_ready
from odradek.broker.requests.produce.holding import holds_for_partitions
from odradek.broker.requests.produce.old_producers import convert_and_append
from odradek.broker.requests.produce.overtaking import note_refused_request
from odradek.broker.requests.produce.responses import fail
from odradek.broker.requests.produce.routes import Routes
from odradek.broker.requests.registry import Call, api
from odradek.log.records.budget import UNLIMITED, Budget
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import (
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)

_POOL_LOOP_BYTES: Final = 32 << 10
"""Records beyond this are rebuilt in another process: a long Python loop slows every thread of the broker."""


def _error_form(call: Call[ProduceRequest], code: ErrorCode, message: str | None) -> ProduceResponse | None:
    request = call.request
    if request is None or request.acks == 0:
        return None
    note_refused_request(call.connection, request)
    return ProduceResponse(
        responses=[
            TopicProduceResponse(
                name=topic.name,
                topic_id=topic.topic_id,
                partition_responses=[
                    PartitionProduceResponse(
                        index=partition.index, error_code=code, base_offset=-1, error_message=message
                    )
                    for partition in topic.partition_data
                ],
            )
            for topic in request.topic_data
        ]
    )


@api(ApiKey.PRODUCE, versions=(0, 13), kafka4_from=12, error_form=_error_form)
def handle(call: Call[ProduceRequest]) -> None:
    broker, routes = call.broker, Routes(call.broker)
    produce = admit(broker, routes, call.raw, _parsed(call), _budget(call, _POOL_LOOP_BYTES), call)
    if produce.failures and holds_for_partitions(broker, routes, produce):
        return

    def proceed(converted: dict[TopicPartition, Any]) -> None:
        try:
            check_costly(produce, converted, _budget(call, UNLIMITED))
            if is_ready(broker, produce):
                finish_alone(broker, produce)
        except Exception as error:
            fail(broker, produce, error)

    convert_and_append(call, {route.tp: records for route, records in produce.costly.items()}, proceed)


def _parsed(call: Call[ProduceRequest]) -> wire.Parsed:
    return wire.of_message(call.request, call.header.api_version)


def _budget(call: Call[ProduceRequest], loop_bytes: int) -> Budget:
    clock = call.broker.clock
    return Budget(clock.wall_ms(), clock.monotonic_ns, loop_bytes)
