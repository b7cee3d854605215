"""One sample of a broker's workings: queues, times, wheels, events, replication.

What is large is walked in slices with a pause after each, as it shares the interpreter with the requests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from odradek.broker.monitoring.metrics import Meter
from odradek.timer.timer import SystemTimer

if TYPE_CHECKING:
    from odradek.broker.console.internals.controller_trail import ControllerTrail
    from odradek.broker.console.internals.requests import RequestWatch
    from odradek.broker.monitoring.metrics import MetricsRegistry
    from odradek.broker.replication.partition import Partition
    from odradek.broker.replication.replica_manager import ReplicaManager
    from odradek.network.server.socket_server import SocketServer
    from odradek.timer.clock import Clock
    from odradek.timer.purgatory import DelayedOperation, Purgatory

MOST_IN_BUCKET = 100
"""Entries of a bucket that are counted: it is looked at under its timer's lock."""
FURTHEST_BEHIND = 12
_SLICE = 250


@dataclass(frozen=True, slots=True)
class Sources:
    """The parts of a broker that are looked at."""

    clock: Clock
    metrics: MetricsRegistry
    socket_server: SocketServer
    replica_manager: ReplicaManager
    purgatories: Callable[[], Sequence[Purgatory[DelayedOperation]]]
    """Called for each sample: the ShareFetch purgatory is created on first use."""
    trail: ControllerTrail
    requests: RequestWatch


class Sampler:
    """Makes samples. The rates in them are those since the sample before."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources
        self._last_ms = sources.clock.monotonic_ms()

    def look(self, on: bool) -> None:
        """Start collecting when somebody begins to look, or stop when nobody does any more."""
        self._sources.requests.look(on)
        self._sources.trail.look(on)
        self._last_ms = self._sources.clock.monotonic_ms()

    async def sample(self) -> dict[str, Any]:
        sources = self._sources
        now = sources.clock.monotonic_ms()
        interval, self._last_ms = now - self._last_ms, now
        return {
            "at": sources.clock.wall_ms(),
            "interval": interval,
            "reactor": self._reactor(),
            "requests": sources.requests.take(),
            "purgatories": [self._purgatory(each) for each in sources.purgatories()],
            "controller": {**sources.trail.view(), "epoch": sources.replica_manager.controller_epoch},
            "replication": await self._replication(),
        }

    def _reactor(self) -> dict[str, Any]:
        server = self._sources.socket_server
        idle = self._sources.metrics.get("kafka.server", "KafkaRequestHandlerPool", "RequestHandlerAvgIdlePercent")
        return {
            "queue": len(server.request_channel),
            "capacity": server.request_channel.capacity,
            "handlers": server.handler_pool.size,
            "handlers_idle": min(1.0, idle.rates[0] / 1e9) if isinstance(idle, Meter) else None,
            "processors": [
                {
                    "id": processor.id,
                    "listener": processor.listener.name,
                    "connections": processor.connection_count,
                    "responses": processor.response_queue_size,
                    "idle": processor.idle_ratio(),
                }
                for processor in server.processors()
            ],
        }

    def _purgatory(self, purgatory: Purgatory[DelayedOperation]) -> dict[str, Any]:
        timer = purgatory.timer
        levels = timer.census(MOST_IN_BUCKET) if isinstance(timer, SystemTimer) else []
        return {
            "name": purgatory.name,
            "watched": purgatory.watched,
            "delayed": purgatory.num_delayed,
            "levels": [
                {"tick": tick, "at": current // tick % len(buckets), "buckets": buckets}
                for tick, current, buckets in levels
            ],
        }

    async def _replication(self) -> dict[str, Any]:
        manager = self._sources.replica_manager
        followers: dict[int, list[int]] = {}
        behind: list[dict[str, Any]] = []
        led = 0
        for number, partition in enumerate(manager.partitions.leaders()):
            led += 1
            for replica, lag, in_sync in _copies(partition):
                sums = followers.setdefault(replica, [0, 0, 0])
                sums[0] += 1
                sums[1] += lag or 0
                sums[2] += not in_sync
                if lag or not in_sync:
                    name = str(partition.topic_partition)
                    behind.append({"partition": name, "replica": replica, "in_sync": in_sync, "lag": lag})
            if number % _SLICE == _SLICE - 1:
                await asyncio.sleep(0)
        behind.sort(key=lambda each: (not each["in_sync"], each["lag"] or 0), reverse=True)
        return {
            "broker": manager.broker_id,
            "led": led,
            "followers": [
                {"broker": replica, "partitions": count, "lag": lag, "out": out}
                for replica, (count, lag, out) in sorted(followers.items())
            ],
            "fetchers": [
                {"leader": leader, "number": number, "partitions": count, "lag": lag}
                for leader, number, count, lag in sorted(manager.fetchers.census())
            ],
            "behind": behind[:FURTHEST_BEHIND],
        }


def _copies(partition: Partition) -> Iterator[tuple[int, int | None, bool]]:
    """Each follower's id, the records that it lacks, and whether it is in sync. It takes no lock.

    The lag is None until the follower has fetched from this leader.
    """
    log = partition.log
    if log is None:
        return
    end, isr = log.log_end_offset, partition.isr_state.isr
    for replica, remote in list(partition.remote_replicas.items()):
        own_end = remote.log_end_offset
        yield replica, None if own_end < 0 else max(0, end - own_end), replica in isr
