"""Whenever an append uses a kept decision (a route, a window, a commit), it is compared with one made anew."""

from __future__ import annotations

from itertools import count
from typing import Any

from odradek.broker.coordinators.groups.records.commit_series import CommitSeries
from odradek.broker.coordinators.groups.records.offset_batches import offsets_batch
from odradek.broker.requests.caches.decisions import Decisions
from odradek.broker.requests.caches.routes import Routes
from odradek.broker.requests.offset_commit.storing import Commits
from odradek.log.partition.partition_log import PartitionLog
from odradek.network.protocol.uuids import ZERO_UUID
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.history import History


class KeptDecisions:
    """Changes nothing. The broker would catch an exception, so `check` reports what was found."""

    def __init__(self, cluster: Cluster, history: History) -> None:
        self._history = history
        self._stale: list[str] = []
        current, write_leading = Routes.current, PartitionLog._write_leading

        def checked_routes(routes: Routes) -> Routes:
            found = current(routes)
            self._stale += stale_routes(found)
            return found

        def checked_write(log: Any, run: Any, batches: Any, leader_epoch: int) -> Any:
            self._stale += stale_window(log, leader_epoch)
            return write_leading(log, run, batches, leader_epoch)

        cluster.patch(Routes, "current", checked_routes)
        cluster.patch(PartitionLog, "_write_leading", checked_write)
        self._watch_commits(cluster)

    def _watch_commits(self, cluster: Cluster) -> None:
        current, add, batch = Decisions.current, Commits.add, CommitSeries.batch

        def checked_decisions(decisions: Decisions) -> Decisions:
            found = current(decisions)
            self._stale += stale_decisions(found)
            return found

        def checked_add(commits: Commits, commit: Any) -> None:
            add(commits, commit)
            if commit.decision is None:
                return
            sent, version = commit.request.message, commit.request.header.api_version
            member = sent.group_id, sent.member_id, sent.group_instance_id, sent.generation_id_or_member_epoch
            sent_rows = [
                (one.partition_index, one.committed_offset, one.committed_leader_epoch, one.committed_metadata or "")
                for topic in sent.topics
                for one in topic.partitions
            ]
            offsets = commit.decision.series.values(commit.numbers, 0)
            rows = [(tp.partition, *value[:3]) for tp, value in offsets.items()]
            if (commit.committer, rows) != ((*member, version >= 9), sent_rows):
                self._stale.append(f"{sent} was taken for the commit of {offsets} by {commit.committer}")

        def checked_batch(series: CommitSeries, *arguments: Any) -> bytes:
            if (kept := batch(series, *arguments)) != offsets_batch(*arguments):
                self._stale.append(f"the kept records of group {arguments[0]} are out of date")
            return kept

        cluster.patch(Decisions, "current", checked_decisions)
        cluster.patch(Commits, "add", checked_add)
        cluster.patch(CommitSeries, "batch", checked_batch)

    def check(self) -> None:
        if self._stale:
            self._history.broken(Invariant.KEPT_DECISIONS, self._stale[0])


def stale_routes(kept: Routes) -> list[str]:
    """A partition that has lost its log fails the append, with either route."""
    fresh, found = Routes(kept._cache, kept._replicas), []
    for key, (name, routes) in kept.topics.items():
        for index, route in routes.items():
            if (log := route.partition.log) is None:
                continue
            new = fresh.find(key, index)
            differing = [each for each in route.__slots__ if getattr(route, each) != getattr(new, each)]
            if differing or name != fresh.name_of(key) or log.metadata_file.is_dirty:
                found.append(f"the kept route of {route.tp} is out of date: {differing}")
    return found


def stale_decisions(kept: Decisions) -> list[str]:
    cache, owned, found = kept._cache, kept._owned, []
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
        "its topic id": log.metadata_file.is_dirty,
        "an epoch entry": leader_epoch >= 0 and log.latest_epoch != leader_epoch,
        "a flush or an index entry": not log.config.is_served_together,
        "a roll": not segment.size or segment.should_roll(latest, last_offset, room, log.env.clock.wall_ms()),
    }
    return [f"the window of {log.topic_partition} is open, but {what} is due" for what, is_due in due.items() if is_due]
