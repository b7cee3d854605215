"""Whenever an append uses a kept decision (a route, a window, a commit), it is compared with one made anew."""

from __future__ import annotations

from itertools import count
from typing import Any

from odradek.broker.coordinators.groups.records.commit_series import CommitSeries
from odradek.broker.coordinators.groups.records.offset_batches import offsets_batch
from odradek.broker.requests.offset_commit.decisions import Decisions
from odradek.broker.requests.offset_commit.storing import Commits
from odradek.broker.requests.offset_commit.wire import from_message, parse_commit
from odradek.broker.requests.produce.routes import Routes
from odradek.log.partition import leader_appends
from odradek.network.protocol.uuids import ZERO_UUID
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.history import History


class KeptDecisions:
    """Changes nothing. The broker would catch an exception, so `check` reports what was found."""

    def __init__(self, cluster: Cluster, history: History) -> None:
        self._history = history
        self._stale: list[str] = []
        current, write_leading = Routes.current, leader_appends._write_leading

        def checked_routes(routes: Routes) -> Routes:
            found = current(routes)
            self._stale += stale_routes(found)
            return found

        def checked_write(log: Any, run: Any, batches: Any, leader_epoch: int) -> Any:
            self._stale += stale_window(log, leader_epoch)
            return write_leading(log, run, batches, leader_epoch)

        cluster.patch(Routes, "current", checked_routes)
        cluster.patch(leader_appends, "_write_leading", checked_write)
        self._watch_commits(cluster)

    def _watch_commits(self, cluster: Cluster) -> None:
        current, repeat, batch = Decisions.current, Commits.repeat, CommitSeries.batch

        def checked_decisions(decisions: Decisions) -> Decisions:
            found = current(decisions)
            self._stale += stale_decisions(found)
            return found

        def checked_repeat(commits: Commits, call: Any, decision: Any, numbers: Any) -> None:
            repeat(commits, call, decision, numbers)
            committer, offsets, _ = commits._by_partition[decision.partition][-1]
            rows = [(tp.partition, *value[:3]) for tp, value in offsets.series.values(offsets.numbers, 0).items()]
            sent = from_message(call.raw.message, call.version)
            sent_rows = [row for _, *columns, _ in sent.topics for row in zip(*columns, strict=True)]
            if (committer, rows, decision.reply[0]) != (sent.committer, sent_rows, parse_commit(call.raw).response):
                self._stale.append(f"{call.raw.message} was taken for the commit of {offsets} by {committer}")

        def checked_batch(series: CommitSeries, *arguments: Any) -> bytes:
            if (kept := batch(series, *arguments)) != offsets_batch(*arguments):
                self._stale.append(f"the kept records of group {arguments[0]} are out of date")
            return kept

        cluster.patch(Decisions, "current", checked_decisions)
        cluster.patch(Commits, "repeat", checked_repeat)
        cluster.patch(CommitSeries, "batch", checked_batch)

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


def stale_decisions(kept: Decisions) -> list[str]:
    cache, owned, found = kept._broker.metadata_cache, kept._broker.group_coordinator.owned, []
    for decision in kept.by_connection.values():
        group_id = decision.committer.group_id
        if decision.partition != owned.partition_of(group_id) or not all(
            cache.contains(*tp) and value.topic_id == cache.snapshot.topic_ids.get(tp.topic, ZERO_UUID)
            for tp, value in decision.series.values(count(), 0).items()
        ):
            found.append(f"the kept decision on a commit of group {group_id} is out of date")
    return found


def stale_window(log: Any, leader_epoch: int) -> list[str]:
    segment = log.active_segment
    epoch, max_size, latest, last_offset = segment.window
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
