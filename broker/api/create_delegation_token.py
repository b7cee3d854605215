"""CreateDelegationToken (key 38, versions 0-3): a token that logs in as its owner.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible; 3 an owner other than the caller, and who asked
for it (KIP-373).
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.checks.token_callers import caller_of, require_proof, require_tokens
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.broker.security.delegation_tokens import Principal
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.create_delegation_token import (
    CreateDelegationTokenRequest,
    CreateDelegationTokenResponse,
)
from odradek.reporting.audit import Change

_USER = "User"


def _answer(call: Call[CreateDelegationTokenRequest]) -> CreateDelegationTokenResponse:
    """A response that names the token's owner and requester, and has no token yet."""
    owner = _owner(call)
    response = CreateDelegationTokenResponse(
        principal_type=owner.type,
        principal_name=owner.name,
        issue_timestamp_ms=-1,
        expiry_timestamp_ms=-1,
        max_timestamp_ms=-1,
    )
    if call.version >= 3:
        response.token_requester_principal_type, response.token_requester_principal_name = caller_of(call)
    return response


def _error_form(
    call: Call[CreateDelegationTokenRequest], code: ErrorCode, message: str | None
) -> CreateDelegationTokenResponse:
    response = _answer(call)
    response.error_code = int(code)
    return response


def _owner(call: Call[CreateDelegationTokenRequest]) -> Principal:
    request = call.request
    if request.owner_principal_name:
        return Principal(request.owner_principal_type or "", request.owner_principal_name)
    return caller_of(call)


def _audit(call: Call[CreateDelegationTokenRequest], response: CreateDelegationTokenResponse) -> Iterator[Change]:
    renewers = [str(Principal(each.principal_type, each.principal_name)) for each in call.request.renewers]
    details = {"owner": str(_owner(call)), "renewers": renewers or None}
    expires_ms = None if response.error_code else response.expiry_timestamp_ms
    yield change("create", "token", response.token_id, response.error_code, **details, expires_ms=expires_ms)


@api(ApiKey.CREATE_DELEGATION_TOKEN, versions=(0, 3), audit=Audit(_audit), error_form=_error_form)
def handle(call: Call[CreateDelegationTokenRequest]) -> CreateDelegationTokenResponse:
    request = call.request
    owner, caller = _owner(call), caller_of(call)
    renewers = tuple(Principal(each.principal_type, each.principal_name) for each in request.renewers)
    require_proof(call)
    if owner != caller and not may(call, Operation.CREATE_TOKENS, ResourceType.USER, str(owner)):
        raise ApiError(ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED)
    if any(renewer.type != _USER for renewer in renewers):
        raise ApiError(ErrorCode.INVALID_PRINCIPAL_TYPE)
    token, mac = require_tokens(call).create(owner, caller, renewers, request.max_lifetime_ms)
    response = _answer(call)
    response.issue_timestamp_ms = token.issued_ms
    response.expiry_timestamp_ms = token.expires_ms
    response.max_timestamp_ms = token.max_ms
    response.token_id, response.hmac = token.token_id, mac
    return response
