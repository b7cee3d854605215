"""What a broker that has just started does not answer before it knows of the other brokers.

Whoever asks for brokers, or wants topics placed on them, would be answered from half a view until the controller has
described the brokers and every partition. Such requests (`needs_brokers` in the handler table) are parked until then
or until the time limit: a cluster without a controller still has to name its brokers to clients.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import Any

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.parking import Cause
from odradek.broker.requests.registry import Call
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.requests.gates.start")

HOLD_MS = 5_000
"""How long requests wait for a controller's first word, counted from when the broker begins to serve."""


def close_gate(broker: BrokerContext, scheduler: Scheduler) -> None:
    broker.awaits_metadata = True
    scheduler.schedule_once("requests held at the start", partial(_expire, broker), HOLD_MS)


def open_gate(broker: BrokerContext) -> None:
    broker.awaits_metadata = False
    broker.parking.wake(Cause.START)


def takes(call: Call[Any]) -> bool:
    """Whether the call waits. Without room its connection is closed, since half a view would mislead the client."""
    broker = call.broker
    if not broker.awaits_metadata:
        return False
    if wait := broker.parking.admit(call.raw, Cause.START, {Cause.START: lambda: not broker.awaits_metadata}):
        wait.park(call.raw)
    else:
        call.close_connection()
    return True


def _expire(broker: BrokerContext) -> None:
    if broker.awaits_metadata:
        logger.warning(
            "no metadata received from a controller yet, or only part of it; clients may see only this broker, "
            "and partitions without leaders"
        )
        open_gate(broker)
