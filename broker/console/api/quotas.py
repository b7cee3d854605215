"""Client quotas, for users who have `DescribeConfigs` on the cluster."""

from __future__ import annotations

import math
from http import HTTPStatus
from typing import Any

from odradek.broker.console.access import Problem
from odradek.broker.console.question import Question
from odradek.broker.console.reading import LISTING_TIMEOUT_MS
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest


def quotas(client: ClusterClient, _question: Question) -> Any:
    """A row for each quota: entity (names by entity type, null for the default), key, value."""
    # One broker gets all of the time: it reads every entity from ZooKeeper, and another would have to start again.
    broker_id = min(client.metadata([]).brokers, default=-1)
    response = client.call_broker(broker_id, DescribeClientQuotasRequest(components=[]), LISTING_TIMEOUT_MS)
    code = ErrorCode.of(response.error_code)
    if code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
        raise Problem(HTTPStatus.FORBIDDEN, code.name, "Listing quotas requires DescribeConfigs on the cluster.")
    if code is not ErrorCode.NONE:
        raise ApiError(code, response.error_message)
    return {
        "quotas": [
            [
                {part.entity_type: part.entity_name for part in entry.entity},
                quota.key,
                quota.value if math.isfinite(quota.value) else None,  # JSON has no infinity
            ]
            for entry in response.entries or ()
            for quota in sorted(entry.values, key=lambda quota: quota.key)
        ]
    }
