"""The responses to Produce requests whose results are final."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from typing import Any, Final

from odradek.broker.requests.checks.leader_hints import current_leader, endpoints
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.produce.overtaking import OVERTAKING
from odradek.broker.requests.produce.state import Produce
from odradek.broker.requests.quota_call import QuotaCall
from odradek.broker.requests.registry import Call
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.produce import ProduceResponse
from odradek.network.server.requests.request import Request

logger = logging.getLogger("broker.requests.produce.responses")

_FRAME: Final = ProduceResponse.frame_rows
_STORAGE_ERROR_VERSION: Final = 4
_LEADER_HINT_VERSION: Final = 10
_UNKNOWN: Final = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID})


def respond(broker: BrokerContext, produces: Iterable[Produce]) -> None:
    """Respond to requests of one turn, on any thread."""
    alike: dict[tuple[int, ...], tuple[list[Request], list[Any]]] = {}  # by their error codes, which are counted
    has_quotas = broker.quotas.is_active
    for produce in produces:
        request, results, topics = produce.request, produce.rows, []
        try:
            for name, topic_id, routes in produce.topics:
                rows = []
                for route in routes:
                    rows.append(results[route])
                topics.append((name, topic_id, rows))
            codes, nodes = _explain(broker, produce, topics) if produce.has_failed else ((0,) * len(results), ())
            if produce.has_failed and OVERTAKING in codes:
                request.close_connection()
                continue
            throttle_ms = _charge(broker, produce) if has_quotas else 0
            if not produce.acks:
                _end_without_response(broker, produce, codes)
                continue
            header = request.header
            frame = _FRAME[header.api_version](header.correlation_id, (topics, throttle_ms, nodes))
        except Exception as error:
            _fail(broker, request, error)
            continue
        requests, frames = alike.get(codes) or alike.setdefault(codes, ([], []))
        requests.append(request)
        frames.append(frame)
    for codes, (requests, frames) in alike.items():
        requests[0].responder.send(requests, frames, codes)


def _explain(broker: BrokerContext, produce: Produce, topics: list[Any]) -> tuple[tuple[int, ...], Sequence[Any]]:
    """Put the errors in the terms of the request's version. Returns all codes, and the endpoints of new leaders."""
    call, codes, leaders = Call(produce.request, None, broker), [], set[int]()
    for (_, _, routes), (_, _, rows) in zip(produce.topics, topics, strict=True):
        for at, route in enumerate(routes):
            index, code, *rest, leader = rows[at]
            if code is ErrorCode.KAFKA_STORAGE_ERROR and call.version < _STORAGE_ERROR_VERSION and produce.acks:
                code = ErrorCode.NOT_LEADER_OR_FOLLOWER
            elif code is ErrorCode.NOT_LEADER_OR_FOLLOWER and call.version >= _LEADER_HINT_VERSION:
                leader = current_leader(call, route.tp, _row_of) or None
                leaders.update(leader[:1] if leader else ())
            rows[at] = index, code, *rest, leader
            codes.append(code)
    return tuple(codes), endpoints(call, leaders, _row_of)


def _row_of(**fields: Any) -> tuple[Any, ...]:
    return tuple(fields.values())


def _charge(broker: BrokerContext, produce: Produce) -> int:
    """Charge the request to its quotas. Returns the throttle time, during which the connection is not read."""
    call = QuotaCall(produce.request, None, broker)
    call.start_throttle(throttle_ms := call.charge(has_response=produce.acks != 0))
    return throttle_ms


def _end_without_response(broker: BrokerContext, produce: Produce, codes: tuple[int, ...]) -> None:
    """End a request with `acks=0`, and close its connection if it has failed.

    Only a close tells the producer that a write with `acks=0` has failed.

    An unknown topic must not cost the writes to other topics, so those that have arrived are served first. After a
    hold, more of them have queued up in the client, and the close is also delayed.
    """
    request, hold_ms = produce.request, broker.holds.max_ms
    if produce.has_failed:
        request.error_codes = codes
        if not request.connection.is_closing:
            if request.held is not None:
                request.close_later(hold_ms)
            elif hold_ms and _UNKNOWN.intersection(codes):
                request.close_later(0)
            else:
                request.close_connection()
                return
    request.respond(None)


def _fail(broker: BrokerContext, request: Request, error: Exception) -> None:
    if request.frame:
        fail_request(request, broker, error)
    else:  # an error response would need its body
        logger.error("cannot respond to %r", request, exc_info=error)
        request.close_connection()
