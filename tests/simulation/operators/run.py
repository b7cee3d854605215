"""One run with healthy disks and busy operators: nothing is wrong, so the protections have to keep still."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random

from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_topic
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.operators.clients import Consumer, LastConsumer, Writer
from tests.simulation.operators.elections import Elections
from tests.simulation.operators.machines import Machines, start
from tests.simulation.operators.model import Topic
from tests.simulation.operators.orders import Operator
from tests.simulation.operators.replicas import Replicas
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import Client
from tests.simulation.seeds import Outcome, run_seed
from tests.simulation.tiered.run import import_tiering

DURATION_MS = 7_000
REST_MS = 20_000
_LOOK_MS = 20
CONFIG = {
    "zookeeper.session.timeout.ms": "1000",
    "num.io.threads": "2",
    "transaction.partition.verification.enable": "false",
    "odradek.log.scrub.bytes.per.second": "100000000",
    "auto.leader.rebalance.enable": "false",
    "log.initial.task.delay.ms": "100",
    "log.index.interval.bytes": "150",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "replica.lag.time.max.ms": "600",
    "replica.fetch.wait.max.ms": "300",
    "replica.fetch.backoff.ms": "100",
    "replica.socket.timeout.ms": "1000",
    "controller.socket.timeout.ms": "1000",
    "request.timeout.ms": "500",
    "controlled.shutdown.max.retries": "1",
    "controlled.shutdown.retry.backoff.ms": "50",
}
_TOLD = (
    "broker.replication", "controller.state_machines.partitions", "controller.elections.ballots", "log.deletion.cuts",
    "log.deletion.returned", "log.partition", "log.integrity", "log.segments.salvage", "log.recovery.after_crash",
    "log.management.scrubber", "log.management.set_aside", "log.management.splice", "log.cleaner.threads",
)  # fmt: skip


class Run:
    """Two topics of one partition, on three brokers; one seed in six has two brokers, and one in twelve has one."""

    def __init__(self, seed: int, directory: Path, story: str | None) -> None:
        self.story = story
        self.rng = rng = Random(f"{seed} operators")
        self.wait_ms = rng.choice((300_000, 300_000, 1_500))
        config = CONFIG | {"odradek.election.wait.ms": str(self.wait_ms)}
        self.cluster = Cluster(seed, directory, rng.choices((1, 2, 3), (1, 2, 9))[0], config)
        self.counts: Counter[str] = Counter()
        self.topics = [Topic(self.cluster, TopicPartition(name, 0)) for name in ("left", "right")]
        self.replicas = Replicas(self.cluster, self.topics, self.counts)

    def go(self) -> None:
        cluster, replicas = self.cluster, self.replicas
        replicas.install()
        for broker in cluster.brokers.values():
            start(cluster, broker, self.rng)
        self._await(Invariant.REPLICAS_RECOVER, self._absent_broker)
        operator = Operator(replicas)
        operator.start()
        self._await(Invariant.CLIENTS_PROGRESS, lambda: None if operator.is_prepared else "there are no topics")
        self.elections = Elections(replicas, self.wait_ms, self.counts)
        self._look()
        consumer, writers = Consumer(replicas), [Writer(replicas, topic) for topic in self.topics]
        for client in (consumer, *writers):
            client.start()
        cluster.net.slowest_ms = self.rng.choice((2.0, 10.0, 40.0))
        machines = Machines(replicas, self.elections, [consumer, operator, *writers], self.counts)
        end_ms = cluster.runtime.now_ms() + DURATION_MS
        while cluster.runtime.now_ms() < end_ms:
            machines.next(self.story)
        cluster.note("the operators go home")
        cluster.net.slowest_ms = 2.0
        machines.start_all()
        self._end(consumer, operator, *writers)
        self._await(Invariant.REPLICAS_RECOVER, self._lagging_replica)
        self._scrub()
        last = LastConsumer(replicas, "last-consumer")
        last.start()
        self._await(Invariant.CLIENTS_PROGRESS, lambda: None if last.done else "a replica cannot be read to its end")
        replicas.check_metrics()
        self.counts.update(operator.accepted)
        self.counts.update(acknowledged=sum(each.acknowledged for each in writers), reads=consumer.reads + last.reads)

    def _look(self) -> None:
        self.replicas.look()
        self.elections.look()
        self.cluster.runtime.after(_LOOK_MS, self._look)

    def _end(self, *clients: Client) -> None:
        for client in clients:
            client.stopping = True
            self._await(Invariant.CLIENTS_PROGRESS, lambda it=client: None if it.done else f"the {it.name} goes on")

    def _scrub(self) -> None:
        scrubbers = [each.server.log_manager.scrubber for each in self.cluster.brokers.values()]
        for scrubber in scrubbers:
            scrubber.request([topic.tp for topic in self.topics])
        self._await(
            Invariant.REPLICAS_RECOVER, lambda: "a scrub goes on" if any(it.pending for it in scrubbers) else None
        )

    def _await(self, invariant: Invariant, obstacle: Callable[[], str | None]) -> None:
        if not self.cluster.runtime.poll(lambda: obstacle() is None, REST_MS):
            raise InvariantBroken(invariant, f"after {REST_MS} ms, {obstacle()}")

    def _absent_broker(self) -> str | None:
        return next((f"{each.host} does not serve" for each in self.cluster.brokers.values() if not each.serving), None)

    def _lagging_replica(self) -> str | None:
        cluster = self.cluster
        for topic in self.topics:
            state, name = cluster.state_of(topic.tp), topic.tp.topic
            assigned = decode_topic(name, cluster.zookeeper.nodes[paths.topic(name)].data).assignment[0]
            if state.leader < 0 or assigned.being_reassigned or {*state.isr} != {*assigned.replicas}:
                return f"{topic} has {state} and {assigned}"
            for broker in map(cluster.brokers.get, state.isr):
                log = self.replicas.log(broker, topic)
                if log is None or not log.log_end_offset == log.high_watermark == topic.end:
                    return f"{topic} is committed up to {topic.end}, and {broker.host} has {log}"
                if broker.server.log_manager.get_log(topic.tp, True) is not None:
                    return f"{topic} is still being moved on {broker.host}"
        return None


def run(seed: int, story: str | None = None) -> Outcome:
    import_tiering()
    return run_seed(seed, partial(Run, story=story), _TOLD)
