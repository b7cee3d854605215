"""Client quotas, for users who have `DescribeConfigs` on the cluster."""

from __future__ import annotations

import math
from functools import partial
from http import HTTPStatus
from typing import Any

from odradek.broker.console.access import Problem
from odradek.broker.console.question import Question
from odradek.broker.console.reading import LISTING_TIMEOUT_MS
from odradek.client.admin.quotas import describe_quotas
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode


def quotas(client: ClusterClient, _question: Question) -> Any:
    """A row for each quota: entity (names by entity type, null for the default), key, value."""
    # One broker gets all of the time: it reads every entity from ZooKeeper, and another would have to start again.
    broker_id = min(client.metadata([]).brokers, default=-1)
    try:
        entries = describe_quotas(partial(client.call_broker, broker_id, timeout_ms=LISTING_TIMEOUT_MS))
    except ApiError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            text = "Listing quotas requires DescribeConfigs on the cluster."
            raise Problem(HTTPStatus.FORBIDDEN, error.code.name, text) from None
        raise
    return {
        "quotas": [
            [
                {part.entity_type: part.entity_name for part in entry.entity},
                quota.key,
                quota.value if math.isfinite(quota.value) else None,  # JSON has no infinity
            ]
            for entry in entries
            for quota in sorted(entry.values, key=lambda quota: quota.key)
        ]
    }
