"""Bugs that show only if clients send requests ahead."""

from __future__ import annotations

from typing import Any

from odradek.broker.coordinators.groups.group_offsets import GroupOffsets
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.produce import appending
from odradek.network.protocol.api import ApiKey
from odradek.network.server.connections.flow import Flow
from tests.simulation.invariants import Invariant
from tests.simulation.planted import Mutations, Patch

MUTATIONS = Mutations()
mutation = MUTATIONS.add


@mutation(Invariant.CONNECTION_ORDER)
def responses_leave_when_they_are_ready(patch: Patch) -> None:
    real = Flow.settles

    def settles(self: Flow, request: Any) -> bool:
        self.owed.sort(key=lambda each: each is not request)
        return real(self, request)

    patch.setattr(Flow, "settles", settles)


@mutation(Invariant.IDEMPOTENCE)
def a_write_in_the_handler_pool_is_overtaken(patch: Patch) -> None:
    real = Dispatcher._dispatch

    def dispatch(self: Dispatcher, budget: Any, requests: Any) -> Any:
        costly = real(self, budget, requests)
        for request in costly if requests[0].header.api_key == ApiKey.PRODUCE else ():
            request.read_on(2, lambda: None)
        return costly

    patch.setattr(Dispatcher, "_dispatch", dispatch)


@mutation(Invariant.COMMITTED_OFFSETS)
def a_fetch_overtakes_commits(patch: Patch) -> None:
    patch.setattr(Flow, "admits", lambda self, api_key: not self.pauses)


@mutation(Invariant.COMMITTED_OFFSETS)
def an_earlier_commit_ends_the_later_ones(patch: Patch) -> None:
    real = GroupOffsets.all_appended

    def all_appended(self: GroupOffsets, offsets: Any, batch_offset: int) -> None:
        real(self, offsets, batch_offset)
        self.pending.clear()

    patch.setattr(GroupOffsets, "all_appended", all_appended)


@mutation(Invariant.READ_AHEAD)
def more_batches_wait_than_a_retry_finds(patch: Patch) -> None:
    patch.setattr(appending, "NUM_BATCHES_TO_RETAIN", appending.NUM_BATCHES_TO_RETAIN + 1)


@mutation(Invariant.READ_AHEAD)
def a_closed_connection_keeps_its_memory(patch: Patch) -> None:
    real = Flow.close

    def close(self: Flow) -> Any:
        self._releases.clear()
        return real(self)

    patch.setattr(Flow, "close", close)
