"""The refusal of a request that needs the `kafka4` feature while it is disabled."""

from __future__ import annotations

import logging
from typing import Any, NoReturn

from odradek.broker.config.kafka4 import NEEDS_KAFKA4
from odradek.broker.requests.registry import Call
from odradek.network.protocol.errors import ApiError, ErrorCode

logger = logging.getLogger("broker.requests.checks.kafka4")


def require_kafka4(call: Call[Any], subject: str) -> None:
    """Raises UNSUPPORTED_VERSION unless the feature is enabled. `subject` is a plural, such as "Share groups"."""
    if not call.broker.features.has_kafka4:
        refuse_disabled(call, f"{subject} need {NEEDS_KAFKA4}")


def refuse_disabled(call: Call[Any], message: str, code: ErrorCode = ErrorCode.UNSUPPORTED_VERSION) -> NoReturn:
    """Raise the error with the message, and log it, as many clients show only the error code."""
    host, client_id = call.connection.client_host, call.header.client_id
    if call.broker.client_faults.is_new((host, client_id, message)):
        logger.warning("refused a request of client %r at %s: %s", client_id, host, message)
    raise ApiError(code, message)
