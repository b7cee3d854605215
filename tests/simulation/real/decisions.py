"""Whenever an append uses a kept decision, a route or a window, it is compared with one that is made anew."""

from __future__ import annotations

from typing import Any

from odradek.broker.requests._produce.routes import Routes
from odradek.log.partition import _leader_appends
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.history import History


class KeptDecisions:
    """Changes nothing. The broker would catch an exception, so `check` reports what was found."""

    def __init__(self, cluster: Cluster, history: History) -> None:
        self._history = history
        self._stale: list[str] = []
        current, write_leading = Routes.current, _leader_appends._write_leading

        def checked_routes(routes: Routes) -> Routes:
            found = current(routes)
            self._stale += stale_routes(found)
            return found

        def checked_write(log: Any, run: Any, batches: Any, leader_epoch: int) -> Any:
            self._stale += stale_window(log, leader_epoch)
            return write_leading(log, run, batches, leader_epoch)

        cluster.patch(Routes, "current", checked_routes)
        cluster.patch(_leader_appends, "_write_leading", checked_write)

    def check(self) -> None:
        if self._stale:
            self._history.broken(Invariant.KEPT_DECISIONS, self._stale[0])


def stale_routes(kept: Routes) -> list[str]:
    """A partition that has lost its log fails the append, with either route."""
    fresh, found = Routes(kept._broker), []
    for key, (name, routes) in kept.topics.items():
        for index, route in routes.items():
            if (log := route.partition.log) is None:
                continue
            new = fresh.find(key, index)
            differing = [each for each in route.__slots__ if getattr(route, each) != getattr(new, each)]
            if differing or name != fresh.name_of(key) or kept._is_costly(log):
                found.append(f"the kept route of {route.tp} is out of date: {differing}")
    return found


def stale_window(log: Any, leader_epoch: int) -> list[str]:
    segment = log.active_segment
    epoch, max_size, latest, last_offset = segment._window
    room = max_size - segment.size
    if epoch != leader_epoch or room <= 0:
        return []
    due = {
        "an error": log.offline,
        "its topic id": log.metadata_dirty,
        "an epoch entry": leader_epoch >= 0 and log.latest_epoch != leader_epoch,
        "a flush or an index entry": not log.config.shares_writes,
        "a roll": not segment.size or segment.should_roll(latest, last_offset, room, log.env.clock.wall_ms()),
    }
    return [f"the window of {log.topic_partition} is open, but {what} is due" for what, is_due in due.items() if is_due]
