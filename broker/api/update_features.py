"""UpdateFeatures (key 57, versions 0-2): controller only. It enables `kafka4` and `tiered-storage`.

Versions: 1 the kind of a downgrade, and checks without a change (KIP-584); 2 one result for all features.
"""

from __future__ import annotations

from odradek.broker.requests.checks.cluster_action import require_cluster
from odradek.broker.requests.registry import Call, api
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.update_features import UpdateFeaturesRequest


@api(ApiKey.UPDATE_FEATURES, versions=(0, 2), kafka4_from=2)
def handle(call: Call[UpdateFeaturesRequest]) -> None:
    require_cluster(call, Operation.ALTER)
    if not call.broker.is_controller:
        raise ApiError(ErrorCode.NOT_CONTROLLER, ErrorCode.NOT_CONTROLLER.message)
    call.broker.controller.update_features(call.request, call.version, call.respond)
