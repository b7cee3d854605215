"""How a request is answered when its handling raises, on the event loop and in the handler pool alike."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.requests.checks.audit import unwatch, watch
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import POOL
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import HANDLERS, ApiHandler, Call, RefusedError
from odradek.network.protocol.codec.bounded import MAX_ENTRIES
from odradek.network.protocol.errors import ApiError, ErrorCode, ProtocolError, TooManyEntriesError
from odradek.network.server.requests.refusal import refusal
from odradek.network.server.requests.request import Request

logger = logging.getLogger("broker.requests.failures")

TOO_MANY_ENTRIES = (
    f"has more than {MAX_ENTRIES:,} entries, such as topics and partitions, or fetches more than "
    f"{POOL.fetch_partitions:,} partitions; split it"
)


def refuse(request: Request, reason: str) -> None:
    """Close the connection without a response, and log the reason."""
    logger.error("connection %s: %s", request.connection.id, refusal(request.header, reason))
    request.close_connection()


def refuse_malformed(request: Request, error: ProtocolError) -> None:
    refuse(request, TOO_MANY_ENTRIES if isinstance(error, TooManyEntriesError) else f"has a malformed body: {error}")


def fail_call(call: Call[Any], error: BaseException, handler: ApiHandler | None = None) -> None:
    """Respond in the API's error form, or close the connection if there is none. An answered call is left alone."""
    if isinstance(error, RefusedError):
        unwatch(call)
        refuse(call.raw, str(error))
        return
    handler = handler or HANDLERS[call.header.api_key]
    code, message = client_error_of(error)
    if code is ErrorCode.UNKNOWN_SERVER_ERROR:
        unforeseen = None if isinstance(error, ApiError) else error
        logger.error("%s v%d from %s failed", handler.name, call.version, call.connection.id, exc_info=unforeseen)
    if call.answered:
        return
    if call.on_end is None:  # it has failed in a group, or before its handler
        watch(call, handler)
    try:
        response = handler.error_form(call, code, message)
    except Exception:
        logger.exception("cannot build the error response for %s v%d", handler.name, call.version)
        response = None
    if response is None:
        call.close_connection()
    else:
        call.respond(response)


def call_of(request: Request, broker: BrokerContext) -> Call[Any]:
    """A call for a request of a group that needs a response of its own. Raises ProtocolError."""
    request.connection.api_key = request.header.api_key
    return (QuotaCall if broker.quotas.is_active else Call)(request, request.message, broker)


def fail_request(request: Request, broker: BrokerContext, error: BaseException) -> None:
    """`fail_call` for an unanswered request of a group, which may not have been decoded yet."""
    try:
        call = call_of(request, broker)
    except ProtocolError as malformed:
        refuse_malformed(request, malformed)
    else:
        fail_call(call, error)


def park_or_fail(request: Request, broker: BrokerContext, park: Callable[[Request], None]) -> None:
    """Park a request, or fail it alone if that raises.

    A wait that cannot begin must not fail the other requests of the group, which may have taken effect.
    """
    try:
        park(request)
    except Exception as error:
        fail_request(request, broker, error)
