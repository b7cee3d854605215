"""Builds the purgatories of a broker's subsystems."""

from __future__ import annotations

from typing import Any

from odradek.broker.requests.context import BrokerContext
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.timer import SystemTimer


def start_purgatory(broker: BrokerContext, name: str, **options: Any) -> Purgatory[DelayedOperation]:
    """It has its own timer and reaper thread. The caller shuts it down."""
    timer = SystemTimer(name, broker.clock, workers=broker.workers)
    return Purgatory(name, timer, broker_id=broker.broker_id, metrics=broker.metrics, workers=broker.workers, **options)
