"""Tells the event loop which groups it would have to wait for."""

from __future__ import annotations

from odradek.broker.requests.context import BrokerContext


def is_group_busy(broker: BrokerContext, group_id: str) -> bool:
    """Whether another thread holds the group's lock, as it does throughout an assignment or a large OffsetFetch.

    The result is a hint: the lock may be taken right afterwards.
    """
    group = broker.group_coordinator.owned.find(group_id)
    if group is None:
        return False
    if not group.lock.acquire(blocking=False):
        return True
    group.lock.release()
    return False
