"""InitProducerId (key 22, versions 0-5): a producer id for an idempotent or a transactional producer.

Without a transactional id the producer gets a fresh id with epoch 0 from this broker's block of ids. With one, the
transaction coordinator answers.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible; 3 the producer names its id and epoch, to have the
epoch raised (KIP-360); 4 PRODUCER_FENCED in place of INVALID_PRODUCER_EPOCH; 5 TRANSACTION_ABORTABLE (KIP-890).
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from odradek.broker.coordinators.transactions.coordinator import ExpectedProducer, InitResult
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.holds.transactions import ask_coordinator
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.init_producer_id import InitProducerIdRequest, InitProducerIdResponse
from odradek.network.protocol.replica_tags import is_tagged
from odradek.reporting.audit import Change


def _error_form(call: Call[InitProducerIdRequest], code: ErrorCode, message: str | None) -> InitProducerIdResponse:
    return InitProducerIdResponse(error_code=code, producer_epoch=-1)


def _audit(call: Call[InitProducerIdRequest], response: InitProducerIdResponse) -> Iterator[Change]:
    # This code says that the abort has begun. The command then asks again, and gets the new epoch.
    if response.error_code != ErrorCode.CONCURRENT_TRANSACTIONS:
        yield change("fence", "transactional-id", call.request.transactional_id or "", response.error_code)


@api(
    ApiKey.INIT_PRODUCER_ID,
    versions=(0, 5),
    audit=Audit(_audit, lambda call: is_tagged(call.request)),
    error_form=_error_form,
)
def handle(call: Call[InitProducerIdRequest]) -> None:
    request, broker = call.request, call.broker
    authorizer, connection = broker.authorizer, call.connection
    if (request.producer_id == -1) != (request.producer_epoch == -1):
        raise ApiError(ErrorCode.INVALID_REQUEST)
    if request.transactional_id is not None:
        require(call, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, request.transactional_id)
    elif not (
        authorizer.authorize(connection, Operation.IDEMPOTENT_WRITE, ResourceType.CLUSTER, CLUSTER_NAME, explicit=False)
        or authorizer.authorize_any(connection, Operation.WRITE, ResourceType.TOPIC)
    ):
        raise ApiError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
    expected = None
    if request.producer_id != -1:
        expected = ExpectedProducer(request.producer_id, request.producer_epoch)

    def respond(result: InitResult) -> None:
        error = result.error
        if call.version < 4 and error is ErrorCode.PRODUCER_FENCED:
            error = ErrorCode.INVALID_PRODUCER_EPOCH
        call.respond(
            InitProducerIdResponse(
                error_code=error, producer_id=result.producer_id, producer_epoch=result.producer_epoch
            )
        )

    name = request.transactional_id
    init = partial(broker.txn_coordinator.init_producer_id, name, request.transaction_timeout_ms, expected)
    ask_coordinator(call, name, init, respond)
