"""Faults of brokers and of the store. They overlap, mostly hit the leader of the busiest partition, and end by time."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from functools import partial
from random import Random

from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import ZOOKEEPER, Cluster, SimBroker
from tests.simulation.real.crash_points import crash_in
from tests.simulation.real.runtime import Task
from tests.simulation.real.stories import is_healthy
from tests.simulation.tiered.clients import PARTITIONS
from tests.simulation.tiered.store import Server

DISK_WORK = {
    "a local deletion": r"rename .*\.log$",
    "a snapshot for a local deletion": r"fsync .*\.snapshot",
    "a write of the log start offset": r"open .*-\d+/.*start.*\.tmp$",
    "a write of the leader epochs": r"open .*leader-epoch-checkpoint",
    "a roll": r"truncate .*\.timeindex$",
}
_NOTICED_MS = 10_000


class Faults:
    """Without `is_lossy`, a broker loses data only while every replica is in sync, and nothing else fails meanwhile."""

    def __init__(self, cluster: Cluster, server: Server, is_lossy: bool, fault: str | None = None) -> None:
        """`fault` names the only kind to use. Otherwise some kinds are drawn."""
        self._cluster = cluster
        self._server = server
        self._is_lossy = is_lossy
        self._rng = rng = Random(f"{cluster.seed} faults")
        self._repairs: list[tuple[int, Callable[[], None]]] = []
        kinds = [self._kill, self._stop, self._crash_on_disk, self._crash_in_request, self._outage, self._power]
        if len(cluster.brokers) > 1:
            kinds += [self._pause, self._isolate, self._depose_writer, self._depose_writer, self._replace_disk]
            kinds += [self._elect_unclean] * (5 if is_lossy else 0)
        else:
            kinds += [self._power, self._power, self._replace_disk]
        self._kinds = [getattr(self, f"_{fault}")] if fault else rng.sample(kinds, rng.randint(3, len(kinds)))

    def start(self, broker: SimBroker) -> None:
        """Each start has another segment size, so replicas have different segment boundaries."""
        self._cluster.config["log.segment.bytes"] = str(self._rng.choice((900, 1_300, 2_500)))
        self._cluster.note(f"{broker.host} starts")
        broker.start()

    def next(self) -> None:
        self._wait(self._rng.randint(100, 900))
        healthy = [each for each in self._cluster.brokers.values() if is_healthy(each)]
        if healthy:
            leader = self._leader()
            self._rng.choice(self._kinds)(
                leader if leader in healthy and self._rng.random() < 0.6 else self._rng.choice(healthy)
            )

    def repair_all(self) -> None:
        while self._repairs:
            self._repairs.pop(0)[1]()

    def _wait(self, ms: int) -> None:
        runtime = self._cluster.runtime
        end_ms = runtime.now_ms() + ms
        while self._repairs and self._repairs[0][0] <= end_ms:
            due_ms, repair = self._repairs.pop(0)
            runtime.run_for(max(0, due_ms - runtime.now_ms()))
            repair()
        runtime.run_for(max(0, end_ms - runtime.now_ms()))

    def _later(self, repair: Callable[[], None], ms: int | None = None) -> None:
        self._repairs.append((self._cluster.runtime.now_ms() + (ms or self._rng.randint(100, 1_800)), repair))
        self._repairs.sort(key=lambda each: each[0])

    def _leader(self) -> SimBroker | None:
        state = self._cluster.state_of(PARTITIONS[0])
        return None if state is None else self._cluster.brokers.get(state.leader)

    def _expire(self, broker: SimBroker) -> None:
        if broker.session is not None:
            self._cluster.zookeeper.expire(broker.session.session_id)

    def _restart(self, broker: SimBroker) -> None:
        if broker.stopping and broker.up:
            self._cluster.runtime.run(lambda: not broker.up, _NOTICED_MS)
        if not broker.up:
            self._expire(broker)
            self.start(broker)

    # -- brokers -------------------------------------------------------------------------------------------------------

    def _kill(self, broker: SimBroker) -> None:
        self._cluster.note(f"kill {broker.host}")
        broker.kill()
        self._after_crash(broker)

    def _after_crash(self, broker: SimBroker) -> None:
        if self._rng.random() < 0.8:
            self._expire(broker)
        self._later(partial(self._restart, broker))

    def _stop(self, broker: SimBroker) -> None:
        self._cluster.note(f"stop {broker.host}")
        broker.stop()
        self._later(partial(self._restart, broker))

    def _pause(self, broker: SimBroker) -> None:
        self._cluster.note(f"pause {broker.host}")
        self._cluster.runtime.pause(broker.process)
        self._expire(broker)
        self._later(partial(self._cluster.runtime.resume, broker.process))

    def _isolate(self, broker: SimBroker) -> None:
        """It reaches only clients and the store, and goes on believing that it leads."""
        cluster = self._cluster
        cluster.note(f"isolate {broker.host}")
        others = [ZOOKEEPER, *(each.host for each in cluster.brokers.values() if each is not broker)]
        cuts = {pair for other in others for pair in ((broker.host, other), (other, broker.host))}
        cluster.net.cut |= cuts
        self._expire(broker)
        self._later(partial(cluster.net.cut.difference_update, cuts))

    def _crash_on_disk(self, _: SimBroker) -> None:
        work = self._rng.choice(list(DISK_WORK))
        could_lose = self._may_lose_data()
        broker = crash_in(self._cluster, work, DISK_WORK[work], self._rng.randint(0, 20), wait_ms=600)
        if broker is not None and could_lose and self._may_lose_data(broker) and self._rng.random() < 0.6:
            self._lose(broker, "its power", broker.lose_power)
        elif broker is not None:
            self._after_crash(broker)

    def _power(self, broker: SimBroker) -> None:
        if self._may_lose_data():
            self._lose(broker, "its power", broker.lose_power)

    def _replace_disk(self, broker: SimBroker) -> None:
        def wipe() -> None:
            broker.kill()
            self._server.observer.may_cut = self._is_lossy
            for folder in broker.log_dirs:
                shutil.rmtree(folder)

        if self._may_lose_data():
            self._lose(broker, "its disks", wipe)

    def _may_lose_data(self, crashed: SimBroker | None = None) -> bool:
        cluster = self._cluster
        if cluster.net.cut or not all(is_healthy(each) or each is crashed for each in cluster.brokers.values()):
            return False
        states = filter(None, map(cluster.state_of, PARTITIONS))
        return self._is_lossy or all(len(state.isr) > 1 for state in states)

    def _lose(self, broker: SimBroker, what: str, lose: Callable[[], None]) -> None:
        """With other brokers, it returns only once it has left the ISR. Alone, it leads on in the same epoch."""
        cluster = self._cluster
        cluster.note(f"{broker.host} loses {what}")
        lose()
        self._expire(broker)

        def is_noticed() -> bool:
            states = filter(None, map(cluster.state_of, PARTITIONS))
            return all(
                state.leader != broker.id and (broker.id not in state.isr or len(state.isr) == 1) for state in states
            )

        if len(cluster.brokers) > 1 and not cluster.runtime.poll(is_noticed, _NOTICED_MS):
            raise InvariantBroken(Invariant.ISR_DEPARTURE, f"{broker.host} is down, and stays in an ISR")
        self._later(partial(self._restart, broker))

    def _elect_unclean(self, _: SimBroker) -> None:
        """A follower falls behind what is uploaded, and is then the only replica."""
        cluster, leader, state = self._cluster, self._leader(), self._cluster.state_of(PARTITIONS[0])
        self.repair_all()
        followers = [each for each in cluster.brokers.values() if each is not leader and is_healthy(each)]
        followers = [each for each in followers if state is not None and each.id in state.isr]
        if not followers:
            return
        behind = self._rng.choice(followers)
        cluster.note(f"kill {behind.host}, which will be elected")
        behind.kill()
        self._expire(behind)
        self._wait(self._rng.randint(300, 1_200))
        for broker in cluster.brokers.values():
            if broker.up:
                self._rng.choice((self._kill, self._kill, self._isolate))(broker)
                self._expire(broker)
        self.start(behind)

    # -- the store -----------------------------------------------------------------------------------------------------

    def _outage(self, broker: SimBroker) -> None:
        hosts = {broker.host} if self._rng.random() < 0.5 else {each.host for each in self._cluster.brokers.values()}
        self._cluster.note(f"the store is unreachable for {sorted(hosts)}")
        self._server.counts["outages"] += 1
        self._server.unreachable |= hosts
        self._later(partial(self._server.unreachable.difference_update, hosts))

    def _next_writer(self, operation: str) -> SimBroker | None:
        """Waits until a broker sends such a request."""
        writers: list[SimBroker] = []

        def on_write(task: Task, sent: str) -> None:
            if sent == operation and not writers:
                writers.append(task.process.broker)

        self._server.on_write = on_write
        self._cluster.runtime.run(lambda: bool(writers), 600)
        self._server.on_write = None
        return writers[0] if writers and is_healthy(writers[0]) else None

    def _crash_in_request(self, _: SimBroker) -> None:
        broker = self._next_writer(self._rng.choice(("put", "replace", "delete")))
        if broker is not None:
            self._rng.choice((self._kill, self._power))(broker)

    def _depose_writer(self, _: SimBroker) -> None:
        """Its next write of this kind arrives long after a successor has taken over."""
        server, operation = self._server, self._rng.choice(("put", "replace", "replace", "delete"))
        server.held[operation] = self._rng.randint(200, 1_400)
        broker = self._next_writer(operation)
        server.held.clear()
        if broker is not None:
            server.counts["deposed writers"] += 1
            self._rng.choice((self._kill, self._isolate, self._isolate, self._pause))(broker)
