"""From a request off the wire to its handler, and from whatever the handler raises to an answer.

The event loop and the handler pool both enter by `_dispatch`, with different budgets (`contract.py`).

The rules are Kafka's: a key that is not served, a version out of range or a body that cannot be parsed close the
connection without an answer (a key that no API has is refused earlier, in `network/server/reactor/request_reader.py`);
ApiVersions with an unknown version is answered in version 0. The handler table decides what is served. Every failure of
a handler is answered in the API's error form, and only where the API has no such form (Produce with acks=0, a request
whose bytes are wrong) the connection is closed.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from odradek.broker.config.kafka4 import NEEDS_KAFKA4
from odradek.broker.requests.checks.audit import watch
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import LOOP, POOL, TOO_COSTLY, Budget
from odradek.broker.requests.failures import TOO_MANY_ENTRIES, fail_call, park_or_fail, refuse, refuse_malformed
from odradek.broker.requests.gates import isolation, start
from odradek.broker.requests.gates.broker_requests import is_from_broker
from odradek.broker.requests.gates.busy_groups import GATED, GroupGate
from odradek.broker.requests.gates.signs_of_life import note_unserved
from odradek.broker.requests.hold_limits import resumes
from odradek.broker.requests.holds.coordinators import GROUP_APIS, holds_for_groups
from odradek.broker.requests.registry import HANDLERS, ApiHandler, Call
from odradek.broker.requests.steps import serve_in_steps, share_time
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.inline import InlineRule
from odradek.network.server.requests.refusal import refusal, unserved
from odradek.network.server.requests.request import Request

logger = logging.getLogger("broker.requests.dispatcher")

CallFactory = Callable[[Request, Any, BrokerContext], Call[Any]]

_FETCH, _API_VERSIONS = 1, 18


class Dispatcher:
    """Calls the handlers; `handle` and `inline_rule` are what the network layer is given."""

    def __init__(self, broker: BrokerContext, handlers: Mapping[int, ApiHandler]) -> None:
        self._broker = broker
        self._handlers = handlers
        self.make_call: CallFactory = Call
        """Something else where more has to be known or done of every call than its handler does."""
        self._run_actions = broker.action_queue.run
        self._actions = broker.action_queue.actions
        self._group_gate = GroupGate(broker.parking)

    def serve(self, handlers: Mapping[int, ApiHandler]) -> None:
        """Serve and advertise this table from now on."""
        self._handlers = handlers
        self._broker.served_versions = {key: (row.min_version, row.max_version) for key, row in handlers.items()}

    def inline_rule(self) -> InlineRule:
        """What the event loop runs itself."""
        return InlineRule(
            {key: partial(row.is_quick, self._broker) for key, row in HANDLERS.items() if row.is_quick},
            {key: partial(self._dispatch, LOOP) for key, row in sorted(HANDLERS.items()) if row.is_grouped},
        )

    def handle(self, request: Request) -> None:
        """Answer one request, or hand it to something that will."""
        request.handler = self.handle  # whatever stands before the dispatcher sees a request once
        if self._dispatch(POOL, [request]):
            refuse(request, TOO_MANY_ENTRIES)

    def _dispatch(self, budget: Budget, requests: list[Request]) -> list[Request]:
        """Serve requests of one API. Returns those that are too costly for the budget."""
        broker, key = self._broker, requests[0].header.api_key
        if (handler := self._handlers.get(key)) is None:
            for request in requests:
                self._refuse_version(request, None)
            return []
        # The gates decode a request and may wait for a lock, so a group meets them only if they may concern it.
        is_troubled = (broker.stall_gate is not None or broker.isolation.is_isolated) and key != _FETCH
        is_gated = is_troubled or not handler.is_grouped or (budget.may_block and key in GATED)
        lowest, highest = handler.min_version, handler.max_version
        group, costly = [], []
        for request in requests:
            if request.held is not None and not resumes(request, request.held):
                continue
            if not lowest <= request.header.api_version <= highest and key != _API_VERSIONS:
                self._refuse_version(request, handler)
            elif not (is_gated or request.connection.provisional):
                group.append(request)
            elif not budget.may_block:
                costly.append(request)
            elif (call := self._call_of(request, handler)) is not None and not self._is_kept(call, handler):
                if handler.is_grouped:
                    group.append(request)
                else:
                    self._serve(call, handler)
        if group:
            if has_quotas := broker.quotas.is_active:
                share_time(group)
            unfinished, work = handler.handle(broker, group, budget)
            if work is not None:
                if len(group) > 1 and (has_quotas or broker.replica_manager.disks.has_several):
                    serve_in_steps(broker, work)
                else:
                    unfinished += work.serve(work.admitted)
            for request, cause in unfinished:
                request.end_pass()
                if cause is TOO_COSTLY:
                    costly.append(request)
                else:
                    park_or_fail(request, broker, cause.park)
            if self._actions:
                self._run_actions()
        return costly

    def _call_of(self, request: Request, handler: ApiHandler) -> Call[Any] | None:
        """Decode a request into a call. A malformed request is refused, and the result is None.

        The body of a version that is not known here is not decoded.
        """
        try:
            message = request.message if 0 <= request.header.api_version <= handler.max_version else None
        except ProtocolError as error:
            refuse_malformed(request, error)
            return None
        return self.make_call(request, message, self._broker)

    def _is_kept(self, call: Call[Any], handler: ApiHandler) -> bool:
        """Whether a gate has refused the call, or lets it wait."""
        broker, request, key = self._broker, call.raw, call.header.api_key
        admit_client = request.connection.provisional
        if admit_client is not None and key != _API_VERSIONS:
            if not (is_from_broker(call) or admit_client()):
                request.close_connection()
                return True
            request.connection.provisional = None
        try:
            if (handler.needs_brokers and start.takes(call)) or isolation.takes(call):
                return True
            is_taken = broker.stall_gate
            if (is_taken is not None and is_taken(call)) or (key in GATED and self._group_gate.takes(call)):
                note_unserved(call)
                return True
            return key in GROUP_APIS and holds_for_groups(call)
        except Exception as error:
            fail_call(call, error, handler)
            return True

    def _serve(self, call: Call[Any], handler: ApiHandler) -> None:
        try:
            if handler.audit is not None:
                watch(call, handler)
            if (response := handler.handle(call)) is not None:
                call.respond(response)
        except Exception as error:
            fail_call(call, error, handler)
        if self._actions:
            self._run_actions()

    def _refuse_version(self, request: Request, handler: ApiHandler | None) -> None:
        header, connection = request.header, request.connection
        served = None if handler is None else (handler.min_version, handler.max_version)
        subject = (connection.client_host, header.client_id, header.api_key, header.api_version)
        if self._broker.client_faults.is_new(subject):
            row = HANDLERS.get(header.api_key)
            if (
                row is not None
                and row.kafka4_from is not None
                and row.kafka4_from <= header.api_version <= row.max_version
            ):
                reason = refusal(header, f"needs {NEEDS_KAFKA4}")
            else:
                reason = unserved(header, served)
            logger.error("connection %s: %s", connection.id, reason)
        request.close_connection()


def noted_call(request: Request, message: Any, broker: BrokerContext) -> Call[Any]:
    """A call whose connection says which API is being served."""
    request.connection.api_key = request.header.api_key
    return Call(request, message, broker)
