"""Reading the logs for the Fetch requests that ask for the same, and waiting for records."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from odradek.broker.fetching.fetch_contexts import FollowerContext
from odradek.broker.replication._leader.fetch_reads import PausedFetch
from odradek.broker.replication.results import FetchEntry, FetchParams
from odradek.broker.requests._failures import fail_request
from odradek.broker.requests._fetch.responses import Member, Responses, Results
from odradek.broker.requests._fetch.wide import MIN_PARTITIONS, fetch_wide

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext


class Read(Responses):
    """One read of some partitions, with its wait, and the requests that share it."""

    __slots__ = ("_has_waited", "_is_done", "_params", "entries")

    def __init__(self, broker: BrokerContext, params: FetchParams, entries: list[FetchEntry], exempt: bool) -> None:
        Responses.__init__(self, broker, params.version, params.replica_id, exempt)
        self._params = params
        self._has_waited = self._is_done = False
        self.entries = entries

    def start(self, share_ns: int | None) -> None:
        """With quotas, `share_ns` is the time that each request has taken so far."""
        members, manager = self.members, self._broker.replica_manager
        first = members[0]
        context = first.context
        if share_ns is not None:
            began_ns = first.request.responder.now_ns() - share_ns
            for member in members:
                member.request.dequeued_ns = member.request.dequeued_ns or began_ns
        try:
            if type(context) is FollowerContext:
                context.sweep(manager.partitions.slots, manager.metrics.fetch_requested)
                if self.entries or context.has_resting:
                    manager.fetch_messages(self._params, self.entries, self._on_results, context)
                else:
                    self._on_results([])
            else:
                earlier = [cached.earlier for cached in first.readable] if self.replica_id < 0 else None
                if earlier and len(earlier) - earlier.count(None) >= MIN_PARTITIONS:
                    fetch_wide(manager, self._params, self.entries, earlier, self._on_results)
                else:
                    manager.fetch_messages(self._params, self.entries, self._on_results, None, earlier)
        except Exception as error:
            if not self._is_done:
                self._fail(error)
        if not self._is_done:
            self._has_waited = True
            self._end_local_time(members)

    def _on_results(self, results: Results) -> None:
        self._is_done = True
        try:
            context = self.members[0].context
            if type(context) is FollowerContext:
                woken = self._read_woken(context, results)
                if isinstance(woken, PausedFetch):
                    woken.resume(lambda more: self._finish(results + more))
                    return
                results += woken
            elif len(self.members) > 1:
                self._count_shared_read()
        except Exception as error:
            self._fail(error)
        else:
            self._finish(results)

    def _finish(self, results: Results) -> None:
        self.respond(results)
        self.members = []  # the purgatory may list the completed fetch for a while

    def _fail(self, error: Exception) -> None:
        for member in self.members:
            fail_request(member.request, self._broker, error)

    def _read_woken(self, context: FollowerContext, results: Results) -> Results | PausedFetch:
        """Read the partitions that have woken while the fetch waited, with the bytes that `results` have left."""
        manager = self._broker.replica_manager
        context.slots = manager.partitions.slots
        if not (woken := context.woken_partitions()):
            return []
        first = self.members[0]
        self.members[0] = Member(first.request, first.call, context, [*first.readable, *woken], first.refused)
        entries = [cached.entry for cached in woken if cached.entry]
        size = sum([result.size for _, result in results])
        return manager.read_from_log(self._params, entries, False, size, defers=True)

    def _count_shared_read(self) -> None:
        """The reads that the other requests were spared count as in Kafka."""
        members, metrics = self.members, self._broker.replica_manager.metrics
        metrics.partitions_read(self.entries, (len(members) - 1) * (2 if self._has_waited else 1))
        if members[0].call is not None:
            self._end_local_time(members)

    @staticmethod
    def _end_local_time(members: Sequence[Member]) -> None:
        now = members[0].request.responder.now_ns()
        for member in members:
            member.request.local_done_ns = member.request.local_done_ns or now
