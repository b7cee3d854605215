"""The error that a client gets for an exception of a request that uses ZooKeeper."""

from __future__ import annotations

from odradek.controller.zk.session import SessionExpiredError
from odradek.network.protocol.errors import ErrorCode, error_of


def client_error_of(
    error: BaseException, if_expired: ErrorCode = ErrorCode.REQUEST_TIMED_OUT
) -> tuple[ErrorCode, str | None]:
    """As `error_of`, but an expired session is retriable. The request may have been applied, as after a timeout."""
    if isinstance(error, SessionExpiredError):
        return if_expired, "The broker's ZooKeeper session has expired."
    return error_of(error)
