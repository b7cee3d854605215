"""Stores a group of commits. Those for one partition of the offsets topic share an append.

Every request keeps its own batch, checks and errors.
"""

from __future__ import annotations

from functools import partial
from threading import get_ident
from typing import Final

from odradek.broker.coordinators.groups.offsets import commits
from odradek.broker.coordinators.groups.offsets.commits import Results
from odradek.broker.coordinators.groups.offsets.zookeeper import commit_to_zookeeper
from odradek.broker.coordinators.groups.presence import Sign
from odradek.broker.coordinators.groups.records.commit_series import SeriesOffsets
from odradek.broker.requests.caches.decisions import Decisions
from odradek.broker.requests.checks.groups import require_group
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import LOOP
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.offset_commit.admission import Commit, check, row_of
from odradek.broker.requests.offset_commit.resets import note_reset
from odradek.broker.requests.offset_commit.responses import respond
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation

_TAGS_VERSION: Final = 8


class Commits:
    """The OffsetCommit requests that are stored together.

    One thread calls `add` for each request, then `store`, then `respond`.

    Results that this thread gets before `respond` wait for it, so that their responses are sent together and without a
    group's lock. Any other result is sent at once.
    """

    __slots__ = ("_broker", "_by_partition", "_decisions", "_now_ms", "_ready", "_thread", "waiting")

    def __init__(self, broker: BrokerContext, decisions: Decisions) -> None:
        self._broker = broker
        self._decisions = decisions
        self._now_ms = broker.clock.wall_ms()
        self._thread: int | None = get_ident()
        self._by_partition: dict[int, list[commits.Commit]] = {}
        self._ready: list[Commit] = []
        self.waiting: dict[Commit, bool] = {}
        """The requests without a result. Lock-free: the thread that removes one responds to it."""

    def add(self, commit: Commit) -> None:
        """Check a request. Raises ApiError if it is refused as a whole. Version 0 is stored here."""
        broker, decisions, request = self._broker, self._decisions, commit.request
        committer, decision, authorizer = commit.committer, commit.decision, broker.authorizer
        if decision and (authorizer.allows_everything or decisions.is_allowed(authorizer, request, decision)):
            decision.repeats += 1
            commit.offsets = SeriesOffsets(decision.series, commit.numbers, self._now_ms)
        else:
            commit.decision = None
            request.connection.api_key = request.header.api_key
            require_group(call := Call(request, None, broker), Operation.READ, committer.group_id)
            check(call, commit, decisions.snapshot, self._now_ms)
            if request.frame[-1] and request.header.api_version >= _TAGS_VERSION:  # it has a tagged field
                note_reset(broker, commit)
            # The event loop serves a repeated commit without a look at its budget.
            if request.size <= LOOP.commit_bytes and request.size * len(committer.group_id) <= LOOP.commit_weight:
                decisions.offer(request, row_of(request), committer, commit.partition, commit.offsets)
            request.parsed = None
        if departures := broker.group_coordinator.departures:
            departures.note(Sign.OTHER, request.connection, committer.group_id, committer.member_id)
        if commit.decision or (commit.offsets and request.header.api_version):
            self.waiting[commit] = True
            entry = committer, commit.offsets, partial(self._on_results, commit)
            self._by_partition.setdefault(commit.partition, []).append(entry)
        else:
            limit = broker.config.get_int("offset.metadata.max.bytes")
            offsets = commit.offsets
            commit.results = commit_to_zookeeper(broker.zk, committer.group_id, offsets, limit) if offsets else {}
            self._ready.append(commit)

    def store(self) -> None:
        """Hand the commits to the coordinator. An exception fails the requests for its partition."""
        broker, coordinator = self._broker, self._broker.group_coordinator
        by_partition, self._by_partition = self._by_partition, {}  # the callbacks in it refer to this object
        for partition, entries in by_partition.items():
            try:
                coordinator.offsets.commit_group(entries, partition)
            except Exception as error:
                for commit in list(self.waiting):
                    if commit.partition == partition and self.waiting.pop(commit, False):
                        fail_request(commit.request, broker, error)
        if broker.metadata_cache.snapshot is not self._decisions.snapshot:
            for entries in by_partition.values():
                for committer, offsets, _ in entries:
                    coordinator.removal.remove_if_deleted(committer.group_id, offsets)

    def respond(self) -> None:
        """Send the responses that are ready."""
        self._thread = None
        if ready := self._ready:
            self._ready = []
            respond(self._broker, self._decisions.snapshot, ready)

    def _on_results(self, commit: Commit, results: Results) -> None:
        if self.waiting.pop(commit, False):
            commit.results = results
            if self._thread == get_ident():
                self._ready.append(commit)
            else:
                respond(self._broker, self._decisions.snapshot, [commit])
