"""Whole brokers in one thread: `BrokerServer` as it is, on simulated threads, network, disk and ZooKeeper."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from functools import lru_cache
from pathlib import Path
from typing import Any

import greenlet

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.internal_topic_names import partition_for
from odradek.broker.server import succession
from odradek.broker.server.broker_server import BrokerServer
from odradek.controller.topic_names import OFFSETS_TOPIC, SHARE_TOPIC, TRANSACTION_TOPIC
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import PartitionState, decode_partition_state
from odradek.log.journal import opening
from odradek.log.management import maintenance
from odradek.log.management import manager as log_manager
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import SeededChance
from odradek.timer.clock import SystemClock
from tests.simulation.real.disk import Disk
from tests.simulation.real.life_notes import LifeNotes
from tests.simulation.real.network import Net
from tests.simulation.real.runtime import Process, Runtime, runtime
from tests.simulation.real.server import SimServer
from tests.simulation.real.sessions import ZOOKEEPER, SimSession
from tests.simulation.real.start_replay import StartReplay
from tests.simulation.real.substitutes import SERVER, installed, simulate_all_locks
from tests.simulation.zookeeper import ZooKeeperModel

PORT = 9092
LOG_DIRS = ("a", "b")
SESSION_MS = 3_000
CRASH_LOOP_MS = 10_000
JOURNAL_BYTES, JOURNAL_EMPTYING_MS = 128 << 10, 5_000
"""A half of the journal takes 15 rounds, so every run reuses it."""
ALL_LOCKS_EVERY = 4
"""One seed in so many checks the order of all locks; the others leave out those of logs, groups and transactions."""
_decode_state = lru_cache(maxsize=256)(decode_partition_state)

SYNCS = "odradek.default.sync.enable"
ACKS_UPGRADE = "odradek.acks.upgrade.enable"
CONFIG = {
    SYNCS: "true",
    ACKS_UPGRADE: "false",  # scripts need records that only the leader has; drawn runs have the default
    "zookeeper.connect": "simulation",
    "zookeeper.session.timeout.ms": str(SESSION_MS),
    "num.io.threads": "3",
    "background.threads": "2",
    "num.recovery.threads.per.data.dir": "1",
    "log.cleaner.backoff.ms": "250",
    # Simulated threads and disks end where a real process begins.
    "odradek.log.cleaner.process": "false",
    "odradek.log.message.downconversion.process": "false",
    "odradek.disk.reserve.bytes": "0",  # the real free space must not decide a run: see `full_disks.py`
    "log.cleaner.dedupe.buffer.size": "1048577",
    "log.cleaner.io.buffer.size": "4096",
    "log.cleaner.min.cleanable.ratio": "0.1",
    "offsets.topic.segment.bytes": "3000",
    "transaction.state.log.segment.bytes": "3000",
    "log.index.size.max.bytes": "4096",
    "log.segment.bytes": "6000",
    "log.segment.delete.delay.ms": "500",
    "log.initial.task.delay.ms": "500",
    "log.retention.check.interval.ms": "1500",
    "log.flush.offset.checkpoint.interval.ms": "3000",
    "log.flush.start.offset.checkpoint.interval.ms": "4000",
    "replica.lag.time.max.ms": "1500",
    "replica.fetch.wait.max.ms": "200",
    "replica.fetch.backoff.ms": "200",
    "replica.socket.timeout.ms": "3000",
    "controller.socket.timeout.ms": "3000",
    "request.timeout.ms": "3000",
    "leader.imbalance.check.interval.seconds": "7",
    "offsets.topic.num.partitions": "2",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.num.partitions": "2",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "500",
    "group.coordinator.rebalance.protocols": "classic,consumer",
    "group.consumer.min.session.timeout.ms": "500",
    "group.consumer.session.timeout.ms": "1500",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "300",
    "auto.create.topics.enable": "false",
    "controlled.shutdown.enable": "true",
    "controlled.shutdown.retry.backoff.ms": "500",
    "min.insync.replicas": "2",
    "default.replication.factor": "3",
}


class SimBroker:
    """A broker's machine: its directory stays, its process comes and goes."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self.cluster = cluster
        self.id = number
        self.host = f"broker-{number}"
        self.directory = str(cluster.directory / self.host)
        self.log_dirs = [f"{self.directory}/{name}" for name in LOG_DIRS]
        self.process = Process(self.host)
        self.process.alive = False
        self.stopping = False
        self.stopped = False
        """Whether its process has ended in order, so that all it wrote has to be safe."""
        self.server: BrokerServer | None = None
        self.session: SimSession | None = None
        self.failed: Exception | None = None
        self.hangs = 0
        """How many hangs its disks have now."""
        self.power_cuts = 0
        """Those without syncs, after which it may lack committed records."""

    @property
    def up(self) -> bool:
        return self.process.alive

    @property
    def serving(self) -> bool:
        return self.up and not self.stopping and self.server is not None and self.server.state == 3

    @property
    def crippled(self) -> bool:
        """Whether it has given up a log directory, to which it comes back by a restart only."""
        return self.serving and self.server is not None and bool(self.server.log_manager.offline_log_dirs)

    def loaded(self, partition: TopicPartition) -> Any:
        """The leader epoch and state with which its coordinator owns a partition of an internal topic, or None."""
        context = self.server.context
        owners = {
            OFFSETS_TOPIC: context.group_coordinator.owned,
            TRANSACTION_TOPIC: context.txn_coordinator.store,
            SHARE_TOPIC: context.share_coordinator,
        }
        return owners[partition.topic].ownership.get(partition.partition)

    def start(self) -> None:
        """Begin the process; `serving` tells when it is there."""
        cluster = self.cluster
        self.process = process = Process(self.host)
        cluster.processes.append(process)
        self.failed = self.session = self.server = None
        self.stopping = self.stopped = False
        config = {
            **CONFIG,
            **cluster.config,
            "broker.id": str(self.id),
            "listeners": f"PLAINTEXT://{self.host}:{PORT}",
            "log.dirs": ",".join(self.log_dirs),
        }

        def run() -> None:
            process.broker = self  # type: ignore[attr-defined]
            self.server = BrokerServer(
                KafkaConfig({key: value for key, value in config.items() if value is not None}),
                SystemClock(),
                chance=cluster.chance,
                make_session=cluster.new_session,
                make_socket_server=cluster.new_socket_server,
                remote_store=cluster.new_store(),
            )
            try:
                self.server.startup()
            except Exception as error:
                self.failed = error
                cluster.note(f"{self.host} could not start: {cluster.shown(str(error))}")
                self.kill()

        cluster.runtime.spawn(process, run, "main")

    def kill(self) -> None:
        """SIGKILL: what was written stays."""
        self.cluster.runtime.kill(self.process)
        self.cluster.net.process_died(self.process)
        server = self.server
        manager = None if server is None else getattr(server, "log_manager", None)
        if manager is not None:
            for log in manager.all_logs():
                with contextlib.suppress(Exception):
                    log.close_handles()
            for journal in manager.env.journals.values():
                journal.close_handle()
            for log_dir in manager._locked():
                log_dir.unlock(remove=False)

    def stop(self) -> None:
        """SIGTERM: the process ends when it has stopped in order."""
        server = self.server
        assert server is not None
        self.stopping = True

        def run() -> None:
            server.shutdown()
            self.cluster.note(f"{self.host} has stopped")
            self.stopped = not server.log_manager.offline_log_dirs
            self.kill()

        self.cluster.runtime.spawn(self.process, run, "stop")

    def lose_power(self) -> None:
        self.kill()
        self.power_cuts += not self.cluster.has_syncs
        self.cluster.disk.lose(self.directory)


def partition_of_group(group: str) -> TopicPartition:
    return TopicPartition(OFFSETS_TOPIC, partition_for(group, int(CONFIG["offsets.topic.num.partitions"])))


def state_of_group(group: str) -> str:
    """The znode that tells who leads the partition that keeps the group."""
    return paths.partition_state(partition_of_group(group))


class Cluster:
    """Brokers, their ZooKeeper and the network, by one seed. A context: what it replaces is put back at the end."""

    def __init__(self, seed: int, directory: Path, brokers: int = 3, config: dict[str, str] | None = None) -> None:
        self.seed = seed
        self.directory = directory
        self.config = config or {}
        self.runtime = Runtime(seed)
        self.rng = self.runtime.rng
        self.chance = SeededChance(seed)
        self.net = Net(self.runtime)
        self.disk = Disk(self.rng, directory)
        self.processes: list[Process] = []
        self.trace: list[str] = []
        self.lossy_zookeeper = 0.0
        """How many of ZooKeeper's answers are lost."""
        self.descriptors = 1_000
        """How many a broker is told that it may have."""
        self.new_store: Callable[[], Any] = lambda: None
        """The remote store of a broker that starts."""
        self.brokers = {number: SimBroker(self, number) for number in range(1, brokers + 1)}
        self._starts = StartReplay(self.runtime)
        self._installed = installed(self.runtime, self.net, self.disk)

    def __enter__(self) -> Cluster:
        patch = self.patch = self._installed.__enter__()
        if self.seed % ALL_LOCKS_EVERY == 1:
            simulate_all_locks(patch)
        for broker in self.brokers.values():
            os.mkdir(broker.directory)
        self.zookeeper = ZooKeeperModel(SystemClock())
        self._starts.install(patch)
        patch(SERVER, "_halt", self._halt)
        patch(succession, "LifeNote", LifeNotes(self.disk))
        patch(succession, "boot_id", lambda: "simulation")
        patch(succession, "CRASH_LOOP_MS", CRASH_LOOP_MS)
        patch(opening, "journal_size", lambda _: JOURNAL_BYTES)
        patch(maintenance, "EMPTYING_MS", JOURNAL_EMPTYING_MS)
        patch(log_manager, "raise_descriptor_limit", lambda: self.descriptors)
        return self

    def __exit__(self, *error: Any) -> None:
        try:
            for broker in self.brokers.values():
                if broker.up:
                    broker.kill()
            self.runtime.close(self.processes)
            self._starts.check_all()
        finally:
            self._installed.__exit__(None, None, None)

    @property
    def has_syncs(self) -> bool:
        return (CONFIG | self.config)[SYNCS] == "true"

    def coordinates(self, group: str, broker: int) -> bool:
        """Whether ZooKeeper has it lead the partition that keeps the group.

        One that was paused answers from its memory until it hears that it does not, and so do Apache Kafka's.
        """
        return self.leads(partition_of_group(group), broker)

    def leads(self, partition: TopicPartition, broker: int) -> bool:
        """Whether ZooKeeper names the broker as the partition's leader."""
        state = self.state_of(partition)
        return state is not None and state.leader == broker

    def end_offset(self, broker: int, partition: tuple[str, int]) -> int | None:
        """None unless the broker is serving, and has that log."""
        found = self.brokers[broker]
        log = found.server.log_manager.get_log(TopicPartition(*partition)) if found.serving else None
        return None if log is None else log.log_end_offset

    def state_of(self, partition: TopicPartition) -> PartitionState | None:
        """As ZooKeeper has it."""
        node = self.zookeeper.nodes.get(paths.partition_state(partition))
        return None if node is None else _decode_state(node.data, 0)

    def coordinator_of(self, partition: TopicPartition) -> SimBroker | None:
        """The broker that leads a partition of an internal topic and has loaded it, both in ZooKeeper's epoch."""
        state = self.state_of(partition)
        broker = None if state is None else self.brokers.get(state.leader)
        if broker is None or not broker.serving:
            return None
        owned, replica = broker.loaded(partition), broker.server.context.replica_manager.partitions.get(partition)
        if owned is None or replica is None or replica.leader_log() is None:
            return None
        return broker if owned.epoch == replica.leader_epoch == state.leader_epoch else None

    def shown(self, text: str) -> str:
        """Without the run's directory, which is another each time."""
        return text.replace(f"{self.directory}/", "")

    def note(self, line: str) -> None:
        self.trace.append(f"{(self.runtime.now_ns - 1_000_000_000) / 1e6:10.2f}  {line}")

    def spawn(self, process: Process, run: Callable[[], object], name: str) -> None:
        if process not in self.processes:
            self.processes.append(process)
        self.runtime.spawn(process, run, name)

    def start(self, limit_ms: float = 30_000) -> None:
        for broker in self.brokers.values():
            broker.start()
        assert self.runtime.run(lambda: all(each.serving for each in self.brokers.values()), limit_ms), [
            (each.id, each.failed) for each in self.brokers.values()
        ]

    # -- what brokers are given ------------------------------------------------------------------------------------

    def new_session(self, connect: str, *, session_timeout_ms: int, **_: Any) -> SimSession:
        process = _current()
        session = SimSession(self.net, process, self.zookeeper, session_timeout_ms, lambda: self.lossy_zookeeper)
        process.broker.session = session  # type: ignore[attr-defined]
        return session

    def new_socket_server(
        self, config: Any, handler: Any, clock: Any, metrics: Any, inline: Any, **_: Any
    ) -> SimServer:
        return SimServer(self.net, _current(), config, handler, clock, inline)

    def _halt(self) -> None:
        broker: SimBroker = _current().broker  # type: ignore[attr-defined]
        self.note(f"{broker.host} halts")
        broker.kill()
        raise greenlet.GreenletExit

    # -- faults ----------------------------------------------------------------------------------------------------

    def cut(self, source: str, target: str) -> None:
        self.net.cut.add((source, target))

    def heal(self) -> None:
        self.net.cut.clear()
        self.net.crossed.clear()


def _current() -> Process:
    task = runtime().current
    assert task is not None
    return task.process


__all__ = ["ZOOKEEPER", "Cluster", "SimBroker"]
