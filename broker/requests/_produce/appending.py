"""Appending the checked batches of Produce requests, each partition's together, and waiting for the replicas.

Every request keeps its own offsets, errors, acks and timeout.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Final

from odradek.broker.requests._produce.admission import Entry, Produce, Target
from odradek.broker.requests._produce.responses import fail, respond_to_all
from odradek.broker.requests._produce.transactions import waits_for_verification
from odradek.broker.requests.context import BrokerContext
from odradek.log.records.validation import AppendOrigin
from odradek.network.protocol.errors import ErrorCode

_CLIENT: Final = AppendOrigin.CLIENT
_LAST_OFFSET: Final = attrgetter("last_offset")

Waits = list[tuple[Target, list[Entry]]]
"""The written entries with acks=all that the replicas do not have yet, in log order for each partition."""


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
    """Append one request and respond to it. The caller's thread runs the action queue afterwards."""
    produces = (produce,)
    finish(broker, produces, append(broker, produces))


def append(broker: BrokerContext, produces: Sequence[Produce]) -> Waits:
    """Write the admitted batches and note the failures; `finish` must follow."""
    appender = broker.replica_manager.appender
    groups: dict[Target, list[Entry]] = {}
    for produce in produces:
        for entry in produce.admitted:
            if (target := entry.target) in groups:
                groups[target].append(entry)
            else:
                groups[target] = [entry]
    waits: Waits = []
    for target, group in groups.items():
        tp = target.tp
        # To the partition that the batches were checked for, which a topic of the same name may have replaced since.
        all_stored, log_start_offset = appender.append(tp, group, _CLIENT, target.partition)
        if log_start_offset >= 0:
            target.log_start_offset = log_start_offset
        if not all_stored:
            for entry in group:
                if isinstance(entry.outcome, Exception):
                    entry.sender.failures[entry] = appender.result(tp, entry, log_start_offset)
            # A repeated batch has the offsets of its first append.
            group = sorted((entry for entry in group if entry not in entry.sender.failures), key=_LAST_OFFSET)
        for entry in group:
            if entry.needs_all_replicas:
                if not appender.is_replicated(tp, group[-1].last_offset):
                    waits.append((target, [entry for entry in group if entry.needs_all_replicas]))
                break
    return waits


def finish(broker: BrokerContext, produces: Sequence[Produce], waits: Waits) -> None:
    """Respond to each request, now or when its entries in `waits` are replicated, have failed or have timed out."""
    if not waits:
        respond_to_all(broker, produces)
        return
    by_timeout: dict[tuple[Target, int], list[Any]] = {}
    for target, entries in waits:
        for entry in entries:
            produce = entry.sender
            produce.waiting += 1
            by_timeout.setdefault((target, produce.timeout_ms), []).append(entry)
    done, now_ns = [], produces[0].request.responder.now_ns()
    for produce in produces:
        if produce.waiting:
            produce.request.local_done_ns = produce.request.local_done_ns or now_ns
        else:
            done.append(produce)
    on_replicated = partial(_on_replicated, broker, threading.Lock())
    for (target, timeout_ms), appends in by_timeout.items():
        broker.replica_manager.appender.await_replication(target.tp, appends, timeout_ms, on_replicated)
    respond_to_all(broker, done)


def _on_replicated(broker: BrokerContext, lock: threading.Lock, entries: list[Any], error: ErrorCode) -> None:
    """`lock` guards the requests of these entries, whose partitions may complete on different threads."""
    done = []
    with lock:
        for entry in entries:
            produce = entry.sender
            if error:
                target = entry.target
                result = broker.replica_manager.appender.result(target.tp, entry, target.log_start_offset)
                result.error = error
                produce.failures[entry] = result
            produce.waiting -= 1
            if not produce.waiting:
                done.append(produce)
    if done:
        respond_to_all(broker, done)
