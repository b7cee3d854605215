"""Builds the purgatories of a broker's subsystems, and the one in which it parks requests."""

from __future__ import annotations

from functools import partial
from typing import Any

from odradek.broker.assembly.stopping import Started
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.holds.transactions import PRODUCER_IDS, key_of
from odradek.controller.topic_names import TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.timer.purgatory import DelayedOperation, Purgatory
from odradek.timer.timer import SystemTimer


def start_purgatory(broker: BrokerContext, name: str, **options: Any) -> Purgatory[DelayedOperation]:
    """Start a purgatory with its own timer and reaper thread. The caller shuts it down."""
    timer = SystemTimer(name, broker.clock, workers=broker.workers)
    return Purgatory(name, timer, broker_id=broker.broker_id, metrics=broker.metrics, workers=broker.workers, **options)


def start_parking(context: BrokerContext, started: Started) -> None:
    """Open the broker's parking, and connect its holds to the coordinators, which must exist already."""
    holds, purgatory = context.holds, start_purgatory(context, "Hold")
    started.add("held requests", purgatory.shutdown)
    context.parking.open(purgatory)
    holds.max_ms = context.config.get_int("odradek.request.hold.max.ms")
    context.internal_topic_listeners.append(lambda name, *_: holds.named_topics.add(name))
    context.producer_ids.on_supplied = partial(holds.wake, PRODUCER_IDS)
    context.txn_coordinator.on_load = lambda number: holds.wake(TopicPartition(TRANSACTION_TOPIC, number))
    context.txn_coordinator.store.on_change = lambda name: holds.wake(key_of(name))
