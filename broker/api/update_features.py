"""UpdateFeatures (key 57, versions 0-2): controller only. It enables `kafka4` and `tiered-storage`.

Versions: 1 the kind of a downgrade, and checks without a change (KIP-584); 2 one result for all features.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from odradek.reporting.audit import Change


def _audit(call: Call[UpdateFeaturesRequest], response: UpdateFeaturesResponse) -> Iterator[Change]:
    codes = {each.feature: each.error_code for each in response.results}
    for each in call.request.feature_updates:
        code, previous = codes.get(each.feature, response.error_code), call.found.get(each.feature, 0)
        if code or each.max_version_level != previous:
            yield change("update", "feature", each.feature, code, to=each.max_version_level)


@api(ApiKey.UPDATE_FEATURES, versions=(0, 2), audit=Audit(_audit), kafka4_from=2)
def handle(call: Call[UpdateFeaturesRequest]) -> None:
    require_cluster(call, Operation.ALTER)
    if not call.broker.is_controller:
        raise ApiError(ErrorCode.NOT_CONTROLLER, ErrorCode.NOT_CONTROLLER.message)
    call.found |= call.broker.features.levels
    call.broker.controller.update_features(call.request, call.version, call.respond)
