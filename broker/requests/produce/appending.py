"""Appending the checked batches of Produce requests, each partition's together, and waiting for the replicas.

Every request keeps its own offsets, errors, acks and timeout.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Final

from odradek.broker.coordinators.batch_verification import Errors, Guards, Question, verify_batches
from odradek.broker.coordinators.transactions.verifier import producer_error
from odradek.broker.replication.availability import Availability
from odradek.broker.replication.results import PartitionAppendResult
from odradek.broker.replication.waiting.delayed_appends import Waiter, waiters_of
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce.admission import Produce, may_write
from odradek.broker.requests.produce.holding import gate_of
from odradek.broker.requests.produce.responses import fail, respond_to_all
from odradek.broker.requests.produce.routes import Route
from odradek.broker.requests.produce.waiting import begin_wait
from odradek.broker.security.authorization import ResourceType
from odradek.log.partition.leader_appends import Run
from odradek.log.records.append_types import AppendOrigin
from odradek.network.protocol.errors import ApiError, ErrorCode

_CLIENT: Final = AppendOrigin.CLIENT
_IS_AHEAD: Final = attrgetter("request.is_ahead")

Waits = list[tuple[Route, list[Waiter]]]
"""The written batches that wait for the replicas or for a sync, in log order for each partition."""

_KNOWS_ABORTABLE_VERSION: Final = 11
_ADDS_PARTITIONS_VERSION: Final = 12


def is_ready(broker: BrokerContext, produce: Produce) -> bool:
    """Whether a request with checked batches can be appended now. If not, it continues by itself. Raises ApiError."""
    return not (produce.transactional and waits_for_verification(broker, produce, partial(_resume, broker)))


def _resume(broker: BrokerContext, produce: Produce) -> None:
    """A request from the event loop returns there: on another thread, each of its writes would hand over the GIL."""
    if produce.call is None:
        produce.request.resume_on_loop(partial(_finish_on_loop, broker, produce))
    else:
        finish_alone(broker, produce)


def _finish_on_loop(broker: BrokerContext, produce: Produce) -> None:
    try:
        finish_alone(broker, produce)
    except Exception as error:
        fail(broker, produce, error)
    if broker.action_queue.actions:
        broker.action_queue.run()


def finish_alone(broker: BrokerContext, produce: Produce) -> None:
    """Append one request and respond to it, or hold it. The caller's thread runs the action queue afterwards."""
    produces, admitted = (produce,), broker.replica_manager.drains.admitted
    admitted.add(produces)
    try:
        if (gate := gate_of(broker)) is None or not gate.holds(produce):
            finish(broker, produces, append(broker, produces))
    finally:
        admitted.discard(produces)


def _needs_all_replicas(produce: Produce) -> bool:
    return produce.acks == -1


def _runs_of(produces: Sequence[Produce]) -> dict[Route, Run]:
    runs: dict[Route, Run] = {}
    for produce in produces:
        produce.runs = runs
        for topic in produce.topics:
            for route, batch in topic.batches.items():
                if route not in runs:
                    runs[route] = Run(_CLIENT, _needs_all_replicas)
                runs[route].batches[produce] = batch
        if produce.guards:
            for route in produce.guards.keys() & runs.keys():
                runs[route].guards = {**runs[route].guards, produce: produce.guards[route]}
    return runs


def append(broker: BrokerContext, produces: Sequence[Produce]) -> Waits:
    """Write the admitted batches and note the failures; `finish` must follow."""
    appender = broker.replica_manager.appender
    availability = appender.availability
    fence = availability.fence
    waits: Waits = []
    for route, run in _runs_of(produces).items():
        # To the partition that the batches were checked for, which a topic of the same name may have replaced since.
        if not appender.append_run(route.tp, run, route.partition) and (waiters := waiters_of(run)):
            waits.append((route, waiters))
        if run.aside:
            for produce in filter(run.has_failed, run.aside):
                produce.failures[route] = appender.result_of(run, produce)
        run.batches.clear()
    if availability.fence == fence:
        return waits
    return _fail_late(produces, waits, availability, fence)


def _fail_late(produces: Sequence[Produce], waits: Waits, availability: Availability, fence: int) -> Waits:
    """Fail the partitions that were fenced since `fence`, also those that were written before the call that hung.

    A coordinator's writes need no such check: they wait for the replicas, which have a new leader.
    """
    late = set()
    for produce in produces:
        for topic in produce.topics:
            for route in topic.batches:
                if availability.is_fenced(route.tp, route.partition, fence):
                    late.add(route)
                    produce.failures.setdefault(route, PartitionAppendResult(ErrorCode.NOT_LEADER_OR_FOLLOWER))
    return [(route, waiters) for route, waiters in waits if route not in late]


def finish(broker: BrokerContext, produces: Sequence[Produce], waits: Waits) -> None:
    """Respond to each request, now or when its batches in `waits` are replicated, have failed or have timed out."""
    if not waits:
        for produce in filter(_IS_AHEAD, produces):  # its response waits for earlier ones
            begin_wait(broker, produce)
        respond_to_all(broker, produces)
        return
    by_timeout: dict[tuple[Route, int, int], list[Any]] = {}
    for route, waiters in waits:
        for waiter in waiters:
            produce = waiter.sender
            if produce.acks:
                produce.waiting += 1
                by_timeout.setdefault((route, produce.timeout_ms, produce.acks), []).append(waiter)
    done, now_ns = [], produces[0].request.responder.now_ns()
    for produce in produces:
        if produce.waiting or produce.request.is_ahead:
            begin_wait(broker, produce)
        if produce.waiting:
            produce.request.local_done_ns = produce.request.local_done_ns or now_ns
        else:
            done.append(produce)
    appender, lock = broker.replica_manager.appender, threading.Lock()
    for (route, timeout_ms, acks), waiting in by_timeout.items():
        appender.await_replication(route.tp, waiting, timeout_ms, partial(_on_replicated, broker, lock, route), acks)
    respond_to_all(broker, done)


def _on_replicated(
    broker: BrokerContext, lock: threading.Lock, route: Route, waiters: list[Any], error: ErrorCode
) -> None:
    """`lock` guards the requests of these waiters, whose partitions may complete on different threads."""
    done = []
    with lock:
        for _, produce in waiters:
            if error:
                result = broker.replica_manager.appender.result_of(produce.runs[route], produce)
                result.error = error
                produce.failures[route] = result
            produce.waiting -= 1
            if not produce.waiting:
                done.append(produce)
    if done:
        respond_to_all(broker, done)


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
