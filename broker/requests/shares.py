"""ShareFetch or ShareAcknowledge requests in a group: the acknowledgements of a share partition share one write.

A fetch continues once that write is replicated, so the waiting fetches are also checked once for the group instead of
once for each request.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial, wraps

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import TOO_COSTLY, Budget, GroupHandler, Unfinished
from odradek.broker.requests.failures import call_of, fail_call, fail_request
from odradek.broker.requests.registry import Handler
from odradek.broker.share_partitions.sessions import ShareSessions
from odradek.broker.share_partitions.state_sync import StateSync
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.request import Request


def sharing_writes(handle: Handler) -> GroupHandler:
    """Make the handler of a group from that of one call."""

    @wraps(handle)
    def handle_all(broker: BrokerContext, requests: list[Request], budget: Budget) -> Unfinished:
        costly, affordable, sessions = [], [], broker.share_partitions().sessions
        for request in requests:
            if budget.may_block or _is_small(request, sessions, budget):
                affordable.append(request)
            else:
                costly.append((request, TOO_COSTLY))
        waiting, postponed = iter(affordable), dict[StateSync, None]()
        serve = partial(_serve_all, broker, handle, waiting, postponed)
        if affordable and len(requests) > 1 and broker.replica_manager.disks.has_several:
            for step in (serve, partial(_hand_over, waiting, postponed), broker.action_queue.run):
                affordable[0].continue_in_turn(step)
        else:
            serve()
        return costly

    return handle_all


def _serve_all(
    broker: BrokerContext, handle: Handler, waiting: Iterator[Request], postponed: dict[StateSync, None]
) -> None:
    with broker.share_partitions().shared_writes(postponed):
        for request in waiting:
            request.dequeued_ns = request.dequeued_ns or request.responder.now_ns()
            try:
                call = call_of(request, broker)
            except ProtocolError as error:
                fail_request(request, broker, error)
                continue
            try:
                handle(call)
            except Exception as error:
                fail_call(call, error)
            if not request.response_ready_ns:
                request.local_done_ns = request.responder.now_ns()


def _hand_over(waiting: Iterator[Request], postponed: dict[StateSync, None]) -> None:
    """Dispatch the unserved requests again, and start the postponed writes on the scheduler.

    Nothing is left unless a disk has stopped `_serve_all`. That may continue now: each request is taken once.
    """
    for request in waiting:
        request.dispatch_again()
    for sync in list(postponed):
        sync.run_apart()


def _is_small(request: Request, sessions: ShareSessions, budget: Budget) -> bool:
    """Whether a request's size and number of partitions are within the budget.

    A request that starts or ends its session is not: it may load or release any number of partitions.
    """
    if request.size > budget.share_bytes:
        return False
    try:
        message = request.message
    except ProtocolError:
        return False
    session = sessions.get(message.group_id, message.member_id)
    if session is None or message.share_session_epoch <= 0:
        return False
    count = len(session.partitions)
    for topic in message.topics:
        count += len(topic.partitions)
    return count <= budget.share_partitions
