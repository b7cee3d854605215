"""A transaction's first batch for a partition waits until its coordinator has confirmed the partition."""

from __future__ import annotations

from typing import Final

from odradek.broker.coordinators.batch_verification import verify_batches
from odradek.broker.coordinators.transactions.verifier import producer_error
from odradek.broker.replication.results import AppendResult
from odradek.broker.requests.checks.access import may_write
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import Awaited
from odradek.broker.requests.parking import Cause
from odradek.broker.requests.produce.state import Produce, parsed_of
from odradek.broker.requests.produce.verdicts import Verification
from odradek.broker.security.authorization import ResourceType
from odradek.network.protocol.errors import ApiError, ErrorCode

_KNOWS_ABORTABLE_VERSION: Final = 11
_ADDS_PARTITIONS_VERSION: Final = 12


def wait_for_verification(broker: BrokerContext, produce: Produce) -> Awaited | None:
    """Return the verification to wait for, or None if the request has its verdict or needs none.

    It takes the locks of the logs. Raises ApiError.
    """
    request, name = produce.request, produce.transactional_id
    version = request.header.api_version
    adds_partitions = version >= _ADDS_PARTITIONS_VERSION
    if name is None or not (
        broker.authorizer.allows_everything or may_write(broker, request, ResourceType.TRANSACTIONAL_ID, name)
    ):
        raise ApiError(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    logs, batches = {}, {}
    for route, records in produce.transactional.items():
        if route in produce.batches:
            logs[route.tp], batches[route.tp] = route.log, records
    verification = None if (kept := parsed_of(request)) is None else kept.verification
    if verification is None or verification.guards is None or verification.logs != logs:
        verification = Verification(broker, logs)
        verify_batches(verification.ask, logs.get, name, batches, verification.note, adds_partitions)
        if verification.guards is None:
            produce.keep().verification = verification
            if not broker.parking.has_room(request, Cause.VERIFICATION):
                raise ApiError(ErrorCode.NOT_ENOUGH_REPLICAS, "too many writes wait for their coordinators")
            return verification
    if verification.guards:
        routes = {route.tp: route for route in produce.batches}
        produce.guards = {routes[tp]: guard for tp, guard in verification.guards.items()}
        for tp, error in verification.errors.items():
            shown = producer_error(error, version >= _KNOWS_ABORTABLE_VERSION, adds_partitions)
            text = None if shown is error else f"Unable to verify the partition has been added: {error.name}"
            produce.fail(routes[tp], AppendResult(shown, error_message=text))
    return None
