"""Appending checked Produce requests, what each keeps while it awaits the replicas, and whether the next may start."""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.broker.monitoring.logging.request_log import traced_fields
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import Budget, LogWork, Waiting
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.produce.overtaking import note_refusal
from odradek.broker.requests.produce.responses import respond
from odradek.broker.requests.produce.state import Produce
from odradek.broker.requests.produce.verification import wait_for_verification
from odradek.broker.requests.quota_call import is_limited
from odradek.broker.requests.read_ahead import Terms
from odradek.log.producers.entry import NUM_BATCHES_TO_RETAIN
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.traits import REFUSED
from odradek.network.server.requests.request import Request

_CLIENT: Final = AppendOrigin.CLIENT
_PARTITION_BYTES: Final = 3 << 10
"""An estimate of a partition's outcome, its wait in the purgatory, and its part of the response."""


class Appends(LogWork[Produce]):
    """The admitted Produce requests of a group."""

    __slots__ = ("_broker", "_budget")

    def __init__(self, broker: BrokerContext, budget: Budget, admitted: list[Produce]) -> None:
        self._broker = broker
        self._budget = budget
        self.admitted = admitted

    def serve(self, step: list[Produce]) -> Waiting:
        """Append the requests, and return those that wait for a verification instead."""
        broker, ready, unverified = self._broker, [], []
        replicas = broker.replica_manager
        try:
            for produce in step:
                try:
                    if produce.transactional and (cause := wait_for_verification(broker, produce)) is not None:
                        unverified.append((produce.request, cause))
                    else:
                        ready.append(produce)
                except Exception as error:
                    fail_request(produce.request, broker, error)
            waits = replicas.appender.append(ready, _CLIENT)
            for produce in ready:
                if produce.has_failed:
                    _note_failures(produce)
                if produce.waiting or produce.request.is_ahead:  # the latter's response waits for earlier ones
                    _begin_wait(broker, self._budget, produce)
            replicas.appender.await_replicas(ready, waits, partial(respond, broker))
        finally:
            replicas.drains.admitted.difference_update(step)  # only now can a drain find them in the purgatory
        return unverified

    def requests_of(self, each: Produce) -> list[Request]:
        return [each.request]

    def directories_of(self, each: Produce) -> frozenset[str]:
        return frozenset([log.parent_dir for route in each.batches if (log := route.log) is not None])

    def withdraw(self, step: list[Produce]) -> bool:
        self._broker.replica_manager.drains.admitted.difference_update(step)
        return True


def _note_failures(produce: Produce) -> None:
    """Let the connection remember the batches that were not appended."""
    for key, route, records in produce.sent():
        if produce.result(route).error:
            note_refusal(produce.request.connection, route.tp.topic or key, route.index, records, route.log)


def _begin_wait(broker: BrokerContext, budget: Budget, produce: Produce) -> None:
    """Free the request's records, and read on."""
    request = produce.request
    terms = None if budget.may_block else _terms_of(broker, produce)
    if produce.waiting:
        request.local_done_ns = request.local_done_ns or request.responder.now_ns()
    request.drop_body(produce.rows if produce.acks else (), traced_fields(request))  # isolation needs its routes
    del produce.row, produce.sent_topics, produce.batches, produce.transactional
    if terms is not None:
        broker.read_ahead.pass_over(request, terms)


def terms_if_certain(broker: BrokerContext, produce: Produce) -> Terms | None:
    """The terms for reading past a request before its append, or None if anything could stop that append.

    A failure with acks=0 closes the connection, and a transaction may need a verification.
    """
    return _terms_of(broker, produce) if produce.acks and not produce.transactional else None


def _terms_of(broker: BrokerContext, produce: Produce) -> Terms | None:
    """The terms for reading past a request: the bytes that it keeps, and the depth.

    Returns None if the next request has to wait for this one's response.
    """
    request, quotas, depth = produce.request, broker.quotas, broker.read_ahead.depth
    if produce.has_failed or (
        quotas.is_active and (is_limited(request, quotas.produce) or is_limited(request, quotas.request))
    ):
        return None
    for batch in produce.batches.values():
        if batch.traits & REFUSED:
            return None
        if depth > NUM_BATCHES_TO_RETAIN and batch.producer_id >= 0:  # only those are recognized in a retry
            depth = NUM_BATCHES_TO_RETAIN
    kept_bytes = 0
    for name, _, routes in produce.topics:
        kept_bytes += _PARTITION_BYTES * (len(routes) or 1) + 2 * len(name)
    return kept_bytes, depth
