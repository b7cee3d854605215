"""What the four APIs of delegation tokens have in common: who asks, and whether the connection may ask at all.

KIP-48. A token may be asked for only on a connection that has authenticated its client by other means than a token.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.registry import Audit, Call
from odradek.broker.security.delegation_tokens import Principal, TokenManager
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.server.connections.connection_info import ANONYMOUS
from odradek.reporting.audit import Change


def caller_of(call: Call[Any]) -> Principal:
    """Who sent the request."""
    return Principal.parse(call.connection.principal)


def require_proof(call: Call[Any]) -> None:
    """Raises DELEGATION_TOKEN_REQUEST_NOT_ALLOWED unless the caller has proved who it is, and not by a token.

    PLAINTEXT proves nobody's identity, and neither does TLS without a client certificate.
    """
    connection = call.connection
    anonymous = connection.principal == ANONYMOUS
    protocol = connection.security_protocol
    if connection.token_authenticated or protocol == "PLAINTEXT" or (protocol == "SSL" and anonymous):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)


def require_tokens(call: Call[Any]) -> TokenManager:
    """The broker's tokens. Raises DELEGATION_TOKEN_AUTH_DISABLED without `delegation.token.secret.key`."""
    tokens = call.broker.tokens
    if tokens is None:
        raise ApiError(ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED)
    return tokens


def note_token(call: Call[Any], tokens: TokenManager) -> None:
    """Note for the audit which token the request's HMAC names. The HMAC is a secret, and the token may soon be gone."""
    call.found["token"] = tokens.with_hmac(bytes(call.request.hmac))


def token_audit(action: str) -> Audit:
    """The audit of an API that moves a token's expiry."""

    def describe(call: Call[Any], response: Any) -> Iterator[Change]:
        token, code = call.found.get("token"), response.error_code
        name, owner = ("", None) if token is None else (token.token_id, str(token.owner))
        expires_ms = None if code else response.expiry_timestamp_ms
        if code or token is None or expires_ms != token.expires_ms:
            yield change(action, "token", name, code, owner=owner, expires_ms=expires_ms)

    return Audit(describe)
