"""One broker at a time returns with less than it had: the next only after it has recovered.

A loss has a prelude, which brings the cluster to where it trusts that broker, and a damage. Other faults go on around
it, but none that loses data.
"""

from __future__ import annotations

import errno
from collections import Counter
from collections.abc import Callable, Iterator
from random import Random

from odradek.log.records.batch import HEADER_SIZE, MAGIC_OFFSET
from odradek.log.records.headers import walk_memory
from odradek.log.topic_partition import TopicPartition
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.files import Directory, File
from tests.simulation.real.stories import STORIES, Repertoire, TakeAway, is_healthy
from tests.simulation.real.znodes import Znodes, partition_of

LOSS = "loss"
STEP_MS = 12_000
PASSING = "passing-"
"""The topics that the operator creates and deletes throughout."""
OFFSET_CHECKPOINTS = (
    "replication-offset-checkpoint",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
)
UNCOMPACTED = ("queue", "bank", "work")
OWN_FILES = (".odradek_cleanshutdown", ".odradek_losses", "recorded-log-start")


def _partitions(disk: Directory) -> Iterator[tuple[Directory, str]]:
    for log_dir in disk.names.values():
        yield from ((log_dir, name) for name, node in sorted(log_dir.names.items()) if isinstance(node, Directory))


def _some_logs(disk: Directory, rng: Random, topics: tuple[str, ...] = ("",)) -> Iterator[tuple[Directory, list[str]]]:
    """Half of the partition directories, each with the base names of its segments."""
    for log_dir, name in _partitions(disk):
        log = log_dir.names[name]
        bases = sorted(each.removesuffix(".log") for each in log.names if each.endswith(".log"))
        if bases and name.startswith(topics) and rng.random() < 0.5:
            yield log, bases


def _remove_segment(log: Directory, base: str, rng: Random) -> None:
    """With its indexes, or without."""
    prefix = rng.choice((f"{base}.", f"{base}.log"))
    for name in [each for each in log.names if each.startswith(prefix)]:
        del log.names[name]


def wipe(disk: Directory, rng: Random) -> None:
    for name in rng.choice((sorted(disk.names), sorted(disk.names), [rng.choice(sorted(disk.names))])):
        del disk.names[name]


def lose_partitions(disk: Directory, rng: Random) -> None:
    for log_dir, name in list(_partitions(disk)):
        if rng.random() < 0.5:
            del log_dir.names[name]


def lose_tails(disk: Directory, rng: Random) -> None:
    for log, bases in _some_logs(disk, rng):
        last = rng.randrange(max(0, len(bases) - 3), len(bases))
        for base in bases[last + 1 :]:
            _remove_segment(log, base, rng)
        content = log.names[f"{bases[last]}.log"].durable
        log.names[f"{bases[last]}.log"] = File(content[: rng.randint(0, len(content))])


def lose_first_segments(disk: Directory, rng: Random) -> None:
    for log, bases in _some_logs(disk, rng):
        _remove_segment(log, bases[0], rng)


def change_segments(disk: Directory, rng: Random) -> None:
    """A segment, mostly the first, is emptied, cut or removed. The cleaner's gaps would hide it elsewhere."""
    for log, bases in _some_logs(disk, rng, UNCOMPACTED):
        base = rng.choice((bases[0], rng.choice(bases)))
        content = log.names[f"{base}.log"].durable
        if rng.random() < 0.3:
            _remove_segment(log, base, rng)
        else:
            log.names[f"{base}.log"] = File(content[: rng.choice((0, rng.randint(0, len(content))))])


def flip_bits(disk: Directory, rng: Random) -> None:
    """A bit of a record flips, mostly in the last segment, which a start after a crash reads."""
    for log, bases in _some_logs(disk, rng, UNCOMPACTED):
        name = f"{rng.choice((bases[-1], rng.choice(bases)))}.log"
        content = bytearray(log.names[name].durable)
        if headers := list(walk_memory(memoryview(bytes(content)))) if any(content[-HEADER_SIZE:]) else []:
            header = rng.choice(headers)
            content[header.position + rng.randrange(MAGIC_OFFSET, header.size)] ^= 1 << rng.randrange(8)
            log.names[name] = File(bytes(content))


def lose_checkpoints(disk: Directory, rng: Random) -> None:
    names = (*OFFSET_CHECKPOINTS, *OWN_FILES, "leader-epoch-checkpoint")
    for directory in (*disk.names.values(), *(log_dir.names[name] for log_dir, name in _partitions(disk))):
        for name in names:
            if name in directory.names and rng.random() < 0.5:
                del directory.names[name]


def change_checkpoints(disk: Directory, rng: Random) -> None:
    """Kafka's checkpoints get other offsets, and stay well-formed. In files with a checksum, a bit flips."""
    for log_dir in disk.names.values():
        logs = [name.rpartition("-") for name in sorted(log_dir.names) if name.rpartition("-")[2].isdecimal()]
        lines = [f"{topic} {number} {rng.choice((0, rng.randrange(150), 10**6))}\n" for topic, _, number in logs]
        log_dir.names[rng.choice(OFFSET_CHECKPOINTS)] = File(f"0\n{len(lines)}\n{''.join(lines)}".encode())
    for directory in (*disk.names.values(), *(log_dir.names[name] for log_dir, name in _partitions(disk))):
        for name in OWN_FILES:
            if name in directory.names and rng.random() < 0.3:
                content = bytearray(directory.names[name].durable)
                content[rng.randrange(len(content))] ^= 1 << rng.randrange(8)
                directory.names[name] = File(bytes(content))


Damage = Callable[[Directory, Random], None]
DAMAGES: dict[str, Damage | None] = {
    "wiped disk": wipe,
    "earlier disk": None,
    "lost partitions": lose_partitions,
    "lost tails": lose_tails,
    "lost first segments": lose_first_segments,
    "changed segments": change_segments,
    "flipped bits": flip_bits,
    "lost checkpoints": lose_checkpoints,
    "changed checkpoints": change_checkpoints,
}
PRELUDES = ("any moment", "isolated", "failed disk", "last to stop", "others stop", "all killed", "stays away")
KINDS = (LOSS, *DAMAGES, *PRELUDES)
"""A fault of one of these kinds draws the rest."""


class Losses:
    def __init__(self, cluster: Cluster, znodes: Znodes) -> None:
        self._cluster = cluster
        self._znodes = znodes
        self._victim: SimBroker | None = None
        self.counts: Counter[str] = Counter()
        own = {kind: lambda take_away, rng, kind=kind: self._tell(kind, take_away, rng) for kind in KINDS}
        self.repertoire = Repertoire((*STORIES, *[LOSS] * 4 * len(STORIES)), own=own, is_losing=self.is_losing)

    def is_losing(self) -> bool:
        """Whether the last victim may still lack something."""
        if self._victim is not None and self._is_whole():
            self._victim = None
        return self._victim is not None

    def _is_whole(self) -> bool:
        brokers = self._cluster.brokers.values()
        if not all(map(is_healthy, brokers)) or any(each.crippled for each in brokers) or self._znodes.unrest():
            return False
        for path in self._znodes.states:
            tp = TopicPartition(*partition_of(path))
            replicas = [self._cluster.brokers[each] for each in self._znodes.replicas(*tp)]
            slots = [each.server.replica_manager.partitions.get(tp) for each in replicas]
            if any(slot is None or slot.log is None or slot.replica.state.doubt for slot in slots):
                return False
            if len({slot.log.log_start_offset for slot in slots}) > 1:
                return False
        return True

    def _tell(self, kind: str, _: TakeAway, rng: Random) -> bool:
        cluster = self._cluster
        cluster.heal()
        cluster.disk.failing.clear()
        if not cluster.runtime.poll(self._is_whole, 4_000):
            return False
        damage = kind if kind in DAMAGES else rng.choice(sorted(DAMAGES))
        prelude = kind if kind in PRELUDES else rng.choice(PRELUDES)
        victim, *others = rng.sample(list(cluster.brokers.values()), len(cluster.brokers))
        cluster.note(f"{victim.host} will lose data: {prelude}, {damage}")
        self._victim = victim
        self.counts.update((prelude, damage))
        disk = self._earlier_disk(victim, rng) if DAMAGES[damage] is None else None
        self._prelude(prelude, victim, others, rng)
        if disk is None:
            disk = cluster.disk.copy(victim.directory)
            DAMAGES[damage](disk, rng)
        cluster.disk.put(victim.directory, disk)
        cluster.disk.failing.clear()
        cluster.heal()
        if prelude == "stays away":
            self._await_leaders(victim, others)
        cluster.note(f"{victim.host} starts with its {damage}")
        victim.start()
        cluster.runtime.run_for(rng.choice((0, 1_000, 5_000)))
        for other in rng.sample(others, len(others)):
            if not other.up:
                other.start()
                cluster.runtime.run_for(rng.choice((0, 1_500)))
        return True

    def _earlier_disk(self, victim: SimBroker, rng: Random) -> Directory:
        """A copy of the running broker's disk, or of its disk after a clean stop.

        It lacks the topics that come and go: a broker leaves a log of another topic id to the operator.
        """
        cluster = self._cluster
        if rng.random() < 0.5:
            self._stop(victim)
        disk = cluster.disk.copy(victim.directory)
        for log_dir, name in list(_partitions(disk)):
            if name.startswith(PASSING):
                del log_dir.names[name]
        if not victim.up:
            victim.start()
            cluster.runtime.poll(self._is_whole, STEP_MS)
        cluster.runtime.run_for(rng.randint(300, 2_000))
        return disk

    def _prelude(self, prelude: str, victim: SimBroker, others: list[SimBroker], rng: Random) -> None:
        """Ends with the victim down."""
        cluster = self._cluster
        if prelude == "isolated":
            for other in others:
                cluster.cut(other.host, victim.host)
            cluster.runtime.run(lambda: any(each.isr == (victim.id,) for each in self._znodes.states.values()), 5_000)
        elif prelude == "failed disk":
            cluster.disk.failing[rng.choice(victim.log_dirs)] = errno.EIO
            cluster.runtime.run_for(rng.randint(100, 2_500))
        elif prelude == "all killed":
            for other in others:
                other.kill()
        elif prelude != "any moment":
            for other in others:
                self._stop(other)
        if prelude in ("last to stop", "stays away") or (prelude == "any moment" and rng.random() < 0.5):
            self._stop(victim)
        victim.kill()

    def _stop(self, broker: SimBroker) -> None:
        if broker.serving:
            self._cluster.note(f"stop {broker.host}")
            broker.stop()
            self._cluster.runtime.run(lambda: not broker.up, 3 * STEP_MS)
        broker.kill()

    def _await_leaders(self, victim: SimBroker, others: list[SimBroker]) -> None:
        """The good replicas suffice, if they stopped cleanly. A topic created meanwhile never had them in sync."""
        were_clean = all(each.stopped for each in others)
        for other in others:
            other.start()

        def leaderless() -> list[str]:
            states = self._znodes.states.items()
            return [path for path, state in states if state.leader in (-1, victim.id) and PASSING not in path]

        if not self._cluster.runtime.poll(lambda: not leaderless(), 2 * STEP_MS) and were_clean:
            raise InvariantBroken(Invariant.GOOD_REPLICAS_LEAD, f"without {victim.host}: {leaderless()}")
