"""Produce requests with transactional batches: their ACL, and the coordinator's consent to each partition (KIP-890)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.broker.coordinators.batch_verification import Errors, Guards, Question, verify_batches
from odradek.broker.coordinators.transactions.verifier import producer_error
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce.admission import Produce, may_write
from odradek.broker.security.authorization import ResourceType
from odradek.network.protocol.errors import ApiError, ErrorCode

_KNOWS_ABORTABLE_VERSION: Final = 11
_ADDS_PARTITIONS_VERSION: Final = 12


def waits_for_verification(broker: BrokerContext, produce: Produce, resume: Callable[[Produce], None]) -> bool:
    """False if the request can be appended now. Otherwise `resume` gets it after the verdict, on any thread.

    Raises ApiError.
    """
    transactional_id, version = produce.transactional_id, produce.request.header.api_version
    if transactional_id is None or not may_write(
        broker, produce.request, ResourceType.TRANSACTIONAL_ID, transactional_id
    ):
        raise ApiError(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    adds_partitions = version >= _ADDS_PARTITIONS_VERSION
    routes, batches = {}, {}
    for route, records in produce.transactional.items():
        if route not in produce.failures:
            routes[route.tp], batches[route.tp] = route, records

    def proceed(guards: Guards, errors: Errors) -> None:
        produce.guards = {routes[tp]: guard for tp, guard in guards.items()}
        for tp, error in errors.items():
            shown = producer_error(error, version >= _KNOWS_ABORTABLE_VERSION, adds_partitions)
            text = None if shown is error else f"Unable to verify the partition has been added: {error.name}"
            produce.fail(routes[tp], PartitionAppendResult(shown, error_message=text))
        if is_waiting:
            resume(produce)

    is_waiting = False
    questions: list[Question] = []
    get_log = broker.replica_manager.partitions.get_log
    verify_batches(questions.append, get_log, transactional_id, batches, proceed, adds_partitions)
    for question in questions:
        if not adds_partitions and broker.txn_coordinator.confirms(question):
            broker.transaction_verifier.confirm(question)  # this broker is the coordinator, so it sends no request
        else:
            is_waiting = True
            (broker.partition_adder.add if adds_partitions else broker.transaction_verifier.verify)(question)
    return is_waiting
