"""A consumer's fetch of many partitions, most of which are as its last fetch found them.

One look tells which of the earlier results still hold. Those partitions *rest*: the read and the wait leave them out,
until the purgatory is checked for one of them. Nothing outlives the fetch, so the next one looks at them all again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from itertools import compress, count
from operator import itemgetter, not_
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.replication._leader.fetch_reads import Callback, PausedFetch, Results, still_valid
from odradek.broker.replication.results import FetchEntry, FetchParams, LogReadResult
from odradek.log.topic_partition import TopicPartition
from odradek.timer.purgatory import DelayedOperation

if TYPE_CHECKING:
    from odradek.broker.replication.replica_manager import ReplicaManager

MIN_PARTITIONS: Final = 16
"""Each event of a topic reaches all its wide fetches, so narrow ones are cheaper with a watch for each partition."""
_FIRST: Final = itemgetter(0)


def fetch_wide(
    manager: ReplicaManager,
    params: FetchParams,
    entries: Sequence[FetchEntry],
    earlier: Sequence[LogReadResult | None],
    callback: Callback,
) -> None:
    """This does what `ReplicaManager.fetch_messages` does."""
    places = dict(zip(map(_FIRST, entries), count()))
    if len(places) < len(entries) or manager.selects_replicas or manager.disks.is_blocking:
        manager.fetch_messages(params, entries, callback, None, earlier)
    else:
        _WideFetch(manager, params, entries, places, callback).start(earlier)


class _WideFetch:
    """It is the `Standby` of its own wait.

    Lock-free: it listens before it looks, other threads only add to `_checked`, and a wait that begins looks at that.
    """

    def __init__(
        self,
        manager: ReplicaManager,
        params: FetchParams,
        entries: Sequence[FetchEntry],
        places: dict[TopicPartition, int],
        callback: Callback,
    ) -> None:
        self._manager, self._params, self._entries, self._callback = manager, params, entries, callback
        self._places = places
        """Each partition's index in `entries`."""
        self._topics = set(map(_FIRST, places))
        self._resting: list[Any] = []
        """For each entry its earlier result, or None if it is read."""
        self._checked: dict[int, None] = {}
        self._has_waited = False

    def start(self, earlier: Sequence[LogReadResult | None]) -> None:
        manager, entries = self._manager, self._entries
        manager.delayed.fetch.listen(self._topics, self._on_check)
        try:
            resting = self._resting = still_valid(manager.partitions, self._params, entries, earlier)
            manager.metrics.partitions_read(list(compress(entries, resting)))
            manager.fetch_messages(self._params, list(compress(entries, map(not_, resting))), self._on_results, self)
        except BaseException:
            self._stop_listening()
            raise

    def woken(self) -> Sequence[tuple[object, FetchEntry]]:
        """The resting partitions that may have changed, each after the position at which its consumer waits."""
        resting = self._resting
        return [(resting[at].fetch_offset_metadata, self._entries[at]) for at in sorted(self._checked) if resting[at]]

    def wait(self, operation: DelayedOperation, watch: Callable[[DelayedOperation, TopicPartition], None]) -> None:
        """This object is a key of the operation already."""
        self._has_waited = True

    def _on_check(self, tp: TopicPartition) -> None:
        if (at := self._places.get(tp)) is not None:
            self._checked[at] = None
            self._manager.delayed.fetch.check_and_complete(self)

    def _stop_listening(self) -> None:
        topics, self._topics = self._topics, set()
        self._manager.delayed.fetch.stop_listening(topics, self._on_check)

    def _on_results(self, results: Results) -> None:
        """Read the woken partitions too, with the bytes that `results` have left."""
        self._stop_listening()
        self._manager.delayed.fetch.cancel_for_key(self)
        woken, size = [entry for _, entry in self.woken()], sum([result.size for _, result in results])
        more = self._manager.read_from_log(self._params, woken, False, size, defers=True) if woken else []
        if isinstance(more, PausedFetch):
            more.resume(partial(self._respond, results))
        else:
            self._respond(results, more)

    def _respond(self, results: Results, more: Results) -> None:
        merged, rested = list(zip(self._places, self._resting, strict=True)), self._resting.copy()
        for each in results + more:
            at = self._places[each[0]]
            merged[at], rested[at] = each, None
        if self._has_waited:  # Kafka reads and counts every partition again
            self._manager.metrics.partitions_read(list(compress(self._entries, rested)))
        self._callback(merged)
        self._places = {}  # the purgatory may list the completed fetch for a while
