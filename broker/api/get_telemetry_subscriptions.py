"""GetTelemetrySubscriptions (key 71, version 0): what metrics a client shall push, how often, and under which id.

Served with `odradek.client.telemetry.enable` only (KIP-714). Everybody may ask. A client that asks sooner than its push
interval allows gets THROTTLING_QUOTA_EXCEEDED.
"""

from __future__ import annotations

from odradek.broker.monitoring.telemetry.receiver import ACCEPTED_CODECS, is_enabled
from odradek.broker.requests.checks.telemetry_sources import attributes_of
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.get_telemetry_subscriptions import (
    GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse,
)
from odradek.network.protocol.uuids import ZERO_UUID, new_uuid


@api(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS, versions=(0, 0), audit=None, enabled=is_enabled)
def handle(call: Call[GetTelemetrySubscriptionsRequest]) -> GetTelemetrySubscriptionsResponse:
    """Tell the client which metrics to push, and how often. A client without an id gets one."""
    telemetry = call.broker.telemetry
    assert telemetry is not None
    instance = call.request.client_instance_id
    if instance == ZERO_UUID:
        instance = new_uuid(call.broker.chance)
    subscription = telemetry.clients.subscribe(instance, attributes_of(call, instance))
    return GetTelemetrySubscriptionsResponse(
        client_instance_id=instance,
        subscription_id=subscription.id,
        accepted_compression_types=[int(codec) for codec in ACCEPTED_CODECS],
        push_interval_ms=subscription.interval_ms,
        telemetry_max_bytes=telemetry.max_bytes,
        delta_temporality=True,
        requested_metrics=list(subscription.metrics),
    )
