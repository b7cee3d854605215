"""Serves the admitted requests of a group in steps, so that they neither wait nor pay for each other.

With several log directories, each set of them gets a step that is put off until the handler has returned. A step that
hangs then has only requests for its own directories, and the thread that takes over finds the other steps.

With quotas, the requests of a group share the time of its admission equally, and those of a step share the step's.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from functools import partial
from typing import TypeVar

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import LogWork
from odradek.broker.requests.failures import fail_request, park_or_fail
from odradek.network.server.requests.request import Request

T = TypeVar("T")


def share_time(requests: list[Request]) -> None:
    """Let each request have an equal share of the time from now on, which its request quota is charged."""
    group = requests[0].responder.now_ns(), len(requests)
    for request in requests:
        request.group = group


def serve_in_steps(broker: BrokerContext, work: LogWork[T]) -> None:
    """Serve the admitted requests: at once with one log directory, and otherwise before the turn ends."""
    is_apart = broker.replica_manager.disks.has_several
    steps = [(step, _requests_of(work, step)) for step in _split(work, is_apart)]
    if broker.quotas.is_active:
        for _, requests in steps:
            for request in requests:
                request.end_pass()
    for step, requests in steps:
        if is_apart:
            requests[0].continue_in_turn(partial(_serve_put_off, broker, work, step, requests))
        else:
            _serve(broker, work, step, requests)
    if is_apart:
        _, requests = steps[-1]
        requests[0].continue_in_turn(work.hand_over)


def _split(work: LogWork[T], by_directory: bool) -> Iterable[list[T]]:
    if not work.is_served_together:
        return [[each] for each in work.admitted]
    if not by_directory:
        return [work.admitted]
    steps: dict[Hashable, list[T]] = {}
    for each in work.admitted:
        steps.setdefault(work.directories_of(each), []).append(each)
    return steps.values()


def _requests_of(work: LogWork[T], step: list[T]) -> list[Request]:
    return [request for each in step for request in work.requests_of(each)]


def _serve_put_off(broker: BrokerContext, work: LogWork[T], step: list[T], requests: list[Request]) -> None:
    """Serve a step, or send it through the gates again if a directory has stalled since its admission."""
    if broker.stall_gate is not None and work.withdraw(step):
        for request in requests:
            request.dispatch_again()
    else:
        _serve(broker, work, step, requests)


def _serve(broker: BrokerContext, work: LogWork[T], step: list[T], requests: list[Request]) -> None:
    try:
        if broker.quotas.is_active:
            share_time(requests)
        for request, cause in work.serve(step):
            request.end_pass()
            park_or_fail(request, broker, cause.park)
        broker.action_queue.run()
    except Exception as error:
        for request in requests:
            if request in request.link.flow.owed and not request.response_ready_ns:
                fail_request(request, broker, error)
