"""Ends the waits of a broker that may be cut off: those of its fetches first, and then all others."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.fetch.readers import ClientReader
from odradek.broker.requests.gates.isolation import is_turned_away
from odradek.network.server.requests.request import Request

Picks = Callable[[Request], bool]


def end_waits(broker: BrokerContext, close_unanswered: Callable[[Picks], None]) -> None:
    """End the waiting fetches of a broker that is unconfirmed or isolated, and then its other waits if isolated.

    A follower's fetch ends too, since only its next is a sign.
    """
    manager = broker.replica_manager
    is_isolated = broker.isolation.is_isolated
    for reader in list(manager.delayed.fetch.waiting):
        if not isinstance(reader, ClientReader) or reader.is_downloading:
            continue
        if reader.is_broker:
            reader.force_complete()
        elif is_isolated and _waits_in_vain(broker, reader):
            for request, _, _ in reader.members:
                request.close_later(0)
            reader.force_complete()
    if is_isolated:
        close_unanswered(partial(is_turned_away, broker))


def _waits_in_vain(broker: BrokerContext, reader: ClientReader) -> bool:
    manager = broker.replica_manager
    entries = filter(None, (each.entry for each in reader.all_wanted()))
    return any(broker.isolation.is_replicated(manager.partitions.get(tp)) for tp, _ in entries)
