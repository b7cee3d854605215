"""Calls and quotas for requests that are handled in a group."""

from __future__ import annotations

from typing import Any

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import Call
from odradek.network.server.request import Request


def has_quotas(broker: BrokerContext) -> bool:
    """Whether a quota may apply to a Produce request."""
    quotas = broker.quotas
    return quotas.produce.is_active or quotas.request.is_active


def is_served(request: Request, broker: BrokerContext) -> bool:
    """Whether the broker serves the request's version now. If not, the dispatcher has to refuse it."""
    return request.header.api_version <= broker.served_versions[request.header.api_key][1]


def call_of(request: Request, broker: BrokerContext) -> Call[Any]:
    """A call for a request that needs a response of its own, encoded the general way."""
    request.connection.api_key = request.header.api_key
    request.dequeued_ns = request.dequeued_ns or request.received_ns
    return (QuotaCall if has_quotas(broker) else Call)(request, request.message, broker)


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
