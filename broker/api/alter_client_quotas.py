"""AlterClientQuotas (key 49, versions 0-1): set and remove quotas.

Each entity has an answer of its own. Quotas are in force on every broker as soon as it has heard of the change.

Versions: 1 flexible.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator

from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.quotas.alteration import alter
from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.holds.changes import once_applied
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.controller.zk.znodes.configs import without_conflict
from odradek.log.java_values import double_text
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_client_quotas import (
    AlterClientQuotasRequest,
    AlterClientQuotasResponse,
    EntryDataRequest,
    EntryDataResponse,
)
from odradek.reporting.audit import Change

logger = logging.getLogger("broker.api.alter_client_quotas")


def _error_form(
    call: Call[AlterClientQuotasRequest], code: ErrorCode, message: str | None
) -> AlterClientQuotasResponse:
    return AlterClientQuotasResponse(
        entries=[
            EntryDataResponse(error_code=code, error_message=message, entity=entry.entity)
            for entry in call.request.entries
        ]
    )


def _audit(call: Call[AlterClientQuotasRequest], response: AlterClientQuotasResponse) -> Iterator[Change]:
    for entry, result in zip(call.request.entries, response.entries, strict=True):
        if result.error_code or id(entry) not in call.unchanged:
            names = {
                part.entity_type: "<default>" if part.entity_name is None else part.entity_name for part in entry.entity
            }
            name = ",".join(f"{kind}:{each}" for kind, each in names.items())
            values = {each.key: double_text(each.value) for each in entry.ops if not each.remove}
            removed = [each.key for each in entry.ops if each.remove]
            yield change("alter", "quota", name, result.error_code, set=values or None, delete=removed or None)


@api(ApiKey.ALTER_CLIENT_QUOTAS, versions=(0, 1), audit=Audit(_audit), error_form=_error_form)
def handle(call: Call[AlterClientQuotasRequest]) -> AlterClientQuotasResponse | None:
    require_cluster(call, Operation.ALTER_CONFIGS)
    request = call.request
    entries = [_alter(call, entry, request.validate_only) for entry in request.entries]
    return once_applied(call, AlterClientQuotasResponse(entries=entries), entries)


def _alter(call: Call[AlterClientQuotasRequest], entry: EntryDataRequest, validate_only: bool) -> EntryDataResponse:
    edit = call.broker.zk_admin.edit_configs()
    answer = EntryDataResponse(error_message=None, entity=entry.entity)
    try:
        if not without_conflict(lambda: alter(edit, edit, entry.entity, entry.ops, validate_only=validate_only)):
            call.unchanged.add(id(entry))  # a request may name an entity twice
    except Exception as error:
        code, answer.error_message = client_error_of(error)
        answer.error_code = code
        if code is ErrorCode.UNKNOWN_SERVER_ERROR:
            logger.error("altering quotas of %s failed", entry.entity, exc_info=error)
    return answer
