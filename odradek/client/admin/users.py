"""SCRAM credentials as a client sends them: the password itself never leaves its process."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from odradek.network.protocol.messages.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    UserName,
)
from odradek.network.sasl.nonces import new_salt
from odradek.network.sasl.scram_credential import BY_CODE, MECHANISMS, MIN_ITERATIONS, salted_password

CredentialChange = ScramCredentialUpsertion | ScramCredentialDeletion


def list_users(call: Callable[[Request], Any], names: Iterable[str] = ()) -> dict[str, dict[str, int]]:
    """The iterations of each SCRAM mechanism of these users, or of all, as `call` learns them. Raises ApiError."""
    response = call(DescribeUserScramCredentialsRequest(users=[UserName(name=name) for name in names] or None))
    for each in (response, *response.results):
        if each.error_code:
            raise ApiError(ErrorCode.of(each.error_code), each.error_message)
    return {
        each.user: {BY_CODE[info.mechanism].name: info.iterations for info in each.credential_infos}
        for each in response.results
    }


def alter_users(client: ClusterClient, changes: Sequence[CredentialChange]) -> list[tuple[int, str | None]]:
    """Set or delete one credential for each of several users, and return the error code and message of each."""
    request = AlterUserScramCredentialsRequest(
        upsertions=[each for each in changes if isinstance(each, ScramCredentialUpsertion)],
        deletions=[each for each in changes if isinstance(each, ScramCredentialDeletion)],
    )
    results = {each.user: (each.error_code, each.error_message) for each in client.call_controller(request).results}
    return [results[each.name] for each in changes]


def no_password(user: str, mechanism: str) -> ScramCredentialDeletion:
    """What deletes the user's credential for a mechanism."""
    return ScramCredentialDeletion(name=user, mechanism=MECHANISMS[mechanism].code)


def new_password(
    user: str, mechanism: str, password: str, iterations: int = MIN_ITERATIONS
) -> ScramCredentialUpsertion:
    """What gives the user a password: its salted form only."""
    scram, salt = MECHANISMS[mechanism], new_salt()
    return ScramCredentialUpsertion(
        name=user,
        mechanism=scram.code,
        iterations=iterations,
        salt=salt,
        salted_password=salted_password(scram, password, salt, iterations),
    )
