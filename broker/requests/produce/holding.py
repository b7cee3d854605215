"""Holds a Produce request whose batches can be appended in a moment, and would be lost or reordered if refused now.

| It waits for | Decided by | If the wait is in vain, or no hold is available |
|---|---|---|
| a partition that this broker has yet to learn of | `wait_for_partitions` | the partition is unknown |
| an `Obstacle` of a partition that this broker leads | `Gate` | the obstacle decides |
| a planned change of the partition's leader, which is also an `Obstacle` | `Gate` | the append takes its course |
| a sign that this broker has not been replaced | `wait_to_write` | its connection is closed |

A held request blocks its connection, and is later dispatched again whole. So the decision comes before any of its
partitions is appended, and before any request behind it is gathered.

After the expiry of the broker's session, the gate serves `acks=1` as `acks=all` even if admission has not done so.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.broker.replication.leader_appender import Guard
from odradek.broker.replication.partition import Partition
from odradek.broker.requests.caches.routes import Route, Routes
from odradek.broker.requests.contract import Awaited
from odradek.broker.requests.gates.isolation import wait_to_write
from odradek.broker.requests.holds.topics import is_known, news_wait
from odradek.broker.requests.produce.overtaking import idempotent_batch
from odradek.broker.requests.produce.state import Produce
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.partition.leader_appends import is_stored
from odradek.log.records.append_types import refused
from odradek.log.records.traits import REFUSED
from odradek.network.protocol.errors import ApiError, ErrorCode

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

logger = logging.getLogger("broker.requests.produce.holding")

_ROOM: Final = "room"


class Obstacle(NamedTuple):
    """Why a partition takes no batch at the moment."""

    key: Hashable
    has_ended: Callable[[], bool]
    """The key and the test are those of a cause in `Holds`."""
    refusal: ApiError | None = None
    """The error of a batch that cannot wait. Without one, such a batch is appended."""


def gate_of(broker: BrokerContext) -> Gate | None:
    """The gate for requests that are about to be appended, which must be in `Drains.admitted`.

    None while no partition can have an obstacle, which is the rule.
    """
    replicas = broker.replica_manager
    guard = replicas.appender.guard
    if guard is None and not replicas.drains.pauses and broker.clock.monotonic_ns() < broker.isolation.until_ns:
        return None
    return Gate(broker, guard)


class Gate:
    """Decides on the requests that one thread is about to append together, in their order."""

    def __init__(self, broker: BrokerContext, guard: Guard | None) -> None:
        self._holds, self._news = broker.holds, broker.client_faults
        self._guard, self._pauses = guard, broker.replica_manager.drains.pauses
        self._broker = broker
        self._passed_bytes = 0

    def _obstacle(self, partition: Partition, acks: int, size: int) -> Obstacle | None:
        """All reasons to wait for one partition are here. `size` is that of the request's batches up to this one.

        A write with `acks=0` passes a drain: nobody could tell its producer to repeat it at the successor.
        """
        if (guard := self._guard) and (shortage := guard.shortage(partition, self._passed_bytes, size)) is not None:
            key = _ROOM, partition.topic_partition
            return Obstacle(key, partial(guard.has_room, partition, size, partial(self._holds.wake, key)), shortage)
        if (pause := self._pauses.get(partition)) is not None and (acks or not partition.is_leader):
            return None if pause.has_ended() else Obstacle(pause, pause.has_ended)
        return None

    def passes(self, produce: Produce) -> bool:
        """Whether the request meets no obstacle. If it meets one, nothing else has changed."""
        return not (self._doubt(produce) or self._obstacles(produce))

    def wait_of(self, produce: Produce) -> Awaited | None:
        """What the request has to wait for. None if the caller appends it, with the batches that have met a refusal."""
        if (doubt := self._doubt(produce)) is not None or not (obstacles := self._obstacles(produce)):
            return doubt
        causes = {each.key: each.has_ended for each in obstacles.values()}
        if hold := self._holds.wait(produce.request, causes, sender=_writer_of(produce), is_contested=True):
            return hold
        refusals = {route: each.refusal for route, each in obstacles.items() if each.refusal is not None}
        for refusal in (each for each in refusals.values() if self._news.is_new(each.message)):
            logger.warning("refusing producers that cannot wait: %s", refusal)
        batches = produce.batches
        for route, refusal in refusals.items():
            if (log := route.log) is not None and not is_stored(log, batches[route]):
                batches[route] = refused(batches[route].data, refusal)
        self._passed_bytes += sum(len(each.data) for each in batches.values() if not each.traits & REFUSED)
        return None

    def _doubt(self, produce: Produce) -> Awaited | None:
        """The wait for a sign that this broker has not been replaced."""
        broker, partitions = self._broker, [route.partition for route in produce.batches if route.partition]
        if produce.acks and (doubt := wait_to_write(broker, produce.request, partitions, produce.timeout_ms)):
            return doubt
        if produce.acks == 1 and any(map(broker.isolation.awaits_isr, partitions)):
            produce.upgrade_acks()
        return None

    def _obstacles(self, produce: Produce) -> dict[Route, Obstacle]:
        """The obstacles of the request's partitions, by route. A request that has none counts as passed."""
        found, size = {}, 0
        for route, batch in produce.batches.items():
            if route.partition is not None and not batch.traits & REFUSED:
                size += len(batch.data)
                if (obstacle := self._obstacle(route.partition, produce.acks, size)) is not None:
                    found[route] = obstacle
        if not found:
            self._passed_bytes += size
        return found


def wait_for_partitions(broker: BrokerContext, routes: Routes, produce: Produce) -> Awaited | None:
    """The hold of a request for partitions that this broker does not know yet, or None.

    It is for a request that `has_failed`. Nothing of it has been appended.
    """
    missing = {
        key: route.index
        for key, route, _ in produce.sent()
        if route.index >= 0 and not is_known(routes.snapshot, key, route.index)
    }
    unknown = [(key, index) for key, index in missing.items() if _may_come(broker, produce, key)]
    if not unknown or _is_denied(broker, produce):
        return None
    return news_wait(broker, produce.request, unknown, _writer_of(produce))


def _writer_of(produce: Produce) -> Hashable:
    """The writer for whom holds are counted: the producer id, or else the connection.

    One writer's wait in vain must not cost the next one its first batch, so each waits once by itself.

    Those with `acks=0` count as one, since each failure gives them a new connection.
    """
    if produce.acks == 0:
        return None
    batch = idempotent_batch(next(records for _, _, records in produce.sent()))
    return produce.request.connection.id if batch is None else batch.producer_id


def _may_come(broker: BrokerContext, produce: Produce, topic: str | bytes) -> bool:
    """Whether an unknown topic may still appear, so that a hold is of use.

    A deleted id never returns, but a name may.

    A producer with `acks=0` that was connected during the deletion goes on writing until its connection closes. Only
    then does it ask for the topic, which may create it, so a hold would add to its losses.
    """
    deletions, request = broker.holds.deletions, produce.request
    if (deleted_ns := deletions.time_ns(topic, request.received_ns)) is None:
        return True
    if not isinstance(topic, str):
        return False
    return produce.acks != 0 or not deletions.refuse_if_unaware(request, topic, deleted_ns)


def _is_denied(broker: BrokerContext, produce: Produce) -> bool:
    """Whether the request fails authorization.

    An unknown topic id has no name to authorize, so its sender must at least be allowed to write some topic.
    """
    authorizer, connection, name = broker.authorizer, produce.request.connection, produce.transactional_id
    if authorizer.allows_everything:
        return False
    errors = {produce.result(route).error for route in produce.rows}
    if ErrorCode.TOPIC_AUTHORIZATION_FAILED in errors:
        return True
    if name and not authorizer.authorize(
        connection, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, name, explicit=False
    ):
        return True
    return ErrorCode.UNKNOWN_TOPIC_ID in errors and not authorizer.authorize_any(
        connection, Operation.WRITE, ResourceType.TOPIC
    )
