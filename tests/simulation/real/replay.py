"""Replay equals memory: a coordinator that loaded a partition now would hold what the running one holds.

The comparison runs between two turns, reads the leader's files directly and draws from its own generator, so it leaves
the trace of a seed as it is.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from random import Random
from typing import Any, NamedTuple

from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real import replay_views
from tests.simulation.real.appends import Appends
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.client import PARTITIONS
from tests.simulation.real.history import History
from tests.support.batches import iter_batches

_COMPARISONS = {
    OFFSETS_TOPIC: replay_views.compare_groups,
    TRANSACTION_TOPIC: replay_views.compare_transactions,
    SHARE_TOPIC: replay_views.compare_share_state,
}


class StoredLog(NamedTuple):
    """A partition's files, with the methods that the loaders use of `CoordinatorLog` and `StateLog`."""

    log: Any

    def read(self, *_: int) -> Iterator[Any]:
        directory, start = self.log.directory, self.log.log_start_offset
        for name in sorted(os.listdir(directory)):
            if name.endswith(".log"):
                with open(os.path.join(directory, name), "rb", buffering=0) as file:
                    yield from (each for each in iter_batches(memoryview(file.read())) if each.last_offset >= start)

    def end_offset(self) -> int:
        return int(self.log.log_end_offset)

    def is_local(self, partition: int) -> bool:
        return True

    def is_committed(self, partition: int) -> bool:
        return True


class Replays:
    """Compares every `mean_ms` on average from `start` on, and once more in `finish`."""

    def __init__(self, cluster: Cluster, history: History, mean_ms: int) -> None:
        self.counts: Counter[str] = Counter()
        """The entries that were compared, by kind."""
        self._cluster = cluster
        self._history = history
        self._mean_ms = mean_ms
        self._rng = Random(f"{cluster.seed} replay")
        self._appends = Appends(cluster.patch)

    def start(self) -> None:
        self._cluster.runtime.after(self._rng.uniform(0, 2 * self._mean_ms), self._look)

    def _look(self) -> None:
        for partition in self._partitions():
            self._compare(partition)
        self.start()

    def finish(self, limit_ms: int) -> None:
        """Wait until each partition has been compared with no append or marker outstanding."""
        runtime = self._cluster.runtime
        end_ms = runtime.now_ms() + limit_ms
        for partition in self._partitions():
            while (awaited := self._compare(partition)) is not None:
                if runtime.now_ms() > end_ms:
                    raise InvariantBroken(Invariant.REPLAY, f"a minute after the last fault: {partition}: {awaited}")
                runtime.run_for(100)

    def _partitions(self) -> list[TopicPartition]:
        every = (TopicPartition(topic, number) for topic in _COMPARISONS for number in range(PARTITIONS))
        return [each for each in every if self._cluster.state_of(each) is not None]

    def _compare(self, partition: TopicPartition) -> str | None:
        """Returns what could not be compared yet, or None."""
        broker = self._cluster.coordinator_of(partition)
        if broker is None:
            return "no broker has loaded it"
        context = broker.server.context
        appends = self._appends.of(context.replica_manager, *partition)
        if appends.callers:
            return "an append waits for a lock"
        log = StoredLog(context.replica_manager.partitions.get(partition).leader_log())
        memory = broker.loaded(partition).loaded
        awaited = "an append is unfinished" if appends.unfinished.total() else None
        for entry in _COMPARISONS[partition.topic](context, partition.partition, memory, log, appends):
            if isinstance(entry, str):
                awaited = entry
                continue
            self.counts[entry.kind] += 1
            if entry.memory != entry.replay:
                self._differs(broker, partition, entry)
        return awaited

    def _differs(self, broker: SimBroker, partition: TopicPartition, entry: replay_views.Entry) -> None:
        memory, replay = entry.memory, entry.replay
        if isinstance(memory, dict) and isinstance(replay, dict):
            names = [name for name in {**memory, **replay} if memory.get(name) != replay.get(name)]
            memory, replay = ({name: each.get(name) for name in names} for each in (memory, replay))
        self._history.broken(
            Invariant.REPLAY,
            f"{entry.kind} {entry.name}: {broker.host} holds {memory}, and a replay of {partition} gives {replay}",
        )
