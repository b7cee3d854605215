"""Calls, quotas and costs of requests that are handled in a group."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from functools import partial
from typing import TypeVar

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.network.server.requests.request import Request

T = TypeVar("T")


def has_quotas(broker: BrokerContext) -> bool:
    """Whether a quota may apply to a Produce request."""
    quotas = broker.quotas
    return quotas.produce.is_active or quotas.request.is_active


def share_time(requests: list[Request], began_ns: int) -> None:
    """Give each request an equal share of the time since `began_ns` as its own, which its request quota is charged."""
    if not requests:
        return
    now = requests[0].responder.now_ns()
    dequeued = now - max(1, (now - began_ns) // len(requests))
    for request in requests:
        request.dequeued_ns, request.local_done_ns = dequeued, now


def note_waiting(requests: list[Request]) -> None:
    """The handler is done with these requests: the time of those not yet answered is remote time from now."""
    now = requests[0].responder.now_ns()
    for request in requests:
        request.local_done_ns = request.local_done_ns or now


def by_directory(
    broker: BrokerContext,
    items: list[T],
    directories_of: Callable[[T], Hashable],
    request_of: Callable[[T], Request],
    serve: Callable[[list[T]], None],
    forget: Callable[[list[T]], None] = lambda step: None,
) -> None:
    """Serve requests that are about to use their logs in one step for each set of log directories.

    A step that hangs then has only requests for its own directories. The thread that takes over finds the other steps.
    `forget` gets a step whose requests are dispatched again instead.
    """
    steps: dict[Hashable, list[T]] = {}
    for item in items:
        steps.setdefault(directories_of(item), []).append(item)
    for step in steps.values():
        requests = [request_of(item) for item in step]
        requests[0].continue_in_turn(partial(_step, broker, requests, partial(serve, step), partial(forget, step)))


def _step(
    broker: BrokerContext, requests: list[Request], serve: Callable[[], None], forget: Callable[[], None]
) -> None:
    if broker.stall_gate is not None:
        forget()
        for request in requests:
            request.dispatch_again()
        return
    try:
        serve()
    except Exception as error:
        for request in requests:
            if request in request.link.flow.owed and not request.response_ready_ns:
                fail_request(request, broker, error)
