"""Writes the audit lines of a request, as its API's `Audit` describes them from the request and the response."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from odradek.broker.requests.registry import ApiHandler, Audit, Call
from odradek.network.protocol.audit_tags import forwarded_for
from odradek.network.protocol.errors import ErrorCode
from odradek.reporting.audit import NO_ERROR, Actor, Change

logger = logging.getLogger("broker.requests.checks.audit")


@dataclass(slots=True)
class _Watch:
    """Writes the lines of a call when it ends, but for those that `record_stored` has written."""

    call: Call[Any]
    handler: ApiHandler
    audit: Audit
    recorded: set[str] = field(default_factory=set)

    def __call__(self, response: Any | None) -> None:
        if unwatch(self.call):
            self.write(response)

    def write(self, response: Any | None = None) -> None:
        """Without a response, the outcome is as unknown as after a timeout. A failure must not cost the response."""
        call = self.call
        try:
            if response is None:
                response = self.handler.error_form(call, ErrorCode.REQUEST_TIMED_OUT, None)
            record(call, (each for each in self.audit.describe(call, response) if each.name not in self.recorded))
        except Exception:
            logger.exception("cannot write the audit lines of %r", call.raw)


def watch(call: Call[Any], handler: ApiHandler) -> None:
    """Have the call's lines written when it ends, or when the broker stops before that. A validation has none."""
    audit = handler.audit
    if isinstance(audit, Audit) and not getattr(call.request, "validate_only", False) and audit.applies(call):
        call.on_end = watching = _Watch(call, handler, audit)
        call.broker.audit.unanswered[call.raw] = watching.write


def unwatch(call: Call[Any]) -> bool:
    """Keep the call from writing its lines. Returns whether they were still to be written."""
    call.on_end = None  # it refers to the call
    return call.broker.audit.unanswered.pop(call.raw, None) is not None


def record(call: Call[Any], changes: Iterable[Change]) -> None:
    """Write the lines of changes that the call has made."""
    connection = call.connection
    actor = Actor(connection.principal, connection.client_host, call.header.client_id, forwarded_for(call.request))
    call.broker.audit.record(actor, changes)


def record_stored(call: Call[Any], changes: Iterable[Change]) -> None:
    """Write at once the lines of the changes that ZooKeeper has stored, since the broker may die before it responds.

    NOT_CONTROLLER here means that the session has expired during the write, so the outcome is unknown. Refusals are
    left to the response.
    """
    errors = {NO_ERROR: NO_ERROR, ErrorCode.NOT_CONTROLLER.name: ErrorCode.REQUEST_TIMED_OUT.name}
    if isinstance(watching := call.on_end, _Watch):
        stored = [each._replace(error=errors[each.error]) for each in changes if each.error in errors]
        watching.recorded.update(each.name for each in stored)
        record(call, stored)


def change(action: str, resource: str, name: str, code: int, **details: Any) -> Change:
    """A `Change` with one of the protocol's error codes."""
    return Change(action, resource, name, ErrorCode.of(code).name, details)
