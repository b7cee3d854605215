"""AlterUserScramCredentials (key 51, version 0): controller only; set and delete SCRAM credentials.

Every broker hears of the change by the config notification and checks the next login against it.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.broker.requests.checks.access import require_controller
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.holds.changes import once_applied
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.broker.security.sasl.scram_changes import alter
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
)
from odradek.network.sasl.scram_credential import BY_CODE
from odradek.reporting.audit import Change


def _error_form(
    call: Call[AlterUserScramCredentialsRequest], code: ErrorCode, message: str | None
) -> AlterUserScramCredentialsResponse:
    request = call.request
    users = dict.fromkeys([each.name for each in request.deletions] + [each.name for each in request.upsertions])
    return AlterUserScramCredentialsResponse(
        results=[AlterUserScramCredentialsResult(user=user, error_code=code, error_message=message) for user in users]
    )


def _audit(
    call: Call[AlterUserScramCredentialsRequest], response: AlterUserScramCredentialsResponse
) -> Iterator[Change]:
    mechanisms: dict[str, dict[str, list[str]]] = {}
    for word, asked in (("set", call.request.upsertions), ("delete", call.request.deletions)):
        for each in asked:
            name = BY_CODE[each.mechanism].name if each.mechanism in BY_CODE else "unknown"
            mechanisms.setdefault(each.name, {}).setdefault(word, []).append(name)
    for result in response.results:
        if result.error_code != ErrorCode.RESOURCE_NOT_FOUND and result.user not in call.unchanged:
            yield change("alter", "user", result.user, result.error_code, **mechanisms[result.user])


@api(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, versions=(0, 0), audit=Audit(_audit), error_form=_error_form)
def handle(call: Call[AlterUserScramCredentialsRequest]) -> AlterUserScramCredentialsResponse | None:
    require_controller(call)
    require_cluster(call, Operation.ALTER)
    edit, request = call.broker.zk_admin.edit_configs(), call.request
    results = [
        AlterUserScramCredentialsResult(user=user, error_code=code, error_message=message)
        for user, code, message in alter(edit, edit, request.deletions, request.upsertions, call.unchanged.add)
    ]
    return once_applied(call, AlterUserScramCredentialsResponse(results=results), results)
