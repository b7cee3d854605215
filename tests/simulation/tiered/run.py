"""One run of whole brokers with tiered topics: faults for a while, then rest and the last checks."""

from __future__ import annotations

import pkgutil
from collections import Counter
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from random import Random
from typing import Any

from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_topic
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote import manifest_format, upload
from odradek.log.remote.intent import Contradiction, allow_displacing
from odradek.log.remote.leader import task
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.seeds import Outcome, run_seed
from tests.simulation.tiered.clients import LEDGER, PARTITIONS, PASSING, Consumer, LastConsumer, Writer
from tests.simulation.tiered.faults import Faults
from tests.simulation.tiered.histories import local_nodes, path
from tests.simulation.tiered.judge import Judge
from tests.simulation.tiered.orders import Operator, topic_config
from tests.simulation.tiered.store import Server, SimulatedStore
from tests.support.memory_store import MemoryStore

DURATION_MS = 6_000
REST_MS = 20_000
_POLL_MS = 100
CONFIG = {
    "odradek.initial.features": "tiered-storage",
    "odradek.remote.store": "file:///simulated",
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "250",
    "remote.log.manager.task.retry.backoff.ms": "50",
    "remote.log.manager.task.retry.backoff.max.ms": "400",
    "remote.log.manager.thread.pool.size": "2",
    "remote.log.reader.threads": "2",
    "remote.fetch.max.wait.ms": "100",
    "transaction.partition.verification.enable": "false",
    "min.insync.replicas": "1",
    "log.cleaner.enable": "false",
    "log.retention.check.interval.ms": "700",
    "replica.lag.time.max.ms": "800",
    "replica.fetch.wait.max.ms": "400",
    "replica.fetch.backoff.ms": "100",
    "replica.socket.timeout.ms": "1000",
    "controller.socket.timeout.ms": "1000",
    "request.timeout.ms": "1000",
    "controlled.shutdown.retry.backoff.ms": "100",
}
VARIED = {
    "odradek.remote.delete.delay.ms": ("0", "400"),
    "replica.fetch.max.bytes": ("900", "400"),  # a follower refuses a response that exceeds its segment size
    "replica.high.watermark.checkpoint.interval.ms": ("500", "5000"),
}
_TOLD = ("log.remote", "broker.tiering", "log.deletion.cuts", "log.partition")


class Run:
    """One seed in eight has a single broker. Those and four in ten of the others may lose committed records."""

    def __init__(self, seed: int, directory: Path, fault: str | None = None) -> None:
        self.rng = rng = Random(f"{seed} tiered")
        is_alone = rng.random() < 1 / 8
        is_lossy = is_alone or rng.random() < 0.4
        config = CONFIG | {name: rng.choice(values) for name, values in VARIED.items()}
        self.cluster = cluster = Cluster(seed, directory, 1 if is_alone else 3, config)
        self.counts: Counter[str] = Counter()
        self.server = Server(cluster, self.counts)
        self.judge = self.server.observer = Judge(cluster, self.server.objects, self.counts, is_lossy)
        self.judge.configs = {topic: topic_config(rng, is_lossy) for topic in (LEDGER, PASSING)}
        self.faults = Faults(cluster, self.server, is_lossy, fault)
        cluster.new_store = lambda: SimulatedStore(self.server)
        cluster.note(f"lossy: {is_lossy}, {self.judge.configs}, {[config[name] for name in VARIED]}")

    def go(self) -> None:
        cluster, judge, rng = self.cluster, self.judge, self.rng
        for module, name, value in (
            (upload, "PART_BYTES", rng.choice((700, 1 << 20))),
            (upload, "CHUNK_BYTES", rng.choice((300, 1 << 20))),
            (manifest_format, "PAGE_SEGMENTS", rng.choice((3, 256))),
            (task, "displaced_retention_ms", lambda config: 2_000),
            (task, "SWEEP_EVERY", 4),
            (task, "MAX_SWEEP_SPACING", 1),
        ):
            cluster.patch(module, name, value)
        judge.install()
        if judge.is_lossy:
            self._displace_when_asked()
        for broker in cluster.brokers.values():
            self.faults.start(broker)
        self._await(Invariant.REPLICAS_RECOVER, self._absent_broker)
        operator, writer, consumer = Operator(judge), Writer(judge), Consumer(judge, "consumer")
        operator.start()
        self._await(Invariant.CLIENTS_PROGRESS, lambda: None if operator.is_prepared else "there are no topics")
        writer.start()
        consumer.start()
        self.server.failure_probability = rng.choice((0.0, 0.02, 0.06))
        self.server.slowest_ms = rng.choice((3, 15, 60))
        cluster.net.break_probability = rng.choice((0.0, 0.005))
        end_ms = cluster.runtime.now_ms() + DURATION_MS
        while cluster.runtime.now_ms() < end_ms:
            self.faults.next()
        cluster.note("no more faults")
        self.server.failure_probability = cluster.net.break_probability = 0.0
        self.server.slowest_ms = 3
        self.faults.repair_all()
        self._await(Invariant.REPLICAS_RECOVER, self._absent_broker)
        for client in (consumer, operator, writer):
            client.stopping = True
            self._await(Invariant.CLIENTS_PROGRESS, lambda it=client: None if it.done else f"the {it.name} goes on")
        self._rest()
        self._check_acknowledged(writer)

    def _displace_when_asked(self) -> None:
        """A leader that has lost records and could not reach the store may have reused their offsets."""
        take_over, store = task.take_over, MemoryStore(self.server.objects)

        def observed(writer: Any, reader: Any) -> int:
            try:
                return take_over(writer, reader)
            except Contradiction as error:
                if "odradek remote displace" in str(error):
                    self.counts["displace commands"] += 1
                    allow_displacing(store, writer.remote.place)
                raise

        self.cluster.patch(task, "take_over", observed)

    def _rest(self) -> None:
        self._await(Invariant.REPLICAS_RECOVER, lambda: _first(map(self._lagging_replica, PARTITIONS)))
        self._await(Invariant.REMOTE_PROGRESS, lambda: _first(map(self._pending_work, PARTITIONS)))
        readers = [LastConsumer(self.judge, partition) for partition in PARTITIONS]
        for reader in readers:
            reader.start()
        self._await(
            Invariant.TIERED_READS,
            lambda: _first(f"{it.partition} gives {it.error.name} at {it.offset}" for it in readers if not it.done),
        )
        self._await(Invariant.NO_LEFTOVERS, self._leftover)
        self.judge.check_replicas()
        for partition in PARTITIONS:
            self._check_files(partition)

    def _await(self, invariant: Invariant, obstacle: Callable[[], str | None]) -> None:
        runtime = self.cluster.runtime
        end_ms = runtime.now_ms() + REST_MS
        while (why := obstacle()) is not None:
            if runtime.now_ms() > end_ms:
                raise InvariantBroken(invariant, f"after {REST_MS} ms without faults, {why}")
            runtime.run_for(_POLL_MS)

    def _absent_broker(self) -> str | None:
        for broker in self.cluster.brokers.values():
            if not broker.up:
                if broker.failed is not None and not isinstance(broker.failed, SessionExpiredError):
                    raise InvariantBroken(Invariant.RESTART, f"{broker.host} cannot start: {broker.failed!r}")
                self.faults.start(broker)
        return _first(f"{each.host} does not serve" for each in self.cluster.brokers.values() if not each.serving)

    def _logs(self, partition: TopicPartition) -> dict[SimBroker, PartitionLog]:
        """Those of the ISR, the leader's first."""
        tree, state = self.judge.current(partition), self.cluster.state_of(partition)
        brokers = [self.cluster.brokers[each] for each in sorted(state.isr, key=lambda each: each != state.leader)]
        return {broker: log for broker in brokers for each, log, _ in self.judge.replicas(broker) if each is tree}

    def _lagging_replica(self, partition: TopicPartition) -> str | None:
        state = self.cluster.state_of(partition)
        znode = decode_topic(partition.topic, self.cluster.zookeeper.nodes[paths.topic(partition.topic)].data)
        assigned = znode.assignment[partition.partition]
        if state is None or state.leader < 0 or assigned.being_reassigned or {*state.isr} != {*assigned.replicas}:
            return f"{partition} has {state} and {assigned}"
        logs = list(self._logs(partition).values())
        if (
            len(logs) < len(state.isr)
            or len({end for it in logs for end in (it.log_end_offset, it.high_watermark)}) > 1
        ):
            return f"the replicas of {partition} differ: {logs}"
        return None

    def _pending_work(self, partition: TopicPartition) -> str | None:
        manifest, logs = self.judge.current(partition).manifest, self._logs(partition)
        config, leader = self.judge.config(partition.topic), next(iter(logs.values()))
        if config["remote.storage.enable"] == "false":
            return f"{partition} is not tiered, and has {manifest}" if manifest and manifest.segments else None
        if config["remote.log.copy.disable"] == "true":
            return None
        if manifest is None or manifest.end_offset < leader.active_segment.base_offset:
            return f"{partition} is uploaded up to {manifest and manifest.end_offset}: {leader}"
        for broker, log in logs.items():
            first, *others = list(log.local.segments)
            is_over = 0 <= int(config["local.retention.bytes"]) <= log.size - first.size
            is_old = int(config["local.retention.ms"]) >= 0
            if others and others[0].base_offset <= manifest.end_offset and (is_over or is_old):
                return f"{broker.host} keeps the segment at {first.base_offset} of {partition}"
        return None

    def _leftover(self) -> str | None:
        if self.server.writes_under_way:
            return "a write is under way"
        return _first(f"the store keeps {key}" for key in self.judge.leftovers())

    def _check_files(self, partition: TopicPartition) -> None:
        tree, logs = self.judge.current(partition), self._logs(partition)
        history = path(tree.tip(next(iter(logs.values()))), tree.highest_log_start)
        for broker, log in logs.items():
            start = max(log.local_log_start_offset, tree.highest_log_start)
            nodes = [node for node in local_nodes(tree, log) if node is None or (node.end > start and not node.is_lost)]
            if nodes != [node for node in history if node.end > start and not node.is_lost]:
                self.judge.broken(Invariant.REPLICAS_AGREE, f"{partition} on {broker.host} differs from the leader")

    def _check_acknowledged(self, writer: Writer) -> None:
        self.counts["acknowledged"] = len(writer.acknowledged)
        self.counts["deleted topics"] = len({topic_id for topic_id, _ in self.judge.trees}) - 2
        for partition in () if self.judge.is_lossy else PARTITIONS:
            tree, leader = self.judge.current(partition), next(iter(self._logs(partition).values()))
            start = tree.highest_log_start
            history = [node for node in path(tree.tip(leader), start) if not node.batch.is_control]
            payloads = {node.base: bytes(node.batch.payload) for node in history}
            if len(set(payloads.values())) < len(payloads):
                self.judge.broken(Invariant.IDEMPOTENCE, f"{partition} has a batch twice")
            for where, ids, offset, payload in writer.acknowledged:
                is_kept = (where, ids) == (partition, {tree.place.topic_id}) and offset >= start
                if is_kept and payloads.get(offset) != payload:
                    self.judge.broken(Invariant.DURABILITY, f"{partition} has lost the batch at offset {offset}")


def _first(obstacles: Iterator[str | None]) -> str | None:
    return next(filter(None, obstacles), None)


def import_tiering() -> None:
    """Brokers import it only when they start, which is too late for its threads to be replaced."""
    for package in ("odradek.log.remote", "odradek.broker.tiering", "odradek.broker.assembly"):
        for module in pkgutil.walk_packages(import_module(package).__path__, f"{package}."):
            import_module(module.name)


def run(seed: int, scenario: Callable[[int, Path], Any] = Run) -> Outcome:
    import_tiering()
    return run_seed(seed, scenario, _TOLD)
