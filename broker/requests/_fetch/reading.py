"""Reading the logs for the Fetch requests that ask for the same, and waiting for records."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from odradek.broker.fetching.fetch_contexts import FollowerContext
from odradek.broker.replication._leader.cold_reads import ColdRead
from odradek.broker.replication.results import FetchEntry, FetchParams
from odradek.broker.requests._failures import fail_request
from odradek.broker.requests._fetch.responses import Member, Responses, Results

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
            self._complete(results)
        except ColdRead as cold:
            cold.finish(lambda woken: self._finish(results + woken))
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

    def _complete(self, results: Results) -> None:
        members, manager = self.members, self._broker.replica_manager
        first = members[0]
        context = first.context
        if type(context) is FollowerContext:
            context.slots = manager.partitions.slots
            # What has woken while the fetch waited comes last, with what the others left of the response's bytes.
            woken = context.woken_partitions()
            if woken:
                members[0] = Member(first.request, first.call, context, [*first.readable, *woken], first.refused)
                more = [cached.entry for cached in woken if cached.entry]
                size = sum([result.size for _, result in results])
                results += manager.read_from_log(self._params, more, False, size, defers=True)
        elif len(members) > 1:
            # The reads that the others were spared count as in Kafka.
            manager.metrics.partitions_read(self.entries, (len(members) - 1) * (2 if self._has_waited else 1))
            if first.call is not None:
                self._end_local_time(members)

    @staticmethod
    def _end_local_time(members: Sequence[Member]) -> None:
        now = members[0].request.responder.now_ns()
        for member in members:
            member.request.local_done_ns = member.request.local_done_ns or now
