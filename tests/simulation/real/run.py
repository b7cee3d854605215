"""One run: a cluster of whole brokers, clients, faults for a while, then rest and the last judgement."""

from __future__ import annotations

import gc
import logging
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

from odradek.broker.api import import_handlers
from odradek.log.errors import LogError, StorageError
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real import ahead, blackouts, churn, full_disks, hangs, shares
from tests.simulation.real.absences import Absences
from tests.simulation.real.administrators import TOPICS, Admin, DiskMover, Operator
from tests.simulation.real.brokers import ACKS_UPGRADE, SYNCS, Cluster, SimBroker, state_of_group
from tests.simulation.real.client import PARTITIONS, Client
from tests.simulation.real.consumer_history import ConsumerHistory
from tests.simulation.real.consumer_members import NAME as CONSUMERS
from tests.simulation.real.consumer_members import ConsumerMember
from tests.simulation.real.control_history import ControlHistory
from tests.simulation.real.crowd import CrowdMember
from tests.simulation.real.decisions import KeptDecisions
from tests.simulation.real.faults import Faults
from tests.simulation.real.group_history import GroupHistory
from tests.simulation.real.history import History
from tests.simulation.real.known_topics import KnownTopics
from tests.simulation.real.losses import LOSS, Losses
from tests.simulation.real.members import Member, Offsets
from tests.simulation.real.producers import LastStableOffset, Producer, Transactions, WideProducer
from tests.simulation.real.readers import LastReader, Reader
from tests.simulation.real.replay import Replays
from tests.simulation.real.replicas import Replicas
from tests.simulation.real.subscriptions import Subscriptions
from tests.simulation.real.tables import TABLE, LastTableReader, TableHistory, TableReader, TableWriter, compare_tables
from tests.simulation.real.trimming import TRIMMED, Trimmer
from tests.simulation.real.watchdog import watched
from tests.simulation.real.znodes import Znodes
from tests.support.batches import iter_batches

REST_MS = 60_000
TRIAL_MS = 15_000
REPLAY_MS, CHURN_REPLAY_MS = 2_000, 500
"""The mean time between two comparisons of the coordinators with their logs."""
UNSYNCED = 0.25
"""The share of the seeds whose brokers have syncs turned off."""
VARIED = {
    "replica.lag.time.max.ms": ("1500", "1500", "1500", "12000"),
    "replica.fetch.max.bytes": ("1048576", "1048576", "200"),
    "offsets.commit.timeout.ms": ("5000", "1000"),
}
"""What brokers are told, by the seed: followers that are given up late, and that need many requests to catch up;
coordinators that give up what they wrote before their members are gone."""


@dataclass(frozen=True)
class Plan:
    """What is not left to the seed. `faults` are the numbers of the faults that happen, None for all; `steps` are how
    many each client does, without a limit for those that are not named; `only` is the one kind of fault that
    happens, to look closely at what is rare among all; with `has_shares`, share groups replace the other groups;
    with `has_churn`, the clients of `churn.py` replace them and most producers; without `has_replays`, the
    coordinators are not compared with their logs."""

    brokers: int = 3
    duration_ms: int = 14_000
    faults: frozenset[int] | None = None
    steps: tuple[tuple[str, int], ...] = ()
    config: dict[str, str] = field(default_factory=dict)
    only: str | None = None
    has_shares: bool = False
    has_churn: bool = False
    has_replays: bool = True
    has_losses: bool = False
    """Whether brokers lose flushed data: see `losses.py`."""
    has_hangs: bool = False
    """Whether disks hang: see `hangs.py`."""
    sends_ahead: bool = False
    """Whether the clients of `ahead.py` replace the other producers and the groups."""
    has_full_disks: bool = False
    """Whether disks reach their reserves: see `full_disks.py`."""
    has_blackouts: bool = False
    """Whether all machines lose their power at once: see `blackouts.py`."""


ONE_BROKER = Plan(
    1,
    6_000,
    config={
        SYNCS: "true",
        "min.insync.replicas": "1",
        "default.replication.factor": "1",
        "offsets.topic.replication.factor": "1",
        "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1",
    },
)
SHARE_GROUPS = Plan(has_shares=True)
CHURN = Plan(has_churn=True)
LOSSES = Plan(has_losses=True)
AHEAD = Plan(sends_ahead=True)


@dataclass
class Outcome:
    seed: int
    trace: list[str]
    problem: str | None
    faults: list[int]
    steps: dict[str, int]
    acked: int
    committed: int
    switches: int
    frames: int
    inline_requests: Counter[int] = field(default_factory=Counter)
    queued_requests: Counter[int] = field(default_factory=Counter)
    error: Exception | None = None
    """The exception that `problem` describes."""
    grouped_requests: Counter[int] = field(default_factory=Counter)
    shares: Counter[str] = field(default_factory=Counter)
    """See `ShareScenario.counts`."""
    churn: Counter[str] = field(default_factory=Counter)
    """See `ChurnScenario.counts`."""
    replayed: Counter[str] = field(default_factory=Counter)
    """See `Replays.counts`."""
    losses: Counter[str] = field(default_factory=Counter)
    """The preludes and damages that happened."""
    hangs: Counter[str] = field(default_factory=Counter)
    ahead: Counter[str] = field(default_factory=Counter)
    """See `AheadScenario.counts`."""
    full_disks: Counter[str] = field(default_factory=Counter)
    blackouts: Counter[str] = field(default_factory=Counter)


class Run:
    """Makes what the seed says happen."""

    def __init__(self, cluster: Cluster, plan: Plan) -> None:
        self.cluster = cluster
        self.plan = plan
        self.history = History(cluster.note)
        self.groups = GroupHistory(self.history, cluster.runtime)
        where = state_of_group(CONSUMERS)
        self.consumers = ConsumerHistory(self.history, cluster.runtime, lambda: self.znodes.tenures.get(where, []))
        self.tables = TableHistory(self.history)
        self.clients: list[Client] = []
        self.readers: list[Reader] = []
        self.shares: shares.ShareScenario | None = None
        self.churn: churn.ChurnScenario | None = None
        self.losses: Losses | None = None
        self.hangs: hangs.Hangs | None = None
        self.ahead: ahead.AheadScenario | None = None
        self.full_disks: full_disks.FullDisks | None = None
        self.blackouts: blackouts.Blackouts | None = None

    def go(self) -> None:
        cluster, rng = self.cluster, Random(f"{self.cluster.seed} run")
        control = ControlHistory(self.history)
        cluster.net.taps.append(control)
        self.znodes = Znodes(cluster.zookeeper, self.history, control, self.groups.now, cluster.end_offset)
        cluster.runtime.watchers.append(self.znodes.check)
        cluster.runtime.watchers.append(Absences(cluster, self.znodes, self.history).check)
        cluster.runtime.watchers.append(KeptDecisions(cluster, self.history).check)
        cluster.runtime.watchers.append(Subscriptions(cluster, self.history).check)
        self.replicas = Replicas(cluster, self.znodes, self.history)
        if not self.plan.has_losses:
            cluster.runtime.watchers.append(self.replicas.check)
        cluster.net.taps.append(KnownTopics(cluster, self.znodes, self.history))
        self.replays = Replays(cluster, self.history, CHURN_REPLAY_MS if self.plan.has_churn else REPLAY_MS)
        cluster.config = {name: rng.choice(values) for name, values in VARIED.items()} | self.plan.config
        cluster.config[ACKS_UPGRADE] = None
        if Random(f"{cluster.seed} syncs").random() < UNSYNCED:
            cluster.config = {SYNCS: "false"} | cluster.config
        cluster.descriptors = rng.choice((12, 1_000))
        if self.plan.has_shares:
            cluster.config = shares.CONFIG | cluster.config
            self.shares = shares.ShareScenario(cluster, self.znodes, self.history)
        repertoire = shares.REPERTOIRE if self.plan.has_shares else None
        if self.plan.has_churn:
            cluster.config = churn.CONFIG | cluster.config
            self.churn = churn.ChurnScenario(cluster, self.znodes, self.history)
            repertoire = self.churn.repertoire
        if self.plan.has_losses:
            self.losses, self.znodes.has_losses = Losses(cluster, self.znodes), True
            repertoire = self.losses.repertoire
        if self.plan.has_hangs:
            cluster.config = hangs.CONFIG | cluster.config
            self.hangs = hangs.Hangs(cluster, self.history)
            repertoire = self.hangs.repertoire
        if self.plan.sends_ahead:
            self.ahead = ahead.AheadScenario(cluster, self.history)
            repertoire = self.ahead.repertoire
        if self.plan.has_full_disks:
            cluster.config = full_disks.CONFIG | cluster.config
            self.full_disks = full_disks.FullDisks(cluster, self.history)
            repertoire = self.full_disks.repertoire
        if self.plan.has_blackouts:
            cluster.config[SYNCS] = "true"
            self.blackouts = blackouts.Blackouts(cluster)
            repertoire = self.blackouts.repertoire
        self.faults = Faults(cluster, self.znodes, self.plan.faults, self.plan.only, repertoire)
        cluster.start()
        admin = Admin(cluster, "admin", self.history)
        admin.start()
        if not cluster.runtime.run(lambda: admin.done, 30_000):
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, "the topics were not created")
        if self.shares is not None:
            self.shares.prepare(30_000)
        if self.churn is not None:
            self.churn.prepare(30_000)
        self._start_clients()
        if self.plan.has_replays:
            self.replays.start()
        cluster.lossy_zookeeper = rng.choice((0.01, 0.01, 0.1))
        cluster.net.break_probability = rng.choice((0.0, 0.002, 0.01, 0.02))
        cluster.net.slowest_ms = rng.choice((2.0, 10.0, 60.0))
        end = cluster.runtime.now_ms() + self.plan.duration_ms
        if self.losses is not None:
            cluster.runtime.run_for(rng.randint(1_000, 3_000))  # so that there are segments to lose
            self.faults.first(LOSS)
        if self.ahead is not None:
            cluster.runtime.run_for(1_000)  # so that the coordinators have loaded
            self.faults.first(ahead.HANDOVER)
        if self.full_disks is not None:
            self.faults.first(full_disks.FILL)
        if self.blackouts is not None:
            cluster.runtime.run_for(1_000)  # so that the logs have joined their journals
            self.faults.first(blackouts.POWER_CUT)
        while cluster.runtime.now_ms() < end:
            self.faults.next()
        if self.hangs is not None:
            self.hangs.wait_over()
        if self.full_disks is not None:
            self.full_disks.wait_over()
        self._rest()

    def _start_clients(self) -> None:
        cluster, history = self.cluster, self.history
        if self.ahead is not None:
            self.clients += [*self.ahead.clients, Operator(cluster, "o1", history), DiskMover(cluster, "d1", history)]
            self._add_readers()
        elif self.churn is None:
            self._add_clients()
        else:
            if len(cluster.brokers) >= 3:
                self.clients.append(Operator(cluster, "o1", history))
            self.clients += [*self.churn.clients, *self.churn.members]
            self.readers += [Reader(cluster, f"r-bank-{each}", history, "bank", each, 1) for each in range(PARTITIONS)]
        limits = dict(self.plan.steps)
        for client in (*self.clients, *self.readers):
            client.limit = limits.get(client.name)
            client.start()

    def _add_clients(self) -> None:
        cluster, history, several = self.cluster, self.history, len(self.cluster.brokers) >= 3
        self.clients += [Producer(cluster, "p1", history), WideProducer(cluster, "p2", history)]
        self.clients.append(TableWriter(cluster, "k1", self.tables))
        self.clients.append(Trimmer(cluster, "w1", history))
        self.clients.append(DiskMover(cluster, "d1", history))
        for partition in range(PARTITIONS):
            self.clients.append(TableReader(cluster, f"r-table-{partition}", self.tables, partition))
        if several:
            self.clients.append(Transactions(cluster, "t1", history))
            self.clients.append(Operator(cluster, "o1", history))
        if self.shares is not None:
            self.clients += [shares.Bursts(cluster, "b1", history), *self.shares.members]
        elif several:
            for number in (1, 2, 3):
                self.clients.append(CrowdMember(cluster, f"x{number}", history))
                self.clients.append(Member(cluster, f"m{number}", self.groups))
                self.clients.append(ConsumerMember(cluster, f"c{number}", self.consumers))
        self._add_readers()
        if several:
            self.readers[0].group = "g"

    def _add_readers(self) -> None:
        cluster, history = self.cluster, self.history
        for partition in range(PARTITIONS):
            for topic, isolation in (("queue", 0), ("bank", 1)):
                self.readers.append(Reader(cluster, f"r-{topic}-{partition}", history, topic, partition, isolation))

    def steps(self) -> dict[str, int]:
        """How many each client has begun."""
        return {client.name: client.steps for client in (*self.clients, *self.readers)}

    # -- rest ----------------------------------------------------------------------------------------------------------

    def _rest(self) -> None:
        cluster = self.cluster
        cluster.note("no more faults")
        cluster.net.break_probability = 0.0
        cluster.net.slowest_ms = 2.0
        cluster.net.watch_delay_ms.clear()
        cluster.disk.failing.clear()
        cluster.heal()
        for broker in cluster.brokers.values():
            if broker.up and broker.process.paused:
                cluster.runtime.resume(broker.process)
        self._await("brokers", lambda: all(map(self._is_back, cluster.brokers.values())))
        self.faults.last()
        cluster.lossy_zookeeper = 0.0
        consumers = [each for each in self.clients if isinstance(each, ConsumerMember)]
        scenario = self.shares or self.churn
        lasting = [] if scenario is None else scenario.members
        self._end([each for each in self.clients if each not in (*consumers, *lasting)])
        if self.shares is not None:
            self.shares.calm()
        if self.churn is not None:
            self.churn.finish(REST_MS)
            self._end(lasting)
        self._await(
            "consumers",
            lambda: self.consumers.is_owned() or all(each.is_over() for each in consumers),
            lambda: f"nobody has {self.consumers.unowned()}",
        )
        self._end(consumers)
        self._await_replicas()
        if self.ahead is not None:
            self.ahead.finish(REST_MS)
            self._await_replicas()
        spare = all(len(self.znodes.replicas("queue", partition)) >= 3 for partition in range(PARTITIONS))
        if spare and self.churn is None and Random(f"{cluster.seed} trial").random() < 0.5:
            self._try_without_one()
        self._await("readers", lambda: all(map(self._is_at_end, self.readers)), lambda: self._behind(self.readers))
        again = [
            LastReader(cluster, f"{each.name}-again", self.history, each.topic, each.partition, each.isolation)
            for each in self.readers
        ]
        again += [LastReader(cluster, f"r-{TRIMMED}-{each}", self.history, TRIMMED, each) for each in range(PARTITIONS)]
        tables = [LastTableReader(cluster, f"table-{each}-again", self.tables, each) for each in range(PARTITIONS)]
        offsets = [
            Offsets(cluster, "offsets-again", self.groups),
            Offsets(cluster, "consumers-again", self.consumers, CONSUMERS),
        ]
        for last in (*again, *tables, *offsets) if len(cluster.brokers) >= 3 else (*again, *tables):
            last.start()
        self._await("readers", lambda: all(map(self._is_at_end, again)), lambda: self._behind(again))
        self._await("readers of tables", lambda: all(each.done for each in tables))
        self._await("offsets", lambda: all(each.done for each in offsets) or len(cluster.brokers) < 3)
        if self.history.offsets:
            stable = LastStableOffset(cluster, "tellers-again", self.history)
            stable.start()
            self._await("offsets of transactions", lambda: stable.done)
        self.history.check_end(PARTITIONS)
        if self.shares is not None:
            self.shares.finish(lambda where: max(log.log_end_offset for log in self._logs(*where)), REST_MS)
        self._await("replicas", lambda: self.replicas.unrest() is None, self.replicas.unrest)
        self.znodes.check_end()
        self._compare_replicas()
        if self.plan.has_replays:
            self.replays.finish(REST_MS)

    def _end(self, clients: Sequence[Client]) -> None:
        for client in clients:
            client.stopping = True
        self._await("clients", lambda: all(client.done for client in clients))

    def _await_replicas(self) -> None:
        self._await("replicas", lambda: self.znodes.unrest() is None and self._is_quiet(), self.znodes.unrest)

    def _try_without_one(self) -> None:
        """What is at rest bears the loss of a broker, soon."""
        cluster = self.cluster
        broker = Random(f"{cluster.seed} without").choice(list(cluster.brokers.values()))
        cluster.note(f"everything is quiet, and {broker.host} is killed")
        broker.kill()
        writer = Producer(cluster, "p3", self.history)
        writer.limit = 6
        writer.start()
        if not cluster.runtime.run(lambda: writer.done, TRIAL_MS):
            raise InvariantBroken(
                Invariant.CLIENTS_PROGRESS, f"without {broker.host} nothing is acknowledged within {TRIAL_MS} ms"
            )
        self._await("brokers", lambda: all(map(self._is_back, cluster.brokers.values())))
        self._await_replicas()

    def _is_back(self, broker: SimBroker) -> bool:
        if broker.crippled:
            broker.kill()
        if isinstance(broker.failed, LogError) and not isinstance(broker.failed, StorageError):
            raise InvariantBroken(
                Invariant.RESTART, f"{broker.host} can't start from its files: {self.cluster.shown(str(broker.failed))}"
            )
        if not broker.up:
            broker.start()
        return broker.serving

    def _is_at_end(self, reader: Reader) -> bool:
        where = self._logs(reader.topic, reader.partition)
        return bool(where) and reader.offset >= max(log.log_end_offset for log in where)

    def _behind(self, readers: Sequence[Reader]) -> str:
        found = []
        for each in readers:
            ends = [log.log_end_offset for log in self._logs(each.topic, each.partition)]
            if not self._is_at_end(each):
                found.append(f"{each.name} is at {each.offset} of {ends}")
        return ", ".join(found)

    def _logs(self, topic: str, partition: int) -> list[Any]:
        """Those of its replicas. Who was away when a partition left it keeps its log, as with Apache Kafka."""
        return [
            log
            for number in self.znodes.replicas(topic, partition)
            if (broker := self.cluster.brokers[number]).serving and broker.server is not None
            for is_future in (False, True)
            if (log := broker.server.log_manager.get_log(TopicPartition(topic, partition), is_future)) is not None
        ]

    def _is_quiet(self) -> bool:
        """No log longer than another, and as many as there are replicas."""
        for topic in TOPICS:
            for partition in range(PARTITIONS):
                logs = self._logs(topic, partition)
                if len(logs) != len(self.znodes.replicas(topic, partition)):
                    return False
                if len({log.log_end_offset for log in logs}) != 1:
                    return False
        return True

    def _await(self, what: str, condition: Callable[[], bool], why: Callable[[], str | None] = lambda: None) -> None:
        if not self.cluster.runtime.poll(condition, REST_MS):
            invariant = Invariant.REPLICAS_RECOVER if what in ("brokers", "replicas") else Invariant.CLIENTS_PROGRESS
            raise InvariantBroken(invariant, f"a minute after the last fault: no rest among the {what}: {why() or ''}")

    def _compare_replicas(self) -> None:
        for topic in TOPICS:
            for partition in range(PARTITIONS):
                found = set()
                if topic == TABLE:
                    compare_tables(self._logs(topic, partition), f"{topic}-{partition}")
                    continue
                first = self.history.kept_from.get((topic, partition), 0)
                for log in self._logs(topic, partition):
                    data = b"".join(each.read_bytes() for each in sorted(Path(log.directory).glob("*.log")))
                    batches = iter_batches(memoryview(data))
                    found.add(b"".join(batch.view for batch in batches if batch.last_offset >= first))
                if len(found) > 1:
                    raise InvariantBroken(Invariant.REPLICAS_AGREE, f"the replicas of {topic}-{partition} differ")


def run(seed: int, plan: Plan | None = None) -> Outcome:
    """Run one seed in a directory of its own, which is gone afterwards. Lines of the log are not written."""
    thresholds = gc.get_threshold()
    gc.set_threshold(500_000)  # frequent collections take a tenth of a run's time
    try:
        return _run(seed, plan or Plan())
    finally:
        gc.collect()
        gc.set_threshold(*thresholds)


def freeze_modules() -> None:
    """For a process that only simulates: keep the product's modules out of the collection after each run."""
    import_handlers()
    gc.freeze()


def _run(seed: int, plan: Plan) -> Outcome:
    directory = Path(tempfile.mkdtemp(prefix="sim-", dir="/dev/shm" if Path("/dev/shm").is_dir() else None))
    disabled = logging.root.manager.disable
    logging.disable(logging.CRITICAL)
    cluster = Cluster(seed, directory, plan.brokers, plan.config)
    one = Run(cluster, plan)
    problem = failure = None
    try:
        with cluster, watched(cluster.runtime):
            try:
                one.go()
            except Exception as error:
                failure, problem = error, f"{type(error).__name__}: {error}"
                cluster.note(problem)
    finally:
        logging.disable(disabled)
        shutil.rmtree(directory, ignore_errors=True)
    committed = sum(state == "committed" for state in one.history.transactions.values())
    return Outcome(
        seed, cluster.trace, problem, one.faults.happened, one.steps(), one.history.acked, committed,
        cluster.runtime.switches, cluster.net.frames, cluster.net.inline_requests, cluster.net.queued_requests, failure,
        cluster.net.grouped_requests, Counter() if one.shares is None else one.shares.counts,
        Counter() if one.churn is None else one.churn.counts, one.replays.counts,
        Counter() if one.losses is None else one.losses.counts, Counter() if one.hangs is None else one.hangs.counts,
        Counter() if one.ahead is None else one.ahead.counts,
        Counter() if one.full_disks is None else one.full_disks.counts,
        Counter() if one.blackouts is None else one.blackouts.counts,
    )  # fmt: skip
