"""Ends of a broker between two calls to its disk.

Other faults meet a broker while its threads wait, so they never see a roll, a swap of cleaned segments or the exchange
of a moved log half done. Most calls are appends: a crash point is chosen by the work that it interrupts.
"""

from __future__ import annotations

import re
from random import Random

from tests.simulation.real.brokers import Cluster, SimBroker

WORK = {
    "the exchange of a moved log": r"rename .*-future$",
    "a swap of cleaned segments": r"rename .*\.log\.cleaned$",
    "a roll": r"truncate .*\.timeindex$",
    "the flush of a segment": r"fsync .*\.snapshot$",
    "a truncation": r"truncate .*\.log$",
    "a deletion": r"rename .*(-\d+|\.log)$",
    "the making of a log": r"mkdir ",
    "a checkpoint": r"open .*checkpoint\.tmp$",
    "an append": r"pwrite .*\.log$",
}
"""The call and path with which each begins."""
WAIT_MS = 2_500


def crash_in_some_work(cluster: Cluster, rng: Random) -> SimBroker | None:
    """The first broker that begins it is killed a few calls later; None if nobody does in time."""
    work = rng.choice(list(WORK))
    return crash_in(cluster, work, WORK[work], rng.randint(0, rng.choice((3, 16))))


def crash_in_start(cluster: Cluster, broker: SimBroker, rng: Random) -> None:
    """A broker that is down starts, and is killed while it recovers its logs, or soon after."""
    broker.start()
    crash_in(cluster, "its start", re.escape(f" {broker.directory}/"), rng.randint(0, 300))


def crash_in(cluster: Cluster, work: str, beginning: str, calls: int, wait_ms: int = WAIT_MS) -> SimBroker | None:
    """The first broker that makes a call matching `beginning` is killed `calls` calls later."""
    runtime = cluster.runtime
    victim: SimBroker | None = None

    def before_call(call: str) -> None:
        nonlocal victim, calls
        task = runtime.current
        if task is None or not task.process.alive:
            return
        if victim is None and re.search(beginning, call):
            victim = next(each for each in cluster.brokers.values() if each.process is task.process)
        if victim is None or victim.process is not task.process:
            return
        calls -= 1
        if calls < 0:
            cluster.note(f"{victim.host} is killed in {work}, before {cluster.shown(call)}")
            runtime.kill(task.process)
            runtime.block(None, object())  # for ever: no `finally` runs after SIGKILL

    cluster.disk.before_call = before_call
    try:
        has_crashed = runtime.run(lambda: calls < 0, wait_ms)
    finally:
        cluster.disk.before_call = None
    if victim is None or not has_crashed:
        return None
    victim.kill()
    return victim
