"""Produce requests with transactional batches: their ACL, and the coordinator's consent to each partition (KIP-890)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.broker.coordinator.batch_verification import Errors, Guards, Question, verify_batches
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.requests._produce.admission import Produce, may_write
from odradek.broker.requests.context import BrokerContext
from odradek.broker.security.authorization import ResourceType
from odradek.broker.transactions.verifier import producer_error
from odradek.log.records.validation import UpConverted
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
    entries = {entry.target.tp: entry for entry in produce.transactional if entry not in produce.failures}

    def proceed(guards: Guards, errors: Errors) -> None:
        if not guards:
            return  # nobody was asked
        for tp, entry in entries.items():
            entry.guard = guards.get(tp)
            if (error := errors.get(tp)) is not None:
                shown = producer_error(error, version >= _KNOWS_ABORTABLE_VERSION, adds_partitions)
                text = None if shown is error else f"Unable to verify the partition has been added: {error.name}"
                produce.failures[entry] = PartitionAppendResult(shown, error_message=text)
        produce.admitted = [entry for entry in produce.admitted if entry not in produce.failures]
        resume(produce)

    questions: list[Question] = []
    batches = {tp: e.records.sent if type(e.records) is UpConverted else e.records for tp, e in entries.items()}
    get_log = broker.replica_manager.partitions.get_log
    verify_batches(questions.append, get_log, transactional_id, batches, proceed, adds_partitions)
    for question in questions:
        (broker.partition_adder.add if adds_partitions else broker.transaction_verifier.verify)(question)
    return bool(questions)
