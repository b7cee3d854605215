"""Reads the state of a group and waits for it, in the caller's process and within a deadline."""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Callable, Mapping

from odradek.client.batches import visible_records
from odradek.client.errors import CommandError
from odradek.client.fetcher import Fetcher, FetchSettings
from odradek.client.groups.offsets import committed_offsets
from odradek.client.groups.share_offsets import progress_of, start_offsets
from odradek.client.groups.view import GroupView, view
from odradek.client.offsets import EARLIEST, LATEST
from odradek.cluster.advice import for_python
from odradek.cluster.fault import Fault
from odradek.cluster.records import TimedCall, offsets_of
from odradek.cluster.spare_connections import SpareConnections
from odradek.cluster.waiting import blocks_a_loop, is_abandoned
from odradek.errors import ClusterError, ClusterTimeoutError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError
from odradek.reporting.plurals import counted, first_few
from odradek.timer.clock import pause

_LOOK_MS = (2, 20)
"""The bounds of the pause between two looks, which grows with the wait."""
_READ_COMMITTED = 1
_FIRST_FETCH_MS = 3_000
"""A consumer may never fetch, because it has paused its partitions."""
_MAX_COUNTERS = 32
_MAX_LISTED = 10


class GroupWatch(TimedCall):
    """One call about a group. The methods raise ClusterError."""

    def __init__(self, settings: Mapping[str, str], spares: SpareConnections, group: str, timeout_s: float) -> None:
        if not isinstance(group, str):
            raise TypeError(f"the group must be a str, not {type(group).__name__}")
        super().__init__(settings, spares, timeout_s)
        self._group = group
        self._began_ms = self._clock.monotonic_ms()

    def committed(self, topic: str) -> dict[int, int]:
        with self._client:
            try:
                self._client.topic(topic)
                found = self._offsets(view(self._client, self._group))
            except (CommandError, OSError, ApiError) as error:
                raise ClusterError(f"group {self._group}, topic {topic}: {for_python(str(error))}") from None
        return {each.partition: offset for each, offset in sorted(found.items()) if each.topic == topic}

    def wait_for_assignment(self, members: int, fetch_counter: Callable[[str, int, str], Fault]) -> None:
        """Wait until the group is stable with at least `members` members, and each knows where it starts to read.

        `fetch_counter` takes a topic, a partition and a client id, and returns a fault that counts their fetches.
        """
        unplaced: list[tuple[str, int, str]] = []

        def obstacle() -> str | None:
            found = view(self._client, self._group)
            if not found.members:
                return _without_members(found)
            if len(found.members) < members:
                return f"it has {len(found.members)} of {counted(members, 'member')}"
            if found.state != "Stable":
                return f"it is in the state {found.state}; a rebalance ends only when every member polls"
            if not any(each.partitions for each in found.members):
                return "its members have no partitions; do their topics exist?"
            placed = self._offsets(found)
            unplaced[:] = [
                (*tp, each.client_id) for each in found.members for tp in each.partitions if tp not in placed
            ]
            if found.is_share and unplaced:
                return f"no member has fetched from {unplaced[0][0]}-{unplaced[0][1]}"
            return None

        self._wait(obstacle)
        # Without a committed offset, a consumer may start at the end: it would miss what is written before it looks.
        with contextlib.ExitStack() as stack:
            counters = {}
            for each in unplaced[:_MAX_COUNTERS]:
                counters[each] = fetch_counter(*each)
                stack.callback(counters[each].remove)
            give_up_ms, idle = max(0, self._left_ms() - _FIRST_FETCH_MS), list(counters)
            while (idle := [each for each in idle if not counters[each].hits]) and self._left_ms() > give_up_ms:
                self._pause()
        if idle and not is_abandoned():
            problem = f"group {self._group}: no member has fetched from {idle[0][0]}-{idle[0][1]}"
            if blocks_a_loop():
                raise ClusterTimeoutError(problem)
            warnings.warn(f"{problem}; unless its consumer is paused, it may miss the next record", stacklevel=3)

    def wait_for_commit(self, topic: str) -> None:
        def obstacle() -> str | None:
            found = view(self._client, self._group)
            starts, ends = self._bounds(topic, EARLIEST), self._bounds(topic, LATEST)
            offsets = self._offsets(found)
            positions = {each: max(first, offsets.get(each, 0)) for each, first in starts.items()}
            stable = self._bounds(topic, LATEST, _READ_COMMITTED)
            behind = self._with_records(positions, stable)
            if not behind:
                return None if stable == ends else f"topic {topic} has an open transaction"
            states = (
                f"{each} has {offsets.get(each, 'nothing')} committed and ends at {ends[each]}" for each in behind
            )
            members = f"it has {counted(len(found.members), 'member')}" if found.members else _without_members(found)
            return f"{first_few(states, _MAX_LISTED)}; {members}"

        self._wait(obstacle)

    def _wait(self, obstacle: Callable[[], str | None]) -> None:
        with self._client:
            while True:
                try:
                    reason = obstacle()
                except (CommandError, OSError, ApiError) as error:
                    reason = for_python(str(error))
                if reason is None:
                    return
                if not self._left_ms():
                    raise ClusterTimeoutError(f"group {self._group}: timed out after {self._timeout_s:g} s: {reason}")
                self._pause()

    def _pause(self) -> None:
        waited_ms = self._clock.monotonic_ms() - self._began_ms
        pause(self._clock, min(max(waited_ms // 20, _LOOK_MS[0]), _LOOK_MS[1]))

    def _offsets(self, group: GroupView) -> dict[TopicPartition, int]:
        if group.is_share:
            return start_offsets(progress_of(self._client, self._group))
        return committed_offsets(self._client, self._group)

    def _bounds(self, topic: str, timestamp: int, isolation_level: int = 0) -> dict[TopicPartition, int]:
        return offsets_of(self._client, self._client.topic(topic, refresh=True), timestamp, isolation_level)

    def _with_records(self, starts: dict[TopicPartition, int], ends: dict[TopicPartition, int]) -> list[TopicPartition]:
        """The partitions that have a record for consumers between these offsets."""
        stops = {each: end for each, end in ends.items() if end > starts.get(each, end)}
        settings = FetchSettings(_READ_COMMITTED, timeout_ms=self._client.request_timeout_ms)
        fetcher, found = Fetcher(self._client, self._clock, settings, visible_records), set()
        for results in fetcher.read_all({each: starts[each] for each in stops}, stops):
            for each in results:
                if any(True for batch in each.batches for _ in each.records(batch)):
                    found.add(each.partition)
                    fetcher.unassign([each.partition])
        return sorted(found)


def _without_members(group: GroupView) -> str:
    if group.exists:
        return "it has no members"
    return "it does not exist; check the group.id, and that a consumer polls in another thread or process"
