"""The operator at the machines: stops, kills, starts and upgrades, in drawn orders."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from random import Random

from odradek.controller.events import portions
from odradek.controller.zk.ops import Delete
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.operators.elections import Elections
from tests.simulation.operators.replicas import Replicas
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.client import Client
from tests.simulation.real.files import Directory

LIMIT_MS = 60_000
_BUSY_WAIT_MS = 2_000
OWN = {
    "log.segment.bytes": ("500", "700", "1100"),
    "replica.fetch.max.bytes": ("400", "1048576"),
    "log.cleaner.backoff.ms": ("150", "400", "5000"),
    "log.retention.check.interval.ms": ("500", "2000"),
    "replica.high.watermark.checkpoint.interval.ms": ("300", "5000"),
    "log.flush.offset.checkpoint.interval.ms": ("700", "60000"),
    "controlled.shutdown.enable": ("true", "true", "true", "false"),
}
"""Drawn at each start of a broker, so that the replicas' files differ."""
_KAFKAS_FILES = re.compile(
    r"\d{20}\.(log|index|timeindex|txnindex|snapshot)(\.swap)?|.*\.salvaged|partition\.metadata|leader-epoch-checkpoint"
    r"|(recovery-point|log-start|replication|cleaner)-offset-checkpoint|meta\.properties|\.kafka_cleanshutdown|\.lock"
)


def start(cluster: Cluster, broker: SimBroker, rng: Random) -> None:
    own = {name: rng.choice(values) for name, values in OWN.items()}
    cluster.note(f"{broker.host} starts with {list(own.values())}")
    cluster.config = cluster.config | own
    broker.start()


class Machines:
    """Its methods run outside of the simulated threads, and let time pass."""

    def __init__(self, replicas: Replicas, elections: Elections, clients: list[Client], counts: Counter[str]) -> None:
        self.cluster = replicas.cluster
        self.rng = rng = Random(f"{self.cluster.seed} machines")
        self._replicas = replicas
        self._elections = elections
        self._clients = clients
        self._counts = counts
        self._kill_share = rng.choice((0, 0.3, 0.6, 1))
        self._upgrade_share = rng.choice((0, 0, 0.4))
        self._stories = [self._restart_one, self._restart_one, self._stop_in_turn, self._kill_all]
        if len(self.cluster.brokers) > 1:
            self._stories += [self._stop_in_turn, self._cut_off_follower]
            if self.cluster.seed % 3 == 2:
                self.cluster.patch(portions, "SIZE", 1)
                self._stories += [self._crash_between_portions] * 3

    def next(self, story: str | None) -> None:
        """Play the named story, or a drawn one."""
        self._pause(1_200)
        (getattr(self, f"_{story}") if story else self.rng.choice(self._stories))()

    def start_all(self) -> None:
        for broker in self._shuffled():
            if not broker.up:
                self._start(broker)

    def _restart_one(self) -> None:
        broker = self.rng.choice(self._shuffled())
        if broker.up:
            self._end(broker)
            self._pause(1_500)
        if self.rng.random() < 0.8:
            self._start(broker)

    def _stop_in_turn(self) -> None:
        """They start in the same order or in any, each after the elections that the earlier ones allow."""
        brokers = self._shuffled()
        for broker in (each for each in brokers if each.up):
            self._end(broker)
            self._pause(500)
        for broker in self.rng.choice((brokers, self._shuffled())):
            self._start(broker)

    def _kill_all(self) -> None:
        for broker in self._shuffled():
            if broker.up:
                self._kill(broker)
        self.start_all()

    def _cut_off_follower(self) -> None:
        """It stays registered and does not respond. Meanwhile the leader restarts."""
        self.start_all()
        cluster, topic = self.cluster, self.rng.choice(list(self._replicas.topics.values()))
        leader = cluster.brokers.get(cluster.state_of(topic.tp).leader)
        followers = [cluster.brokers[each] for each in topic.replicas if cluster.brokers[each] is not leader]
        if leader is None or not followers:
            return
        follower = self.rng.choice(followers)
        cluster.note(f"{follower.host} is cut off")
        self._counts["cut off"] += 1
        self._elections.unreachable = follower.id
        for other in (each for each in cluster.brokers.values() if each is not follower):
            cluster.cut(other.host, follower.host)
            cluster.cut(follower.host, other.host)
        cluster.runtime.run_for(self.rng.randint(300, 1_500))
        self._kill(leader)
        self._start(leader)
        cluster.note(f"{follower.host} is connected")
        self._elections.unreachable = None
        cluster.heal()

    def _crash_between_portions(self) -> None:
        """A broker stops or is killed. The controller that handles that is killed after its first portion."""
        self.start_all()
        cluster, broker, take, found = self.cluster, self._shuffled()[0], portions.Portions.take, []

        def take_slowly(left: portions.Portions) -> list[TopicPartition]:
            if left and hasattr(left, "has_begun"):
                found.extend(
                    each for each in cluster.brokers.values() if each.process is cluster.runtime.current.process
                )
                cluster.runtime.sleep(50)
            left.has_begun = True
            return take(left)

        cluster.patch(portions.Portions, "take", take_slowly)
        if is_stopped := self.rng.random() < 0.5:
            broker.stop()
        else:
            self._kill(broker)
        cluster.runtime.run(lambda: bool(found), _BUSY_WAIT_MS)
        cluster.patch(portions.Portions, "take", take)
        self._pause(40)  # so the first portion's requests may or may not have arrived
        if found and found[0].up:
            self._counts["crashes between portions"] += 1
            is_stopped &= found[0] is not broker
            self._kill(found[0])
        if is_stopped:
            self._await_stop(broker)

    def _end(self, broker: SimBroker) -> None:
        if self.rng.random() < self._kill_share:
            return self._kill(broker)
        self.cluster.note(f"{broker.host} is stopped")
        self._counts["stops"] += 1
        self._replicas.check_metrics()
        broker.stop()
        return self._await_stop(broker)

    def _await_stop(self, broker: SimBroker) -> None:
        self._await(lambda: not broker.up, f"{broker.host} does not stop")
        self._elections.stopped(broker)

    def _kill(self, broker: SimBroker) -> None:
        self.cluster.note(f"{broker.host} is killed")
        self._counts["kills"] += 1
        self._replicas.look()
        self._replicas.check_metrics()
        broker.kill()
        self._elections.doubt(broker)
        if self.rng.random() < 0.7:
            self.cluster.zookeeper.expire(broker.session.session_id)

    def _start(self, broker: SimBroker) -> None:
        if self.rng.random() < self._upgrade_share:
            self._run_earlier_release(broker)
        start(self.cluster, broker, self.rng)
        self._await(lambda: broker.serving or not broker.up, f"{broker.host} does not start")
        if not broker.up:
            raise InvariantBroken(Invariant.RESTART, f"{broker.host} cannot start: {broker.failed!r}")
        self._elections.look()
        if self.rng.random() < 0.85:
            self._await_leaders()
            self._pause(400)

    def _await_leaders(self) -> None:
        """During a long wait the clients rest: they cost time, and a changed config could excuse the wait."""
        runtime = self.cluster.runtime
        if not runtime.poll(lambda: not self._elections.is_leader_due, _BUSY_WAIT_MS):
            self._counts["long waits"] += 1
            for client in self._clients:
                runtime.pause(client.process)
            self._await(lambda: not self._elections.is_leader_due, "a leader stays due")
            for client in self._clients:
                runtime.resume(client.process)

    def _run_earlier_release(self, broker: SimBroker) -> None:
        """Before an upgrade there are only Kafka's files. After a rollback the others are stale, or removed."""
        is_rollback = self.rng.random() < 0.5
        self.cluster.note(f"an earlier release has run on {broker.host}{', after this one' if is_rollback else ''}")
        self._counts["rollbacks" if is_rollback else "upgrades"] += 1

        def strip(directory: Directory) -> None:
            for name, node in list(directory.names.items()):
                if isinstance(node, Directory):
                    strip(node)
                elif name.endswith(".deleted") or not (is_rollback or _KAFKAS_FILES.fullmatch(name)):
                    del directory.names[name]

        self.cluster.zookeeper.expire(broker.session.session_id)
        files = self.cluster.disk.copy(broker.directory)
        strip(files)
        times = {each: each.stat().st_mtime_ns for each in Path(broker.directory).glob("*/*/*.log")}
        self.cluster.disk.put(broker.directory, files)
        for segment, modified_ns in times.items():
            os.utime(segment, ns=(modified_ns, modified_ns))
        self.cluster.zookeeper.apply(0, Delete(f"/brokers/registrations/{broker.id}", -1), watch=False)
        self._elections.doubt(broker)
        self._elections.forget_promises()
        for topic in self._replicas.topics.values():
            self._replicas.of[broker.id, topic].alone.clear()
            self._replicas.of[broker.id, topic].has_had_other_release = True

    def _shuffled(self) -> list[SimBroker]:
        return self.rng.sample(list(self.cluster.brokers.values()), len(self.cluster.brokers))

    def _pause(self, longest_ms: int) -> None:
        self.cluster.runtime.run_for(self.rng.randint(0, longest_ms))

    def _await(self, condition: Callable[[], bool], problem: str) -> None:
        if not self.cluster.runtime.poll(condition, LIMIT_MS):
            raise InvariantBroken(Invariant.REPLICAS_RECOVER, problem)
