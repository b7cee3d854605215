"""Disks that reach their reserves and get room again, beside the other faults.

Another program leaves a drawn amount of space, from which the broker's own files are then subtracted.
"""

import os
from collections import Counter
from pathlib import Path
from types import SimpleNamespace
from zlib import crc32

from odradek.broker.replication.health.reports import Reporter
from odradek.broker.replication.partition import Partition
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.log.cleaner import loans
from odradek.log.directory import reserves
from odradek.log.management.preallocations import Preallocations
from odradek.log.records.append_types import AppendOrigin
from tests.simulation.invariants import Invariant
from tests.simulation.real.stories import STORIES, Repertoire
from tests.simulation.real.substitutes import simulate_all_locks

FILL = "fill"
RESERVE = 100_000
CONFIG = {"odradek.disk.reserve.bytes": str(RESERVE)}
ROOMY = 2 << 30
LEFT = (RESERVE + 3_000, RESERVE + 500, RESERVE - 1, RESERVE * 6 // 10, RESERVE // 4, RESERVE // 6)


def used(path):
    return sum(each.stat().st_size for each in Path(path).glob("*/*.log*"))


class FullDisks:
    """Make it before the brokers start."""

    def __init__(self, cluster, history):
        self.counts = Counter()
        self.is_mixed = False
        """Beside another release, a full leader keeps writing."""
        self.repertoire = Repertoire(stories=(*STORIES, *[FILL] * 2 * len(STORIES)), own={FILL: self._fill})
        self._cluster = cluster
        self._history = history
        self._capacities = {}
        self._seen = set()
        self._exhausted = set()
        """The brokers that have ever had too little room for the coordinators."""
        simulate_all_locks(cluster.patch)  # an append takes the lock of the directories' states
        cluster.patch(reserves, "file_system_name", lambda _: "simulated")
        for module in (reserves, loans):
            cluster.patch(module, "sync_file_system", lambda _: None)
        cluster.patch(Preallocations, "measure", lambda _: 0)
        cluster.patch(os, "statvfs", self._statvfs)
        append = Partition.append_run
        cluster.patch(Partition, "append_run", lambda partition, run: self._append(append, partition, run))
        self._before(Reporter, "hand_over", self._on_handovers)

    def _before(self, owner, name, look):
        method = getattr(owner, name)

        def observed(*arguments):
            look(*arguments)
            return method(*arguments)

        self._cluster.patch(owner, name, observed)

    def _statvfs(self, path):
        """The directories differ in size, so each counts as a file system."""
        free = max(0, self._capacities[path] - used(path)) if path in self._capacities else ROOMY
        if free < RESERVE // 3:
            self._exhausted |= {number for number, each in self._cluster.brokers.items() if path in each.log_dirs}
        return SimpleNamespace(
            f_frsize=1, f_files=0, f_favail=0, f_bavail=free, f_blocks=ROOMY + crc32(self._cluster.shown(path).encode())
        )

    def leave(self, path, free):
        self._capacities[path] = used(path) + free

    def _fill(self, _, rng):
        cluster, brokers = self._cluster, list(self._cluster.brokers.values())
        duration_ms = rng.choice((800, 2_500, 4_000, 6_000))
        for broker in rng.sample(brokers, min(len(brokers), rng.choice((1, 1, 1, 2, len(brokers))))):
            for path in rng.sample(broker.log_dirs, rng.choice((1, 2, 2))):
                left, until_ms = rng.choice(LEFT), duration_ms + rng.choice((0, 1_000))
                if path not in self._capacities:
                    cluster.note(f"{cluster.shown(path)} has {left} bytes left for {until_ms} ms")
                    self.leave(path, left)
                    cluster.runtime.after(until_ms, lambda path=path: self._empty(path))
        return True

    def _empty(self, path):
        self._cluster.note(f"{self._cluster.shown(path)} has room")
        del self._capacities[path]
        for broker in self._cluster.brokers.values():
            if broker.serving:
                self.counts["full directories"] += path in broker.server.log_manager.env.disks.reserves.full()

    def wait_over(self):
        self._cluster.runtime.run(lambda: not self._capacities, 10_000)

    def _append(self, append, partition, run):
        if (log := partition.leader_log()) is None:
            return append(partition, run)
        tp, paused = log.topic_partition, [id_ for id_, each in partition.remote_replicas.items() if each.is_paused]
        for follower in paused:
            self._count("paused followers", tp, partition.leader_epoch, follower)
        was_full = log.env.disks[log.parent_dir].state.is_full
        moved = append(partition, run)
        if tp.topic in INTERNAL_TOPICS:
            if needlessly := set(paused) - self._exhausted:
                self._history.broken(Invariant.RESERVE, f"the replicas {needlessly} of {tp} are paused")
        elif run.origin is AppendOrigin.CLIENT and was_full and run.size and not self.is_mixed:
            self._history.broken(Invariant.RESERVE, f"{tp} takes a producer's records on a full disk")
        return moved

    def _on_handovers(self, _, handovers):
        for each in handovers:
            self._count("handovers", each.topic, each.partition, each.leader_epoch)

    def _count(self, what, *key):
        self.counts[what] += (what, key) not in self._seen
        self._seen.add((what, key))
