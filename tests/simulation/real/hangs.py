"""Disks whose calls hang, beside the other faults; and the promise that a broker goes on meanwhile."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable
from functools import partial, update_wrapper
from random import Random
from typing import Any

from tests.simulation.invariants import Invariant
from tests.simulation.real import threads
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.disk import path_of_file
from tests.simulation.real.disk_rules import DiskRules
from tests.simulation.real.history import History
from tests.simulation.real.stories import STORIES, Repertoire, is_healthy
from tests.simulation.real.substitutes import simulate_all_locks

HANG = "hang"
CONFIG = {"odradek.disk.stall.timeout.ms": "1500"}
SYNCS = tuple(name for name in ("fsync", "fdatasync") if hasattr(os, name))
CALLS = (None, None, None, ("pwrite",), ("pread", "preadv"), SYNCS, ("open",), ("rename", "replace", "mkdir"))
"""Which calls hang; None for all."""
LONGEST_MS = 1_000
"""For which an event loop or a handler pool may serve nobody."""


class Hang:
    """With `delay_ms` the disk is only slow: each call takes so long."""

    def __init__(self, directory: str, calls: tuple[str, ...] | None, once: bool, delay_ms: int = 0) -> None:
        self.prefix, self.calls, self.once, self.delay_ms = directory + "/", calls, once, delay_ms
        self.struck: set[object] = set()
        """The processes that have met it."""
        self.over = threads.Event()


class Hangs:
    """Make it before the brokers start."""

    def __init__(self, cluster: Cluster, history: History) -> None:
        self.counts: Counter[str] = Counter()
        self.repertoire = Repertoire(stories=(*STORIES, *[HANG] * 2 * len(STORIES)), own={HANG: self._begin})
        self._cluster = cluster
        self._history = history
        self._hangs: list[Hang] = []
        self._progress: dict[tuple[int, str], tuple[object, int]] = {}
        self._stalled: set[str] = set()
        simulate_all_locks(cluster.patch)  # a thread may now wait under the locks of a log
        for name in ("pread", "preadv", "pwrite", "write", *SYNCS, "open", "rename", "replace", "mkdir", "unlink"):
            cluster.patch(os, name, update_wrapper(partial(self._call, name, getattr(os, name)), getattr(os, name)))
        DiskRules(cluster)
        cluster.runtime.watchers.append(self._check)

    def _call(self, name: str, call: Callable[..., Any], file: Any, *rest: Any, **named: Any) -> Any:
        task = self._cluster.runtime.current
        for hang in self._hangs[:] if task is not None and hasattr(task.process, "broker") else ():
            is_meant = (hang.calls is None or name in hang.calls) and not (hang.once and hang.struck)
            if is_meant and task.process.alive and f"{path_of_file(file)}/".startswith(hang.prefix):
                hang.struck.add(task.process)
                self.counts["slow calls" if hang.delay_ms else "hung calls"] += 1
                hang.over.wait(hang.delay_ms / 1000 or None)
        return call(file, *rest, **named)

    def _begin(self, _: object, rng: Random) -> bool:
        cluster = self._cluster
        healthy = [each for each in cluster.brokers.values() if is_healthy(each)]
        if not healthy:
            return False
        if rng.random() < 0.3:
            self._slow_down(rng)
            return True
        broker = rng.choice(healthy)
        hang = Hang(rng.choice((broker.directory, *broker.log_dirs * 2)), rng.choice(CALLS), rng.random() < 0.3)
        duration_ms = rng.choice((400, 1_200, 3_000, 5_000))
        what = ("one call" if hang.once else "calls") + ("" if hang.calls is None else f" of {'/'.join(hang.calls)}")
        cluster.note(f"{cluster.shown(hang.prefix)}: {what} will hang for {duration_ms} ms")
        self._apply(hang, [broker], duration_ms)
        return True

    def _slow_down(self, rng: Random) -> None:
        """All brokers at once, as on shared storage."""
        cluster, duration_ms = self._cluster, rng.choice((1_200, 3_000))
        hang = Hang(str(cluster.directory), rng.choice(CALLS[3:6]), once=False, delay_ms=rng.choice((50, 300, 600)))
        cluster.note(f"all disks: each {'/'.join(hang.calls)} will take {hang.delay_ms} ms for {duration_ms} ms")
        self._apply(hang, list(cluster.brokers.values()), duration_ms)

    def _apply(self, hang: Hang, brokers: list[SimBroker], duration_ms: int) -> None:
        def end() -> None:
            self._cluster.note(
                "all disks are fast" if hang.delay_ms else f"{self._cluster.shown(hang.prefix)} responds"
            )
            self._hangs.remove(hang)
            if hang.delay_ms and all(each.process in hang.struck for each in brokers):
                self.counts["slow disks on all brokers"] += 1
            for broker in brokers:
                broker.hangs -= 1
            hang.over.set()

        self._hangs.append(hang)
        for broker in brokers:
            broker.hangs += 1
        self._cluster.runtime.after(duration_ms, end)

    def wait_over(self) -> None:
        self._cluster.runtime.run(lambda: not self._hangs, 10_000)

    def _check(self) -> None:
        now, before, self._progress = self._cluster.runtime.now_ms(), self._progress, {}
        for broker in self._cluster.brokers.values() if self._hangs else ():
            if not (broker.hangs and broker.serving and not broker.process.paused):
                continue
            stalled = {each.path for each in broker.server.log_manager.env.disks.directories if each.state.is_stalled}
            self.counts["stalls"] += len(stalled - self._stalled)
            self._stalled = self._stalled.difference(broker.log_dirs) | stalled
            for part, work in broker.server.socket_server.current_work().items():
                earlier, since = before.get((broker.id, part), (None, now))
                since = since if earlier == work else now
                self._progress[broker.id, part] = work, since
                if now - since > LONGEST_MS:
                    self._history.broken(Invariant.CLIENTS_PROGRESS, f"the {part} of {broker.host} waits for a disk")
