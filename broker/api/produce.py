"""Produce (key 0, versions 0-13): append record batches.

acks 0 is never answered, and any failure of it closes the connection. acks -1 is answered when the in-sync replicas
have the records, or at the timeout. acks 1 is served as -1, or with `odradek.acks.upgrade.enable=false` answered after
the local append. A partition that fails does not fail the others.
A batch that would overtake its idempotent producer's refused first batch closes the connection.
From version 3 a partition carries exactly one batch of format 2; older versions may carry older formats.
From version 10 NOT_LEADER_OR_FOLLOWER comes with the leader that this broker knows of.
With `FILL_ACKS`, the batches are copies for a topic that is being filled, and name their own offsets.

`handle` takes the steps of `broker/requests/produce/` for a group of requests, whose batches for one partition share a
write. Every request keeps its own offsets, errors, acks and timeout.

Versions: 1 throttle time; 2 record format 1 and log append time; 3 record format 2, transactional id (KIP-98);
4 KAFKA_STORAGE_ERROR; 5 log start offset; 6 a throttled client waits by itself (KIP-219); 7 zstd (KIP-110); 8 record
errors and an error message (KIP-467); 9 flexible; 10 the current leader and its endpoint (KIP-951);
11 TRANSACTION_ABORTABLE (KIP-890); 12 transaction version 2: the write adds its partition to the transaction;
13 topic ids (KIP-516).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.broker.requests.caches.routes import Routes
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import TOO_COSTLY, Admission, Budget, Unfinished
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.produce.admission import admit
from odradek.broker.requests.produce.appending import Appends, terms_if_certain
from odradek.broker.requests.produce.conversion import wait_for_conversion
from odradek.broker.requests.produce.holding import Gate, gate_of, wait_for_partitions
from odradek.broker.requests.produce.overtaking import note_refused_request
from odradek.broker.requests.produce.scans import Scans
from odradek.broker.requests.produce.state import Produce
from odradek.broker.requests.read_ahead import has_more
from odradek.broker.requests.registry import Call, api
from odradek.log.records import budget as checks
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode, TooManyEntriesError
from odradek.network.protocol.messages.produce import (
    PartitionProduceResponse,
    ProduceRequest,
    ProduceResponse,
    TopicProduceResponse,
)
from odradek.network.server.requests.request import Request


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


@api(ApiKey.PRODUCE, versions=(0, 13), audit=None, kafka4_from=12, error_form=_error_form, is_grouped=True)
def handle(broker: BrokerContext, requests: list[Request], budget: Budget) -> Admission:
    """Admit a group of requests, and return the work that appends them and the requests that have to wait."""
    unfinished: Unfinished = []
    scans = _scans_for(broker, budget)
    admitted = _admit_each(broker, scans, budget, requests, unfinished)

    broker.replica_manager.drains.admitted.update(admitted)  # a drain then either stops them at the gate or awaits them
    if (gate := gate_of(broker)) is not None:
        admitted = _pass_gate(broker, gate, admitted, unfinished)
    if any(map(has_more, admitted)) and not budget.may_block:
        _read_ahead(broker, scans, budget, gate, admitted)

    # `Appends.serve` writes each partition's batches to its log, and responds once the in-sync replicas have them.
    return unfinished, Appends(broker, budget, admitted) if admitted else None


def _scans_for(broker: BrokerContext, budget: Budget) -> Scans:
    """Return what finds each batch's partition and validates the batch, within the turn's limits."""
    clock, last = broker.clock, broker.routes
    routes = broker.routes = last.current() if last else Routes(broker.metadata_cache, broker.replica_manager)
    limits = checks.Budget(
        clock.wall_ms(), clock.monotonic_ns, budget.turn_rebuilt_bytes, budget.turn_expanded_bytes, budget.batch_bytes
    )
    return Scans(routes, limits, budget.may_block)


def _admit_each(
    broker: BrokerContext, scans: Scans, budget: Budget, requests: list[Request], unfinished: Unfinished
) -> list[Produce]:
    """Parse, authorize and validate the requests. Those that wait or cost too much are added to `unfinished`."""
    admitted: list[Produce] = []
    for request in requests:
        try:
            produce = admit(broker, scans, budget, request)
            if produce.has_failed and (cause := wait_for_partitions(broker, scans.routes, produce)):
                produce.keep_within_its_size()
                unfinished.append((request, cause))
            elif not produce.costly:
                admitted.append(produce)
            elif budget.may_block:
                unfinished.append((request, wait_for_conversion(broker, produce)))
            else:
                produce.keep_within_its_size()
                unfinished.append((request, TOO_COSTLY))
        except (checks.TooCostlyError, TooManyEntriesError):
            unfinished.append((request, TOO_COSTLY))
        except Exception as error:
            fail_request(request, broker, error)
    return admitted


def _pass_gate(broker: BrokerContext, gate: Gate, admitted: list[Produce], unfinished: Unfinished) -> list[Produce]:
    """Return the requests that no drain or isolation holds, and add the others to `unfinished`."""
    passed = []
    for produce in admitted:
        try:
            if (cause := gate.wait_of(produce)) is None:
                passed.append(produce)
                continue
            produce.keep_within_its_size()
            unfinished.append((produce.request, cause))
        except Exception as error:
            fail_request(produce.request, broker, error)
        broker.replica_manager.drains.admitted.discard(produce)
    return passed


def _read_ahead(
    broker: BrokerContext, scans: Scans, budget: Budget, gate: Gate | None, admitted: list[Produce]
) -> None:
    """Add the requests that follow these on their connections, so that they share the write."""
    admit_next = partial(_admit_successor, partial(admit, broker, scans, budget), gate)
    broker.read_ahead.gather(admitted, partial(terms_if_certain, broker), admit_next)


def _admit_successor(
    admit_one: Callable[[Request], Produce], gate: Gate | None, _: Produce, request: Request
) -> Produce | None:
    produce = admit_one(request)
    return produce if gate is None or gate.passes(produce) else None
