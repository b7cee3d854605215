"""EndTxn (key 26, versions 0-5): commit or abort the producer's transaction.

Answered once the decision is replicated; the markers follow, and the id's next transaction waits for them.
Before version 5, a request closes its connection if one of its producer has since been accepted on a newer connection.

Versions: 1 a throttled client waits by itself (KIP-219); 2 PRODUCER_FENCED in place of INVALID_PRODUCER_EPOCH;
3 flexible; 4 TRANSACTION_ABORTABLE (KIP-890); 5 transaction version 2: the epoch is bumped, and the response has the
producer id and epoch of the next transaction.
"""

from __future__ import annotations

from functools import partial

from odradek.broker.coordinators.transactions.coordinator import ExpectedProducer, InitResult, OvertakenError
from odradek.broker.requests.checks.access import require
from odradek.broker.requests.contract import QUICK_TRANSACTION_BYTES
from odradek.broker.requests.holds.transactions import ask_coordinator
from odradek.broker.requests.registry import Call, api, at_most
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.end_txn import EndTxnRequest, EndTxnResponse


@api(ApiKey.END_TXN, versions=(0, 5), audit=None, kafka4_from=5, is_quick=at_most(QUICK_TRANSACTION_BYTES))
def handle(call: Call[EndTxnRequest]) -> EndTxnResponse | None:
    """Decide the transaction."""
    request = call.request
    require(call, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, request.transactional_id)

    def respond(error: ErrorCode) -> None:
        if call.version < 2 and error is ErrorCode.PRODUCER_FENCED:
            error = ErrorCode.INVALID_PRODUCER_EPOCH
        call.respond(EndTxnResponse(error_code=error))

    def respond_with_producer(result: InitResult) -> None:
        call.respond(
            EndTxnResponse(
                error_code=result.error, producer_id=result.producer_id, producer_epoch=result.producer_epoch
            )
        )

    coordinator, name = call.broker.txn_coordinator, request.transactional_id
    producer = ExpectedProducer(request.producer_id, request.producer_epoch)
    if call.version >= 5:
        end = partial(coordinator.end_transaction_with_bump, name, producer, request.committed)
        ask_coordinator(call, name, end, respond_with_producer)
    else:
        opened_ns = call.connection.opened_ns
        end_open = partial(coordinator.end_transaction, name, producer, request.committed, opened_ns=opened_ns)
        try:
            ask_coordinator(call, name, end_open, respond)
        except OvertakenError:
            call.close_connection()
    return None
