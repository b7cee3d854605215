"""The client telemetry of one broker, if it has any."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from odradek.broker.config.dynamic.change_listener import ConfigListener
from odradek.broker.monitoring.telemetry.receiver import ClientTelemetry, is_enabled
from odradek.controller.zk.change_listener import CHANGE_EXPIRATION_MS, ChangeListener
from odradek.controller.zk.znodes import paths

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext
    from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.assembly.telemetry")

_EXPIRY_CHECK_MS = 10_000


def make_telemetry(context: BrokerContext) -> ClientTelemetry | None:
    """Build the broker's client telemetry; None if it is not enabled."""
    config = context.config
    if not is_enabled(config):
        return None
    if config["odradek.http.port"] is None:
        logger.warning("client metrics are not exported because odradek.http.port is not set")
    return ClientTelemetry(
        context.clock,
        context.metrics,
        max_bytes=config.get_int("telemetry.max.bytes"),
        max_series=config.get_int("odradek.client.telemetry.max.series"),
    )


def listen_for_subscriptions(
    context: BrokerContext, telemetry: ClientTelemetry, scheduler: Scheduler
) -> ConfigListener:
    """Start following the client metrics subscriptions, and expiring the clients that are gone."""
    context.zk.create_recursive(paths.CLIENT_METRICS_CONFIG_CHANGES, fail_if_exists=False)
    listener = ConfigListener(
        context.zk,
        {paths.CLIENT_METRICS_CONFIG: telemetry.on_change},
        context.clock,
        paths.CLIENT_METRICS_CONFIG_CHANGES,
        context.workers,
    )
    listener.start()
    scheduler.schedule("client-telemetry-expiry", telemetry.expire, _EXPIRY_CHECK_MS, _EXPIRY_CHECK_MS)
    context.holds.config_listeners.append(listener)
    return listener


def expire_subscription_changes(context: BrokerContext, scheduler: Scheduler) -> None:
    """Schedule the removal of old notifications of subscription changes.

    With the `kafka4` feature, subscriptions can change although no broker listens and removes the notifications.
    """
    path, prefix = paths.CLIENT_METRICS_CONFIG_CHANGES, paths.CONFIG_CHANGE_PREFIX
    notifications = ChangeListener(context.zk, path, prefix, lambda _: None, context.clock, context.workers)

    def expire() -> None:
        if context.features.has_kafka4:
            notifications.run()

    scheduler.schedule("client-metrics-change-expiry", expire, CHANGE_EXPIRATION_MS, CHANGE_EXPIRATION_MS)
