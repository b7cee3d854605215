"""Holds for the requests of a producer to its transaction coordinator.

| the coordinator responds     | the request waits for                                   |
|------------------------------|---------------------------------------------------------|
| CONCURRENT_TRANSACTIONS      | the previous transaction's markers, unless it is EndTxn |
| COORDINATOR_LOAD_IN_PROGRESS | the partition's load, or a block of producer ids        |
| NOT_COORDINATOR              | the partition's load, if that is about to begin         |

The next dispatch does what the client's own retry would. A client retries only what it still wants, however. So each
InitProducerId and EndTxn begins a new *round* of its id, and held requests of earlier rounds get their first error.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any, Final, TypeVar

from odradek.broker.coordinators.transactions.coordinator import InitResult
from odradek.broker.requests.hold_limits import Round, memo_of
from odradek.broker.requests.holds.coordinators import load_of
from odradek.broker.requests.parking import Tests
from odradek.broker.requests.registry import Call
from odradek.controller.topic_names import TRANSACTION_TOPIC
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode

T = TypeVar("T", ErrorCode, InitResult)

PRODUCER_IDS: Final = "producer ids"
_BEGIN_A_ROUND: Final = ApiKey.INIT_PRODUCER_ID, ApiKey.END_TXN


def key_of(transactional_id: str) -> Hashable:
    return "transaction", transactional_id


def ask_coordinator(
    call: Call[Any], name: str | None, ask: Callable[[Callable[[T], None]], None], respond: Callable[[T], None]
) -> None:
    """Call `ask`, and `respond` with its result unless the request is held. The caller has authorized the request."""
    holds = call.broker.holds
    if not holds.max_ms:
        ask(respond)
        return
    if (memo := memo_of(call.raw, tuple)) is not None:
        own, refusal = memo
        if own.is_over:
            respond(refusal)
            return
    elif not name:
        own = Round()
    elif call.header.api_key in _BEGIN_A_ROUND:
        own = holds.rounds.begin(name)
        call.broker.parking.release(key_of(name))
    else:
        own = holds.rounds.join(name)

    def answered(result: T) -> None:
        error = result.error if isinstance(result, InitResult) else result
        causes = _causes(call, name, error) if error and not own.is_over else {}
        if not holds.hold(call.raw, causes, memo=(own, result), goes_stale=True):
            respond(result)

    ask(answered)


def _causes(call: Call[Any], name: str | None, error: ErrorCode) -> Tests:
    broker, store = call.broker, call.broker.txn_coordinator.store
    if error is ErrorCode.CONCURRENT_TRANSACTIONS and name and call.header.api_key != ApiKey.END_TXN:
        leaders = (broker.metadata_cache.partition_state(*tp) for tp in store.busy_with(name) or ())
        if any(each is not None and each.leader < 0 for each in leaders):
            return {}  # a marker cannot be written
        return {key_of(name): lambda: store.busy_with(name) is None}
    if error not in (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.NOT_COORDINATOR):
        return {}
    load = load_of(broker, store.ownership, TRANSACTION_TOPIC, store.partition_of(name)) if name else {}
    if load or error is ErrorCode.NOT_COORDINATOR:
        return load
    return {PRODUCER_IDS: broker.producer_ids.is_supplied}
