"""Keeps the requests of a group for different log directories apart, so that a disk that hangs stops only its own."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from functools import partial
from typing import TypeVar

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.network.server.requests.request import Request

T = TypeVar("T")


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
        broker.action_queue.run()
    except Exception as error:
        for request in requests:
            if request in request.link.flow.owed and not request.response_ready_ns:
                fail_request(request, broker, error)
