"""ShareFetch or ShareAcknowledge requests in a group: the acknowledgements of a share partition share one write.

A fetch continues once that write is replicated, so the waiting fetches are also checked once for the group instead of
once for each request.
"""

from __future__ import annotations

from functools import wraps

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import TOO_COSTLY, Admission, Budget, GroupHandler, LogWork, Unfinished, Waiting
from odradek.broker.requests.failures import call_of, fail_call, fail_request
from odradek.broker.requests.registry import Handler
from odradek.broker.share_partitions.sessions import ShareSessions
from odradek.broker.share_partitions.state_sync import StateSync
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.request import Request


def sharing_writes(handle: Handler) -> GroupHandler:
    """Make the handler of a group from that of one call."""

    @wraps(handle)
    def admit(broker: BrokerContext, requests: list[Request], budget: Budget) -> Admission:
        affordable, sessions = [], broker.share_partitions().sessions
        costly: Unfinished = []
        for request in requests:
            if budget.may_block or _is_small(request, sessions, budget):
                affordable.append(request)
            else:
                costly.append((request, TOO_COSTLY))
        return costly, _ShareCalls(broker, handle, affordable) if affordable else None

    return admit


class _ShareCalls(LogWork[Request]):
    """The admitted requests of a group. They are one step, since each may use any directory."""

    __slots__ = ("_broker", "_handle", "_postponed", "_unserved")

    def __init__(self, broker: BrokerContext, handle: Handler, admitted: list[Request]) -> None:
        self._broker = broker
        self._handle = handle
        self.admitted = admitted
        self._unserved = iter(admitted)
        self._postponed: dict[StateSync, None] = {}

    def serve(self, step: list[Request]) -> Waiting:
        broker = self._broker
        with broker.share_partitions().shared_writes(self._postponed):
            for request in self._unserved:
                request.dequeued_ns = request.dequeued_ns or request.responder.now_ns()
                try:
                    call = call_of(request, broker)
                except ProtocolError as error:
                    fail_request(request, broker, error)
                    continue
                try:
                    self._handle(call)
                except Exception as error:
                    fail_call(call, error)
                if not request.response_ready_ns:
                    request.local_done_ns = request.responder.now_ns()
        return ()

    def requests_of(self, each: Request) -> list[Request]:
        return [each]

    def hand_over(self) -> None:
        """Dispatch the unserved requests again, and start the postponed writes on the scheduler.

        Nothing is left unless a disk has stopped `serve`. That may continue now: each request is taken once.
        """
        for request in self._unserved:
            request.dispatch_again()
        for sync in list(self._postponed):
            sync.run_apart()
        self._broker.action_queue.run()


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
