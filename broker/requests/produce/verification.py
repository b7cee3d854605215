"""A transaction's first batch for a partition waits until its coordinator has confirmed the partition."""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.broker.coordinators.batch_verification import Errors, Guards, Question, verify_batches
from odradek.broker.coordinators.transactions.verifier import producer_error
from odradek.broker.replication.results import AppendResult
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import Awaited
from odradek.broker.requests.produce.admission import Produce, may_write
from odradek.broker.security.authorization import ResourceType
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.server.requests.request import Request

_KNOWS_ABORTABLE_VERSION: Final = 11
_ADDS_PARTITIONS_VERSION: Final = 12


class _Verification:
    """Its verdict holds for these `logs`."""

    __slots__ = ("_ask", "_request", "errors", "guards", "logs")

    def __init__(self, logs: dict[TopicPartition, PartitionLog | None]) -> None:
        self.logs = logs
        self.guards: Guards | None = None
        self.errors: Errors = {}
        self._request: Request | None = None

    def ask(self, broker: BrokerContext, question: Question) -> None:
        if question.adds_partitions:
            self._ask = partial(broker.partition_adder.add, question)
        elif broker.txn_coordinator.confirms(question):  # this broker is the coordinator, so it sends no request
            broker.transaction_verifier.confirm(question)
        else:
            self._ask = partial(broker.transaction_verifier.verify, question)

    def park(self, request: Request) -> None:
        ask, self._request = self._ask, request
        del self._ask
        ask()

    def note(self, guards: Guards, errors: Errors) -> None:
        """Take the verdict, on any thread."""
        request, self._request = self._request, None
        self.guards, self.errors = guards, errors
        if request is not None:
            request.dispatch_again()


def wait_for_verification(broker: BrokerContext, produce: Produce) -> Awaited | None:
    """None if the request has its verdict, or needs none. It takes the locks of the logs. Raises ApiError."""
    request, name = produce.request, produce.row[0]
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
    verification = request.parsed and request.parsed.verification
    if verification is None or verification.logs != logs:
        verification = _Verification(logs)
        verify_batches(partial(verification.ask, broker), logs.get, name, batches, verification.note, adds_partitions)
        if verification.guards is None:
            produce.keep().verification = verification
            return verification
    if verification.guards:
        routes = {route.tp: route for route in produce.batches}
        produce.guards = {routes[tp]: guard for tp, guard in verification.guards.items()}
        for tp, error in verification.errors.items():
            shown = producer_error(error, version >= _KNOWS_ABORTABLE_VERSION, adds_partitions)
            text = None if shown is error else f"Unable to verify the partition has been added: {error.name}"
            produce.fail(routes[tp], AppendResult(shown, error_message=text))
    return None
