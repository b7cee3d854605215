"""From a request off the wire to its handler, and from whatever the handler raises to an answer.

The rules are Kafka's: a key that is not served, a version out of range or a body that cannot be parsed close the
connection without an answer (a key that no API has is refused earlier, in `network/server/reactor/request_reader.py`);
ApiVersions with an unknown version is answered in version 0. The handler table decides what is served. Every failure of
a handler is answered in the API's error form, and only where the API has no such form (Produce with acks=0, a request
whose bytes are wrong) the connection is closed.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Any

from odradek.broker.config.kafka4 import NEEDS_KAFKA4
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_call, refuse_malformed
from odradek.broker.requests.gates.broker_requests import is_from_broker
from odradek.broker.requests.gates.busy_groups import GATED, GroupGate
from odradek.broker.requests.gates.isolation import is_turned_away
from odradek.broker.requests.gates.signs_of_life import note_unserved
from odradek.broker.requests.hold_purgatory import resumes
from odradek.broker.requests.holds.coordinators import GROUP_APIS, holds_for_groups
from odradek.broker.requests.registry import HANDLERS, ApiHandler, Call
from odradek.network.protocol.errors import ProtocolError
from odradek.network.server.requests.refusal import refusal, unserved
from odradek.network.server.requests.request import Request

logger = logging.getLogger("broker.requests.dispatcher")

CallFactory = Callable[[Request, Any, BrokerContext], Call[Any]]

_API_VERSIONS = 18


class Dispatcher:
    """Calls the handlers; `handle` is what the network layer is given."""

    def __init__(self, broker: BrokerContext, handlers: Mapping[int, ApiHandler]) -> None:
        self._broker = broker
        self._handlers = handlers
        self.make_call: CallFactory = Call
        """Something else where more has to be known or done of every call than its handler does."""
        self._run_actions = broker.action_queue.run
        self._actions = broker.action_queue.actions
        self._group_gate = GroupGate()

    def serve(self, handlers: Mapping[int, ApiHandler]) -> None:
        """Serve and advertise this table from now on."""
        self._handlers = handlers
        self._broker.served_versions = {key: (row.min_version, row.max_version) for key, row in handlers.items()}

    def handle(self, request: Request) -> None:
        """Answer `request`, or hand it to something that will. Never raises."""
        if request.held is not None and not resumes(request):
            return
        request.handler = self.handle  # whatever stands before the dispatcher sees a request once
        header = request.header
        handler = self._handlers.get(header.api_key)
        if handler is None or not handler.min_version <= header.api_version <= handler.max_version:
            if handler is None or header.api_key != _API_VERSIONS:
                self._refuse_version(request, handler)
                return
            message: Any = None  # the body of a version from the future cannot be read
        else:
            try:
                message = request.message
            except ProtocolError as error:
                refuse_malformed(request, error)
                return
        call = self.make_call(request, message, self._broker)
        admit_client = request.connection.provisional
        if admit_client is not None and header.api_key != _API_VERSIONS:
            if not (is_from_broker(call) or admit_client()):
                request.close_connection()
                return
            request.connection.provisional = None
        if self._broker.isolation.is_isolated and is_turned_away(self._broker, request):
            request.close_connection()
            return
        if (is_taken := self._broker.stall_gate) is not None and is_taken(call):
            note_unserved(call)
            return
        if header.api_key in GATED and self._group_gate.takes(call):
            note_unserved(call)
            return
        if handler.needs_brokers and self._broker.start_gate.holds(lambda: self._serve(call, handler)):
            return
        self._serve(call, handler)

    def _serve(self, call: Call[Any], handler: ApiHandler) -> None:
        try:
            is_held = handler.key in GROUP_APIS and holds_for_groups(call)
            response = None if is_held else handler.handle(call)
            if response is not None:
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
