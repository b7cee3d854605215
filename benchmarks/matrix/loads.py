"""A cell on running brokers: its topic, its clients, and the check of their results after every window."""

from __future__ import annotations

import random
import socket
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from benchmarks.matrix.cells import CATCH_UP_PARTITIONS, Cell
from benchmarks.matrix.groups import Member, committed, group_name, joined
from benchmarks.matrix.loop import Loop
from benchmarks.matrix.readers import Fetcher, Lag, PacedProducer, Rereader, Tailer
from benchmarks.matrix.records import batches
from benchmarks.matrix.writers import NO_PRODUCER, Committer, Producer, TransactionalProducer
from benchmarks.method.raw_topic import Brokers, RawTopic, raw_topic
from odradek.log.records.batch import HEADER_SIZE
from odradek.network.client.cluster_client import GROUP_COORDINATOR, TRANSACTION_COORDINATOR

MIN_PARTITIONS, MIN_TAILED_PARTITIONS = 12, 48
REQUESTS = 8
"""The number of different requests of a producer, which is also the length of its transactions."""
BACKLOG_BYTES = 2_000_000
"""In each partition of a catch-up cell."""


@dataclass(frozen=True)
class Sample:
    """One window. `amount` is in requests or MB, as the cell's unit says."""

    amount: float
    requests: int
    seconds: float
    broker_cpu_s: float
    client_cpu_s: float

    @property
    def rate(self) -> float:
        return self.amount / self.seconds


class Load:
    """The part that all kinds of cell share. Methods raise RuntimeError when the brokers do not do as expected."""

    def __init__(self, cell: Cell, brokers: Brokers, topic: RawTopic, stack: ExitStack) -> None:
        self.cell = cell
        self.topic = topic
        self.producers: list[Producer] = []
        self.fetchers: list[Fetcher] = []
        self._brokers = brokers
        self._stack = stack
        self._draw = random.Random(cell.name)
        self._led: dict[int, list[int]] = {}
        for number, each in sorted(topic.metadata.partitions.items()):
            self._led.setdefault(each.leader, []).append(number)
        self._loop = self._prepare()

    def window(self, seconds: float, compare_bytes: bool = False) -> Sample:
        """Run for about `seconds` and verify the result. `compare_bytes` makes consumers check record contents."""
        for each in self.fetchers:
            written = batches(self.cell.codec, self.cell.records)
            each.payloads = {batch[HEADER_SIZE:] for batch in written} if compare_bytes else None
        amount, requests = self._progress()
        broker_s, client_s, began = self._brokers.cpu_seconds(), time.process_time(), time.perf_counter()
        self._loop.run(seconds, self._is_behind)
        took, client_s = time.perf_counter() - began, time.process_time() - client_s
        broker_s = self._brokers.cpu_seconds() - broker_s
        self._verify()
        after = self._progress()
        return Sample(after[0] - amount, after[1] - requests, took, broker_s, client_s)

    @property
    def stored_bytes(self) -> int:
        return self.cell.replicas * sum(each.sent_bytes for each in self.producers)

    def _prepare(self) -> Loop:
        raise NotImplementedError

    def _progress(self) -> tuple[float, int]:
        count = sum(each.acknowledged for each in self.producers)
        return count, count

    def _is_behind(self) -> bool:
        return False

    def _verify(self) -> None:
        self.topic.expect_ends(self._ends())

    def _ends(self) -> Counter[int]:
        ends: Counter[int] = Counter()
        for each in self.producers:
            ends.update(each.offsets())
        return ends

    def _partitions(self, client: int) -> list[int]:
        """The partitions of the machine that a client uses. Lone replicas are all on one machine."""
        if self.cell.replicas == 1:
            return sorted(self.topic.metadata.partitions)
        return list(self._led.values())[client % len(self._led)]

    def _by_leader(self, partitions: Sequence[int]) -> Iterator[tuple[socket.socket, list[int]]]:
        """A new connection to each leader of these partitions, with those that it leads."""
        for leader, led in self._led.items():
            if own := [each for each in partitions if each in led]:
                yield self._connect(leader), own

    def _leaders(self, client: int) -> dict[int, socket.socket]:
        return {each: sock for sock, own in self._by_leader(self._partitions(client)) for each in own}

    def _connect(self, broker: int) -> socket.socket:
        return self.topic.connect(broker, self.cell.secured)

    def _fill(self, passes: int) -> None:
        """Write `passes` batches to every partition. This also waits for followers to start fetching."""
        pool = batches(self.cell.codec, self.cell.records)
        fillers = []
        for leader, partitions in self._led.items():
            requests = [{each: self._draw.choice(pool) for each in partitions} for _ in range(min(passes, REQUESTS))]
            fillers.append(Producer(self.topic.connect(leader), self.topic.name, requests))
        loop = Loop(fillers)
        for _ in range(passes):
            loop.run(0)
        self.producers += fillers

    def _requests(self, client: int) -> list[dict[int, bytes]]:
        """The requests of one producer, which differ in their partitions and batches."""
        pool = batches(self.cell.codec, self.cell.records, self.cell.delivery == "txn")
        choices = [self._draw.sample(self._partitions(client), self.cell.partitions) for _ in range(REQUESTS)]
        return [{partition: self._draw.choice(pool) for partition in each} for each in choices]

    def _identity(self) -> tuple[int, int]:
        return self.topic.producer_id() if self.cell.delivery else NO_PRODUCER

    def _join(self, shares: Sequence[Sequence[int]]) -> list[Member]:
        return self._stack.enter_context(joined(self.topic.client, group_name(self._draw), self.topic.name, shares))

    def _expect_committed(self, member: Member, offsets: dict[int, int]) -> None:
        if (found := committed(self.topic.client, member.group, member.topic, member.partitions)) != offsets:
            raise RuntimeError(f"{member.group} has the offsets {found}, acknowledged were {offsets}")


class Producing(Load):
    """Producers alone."""

    def _prepare(self) -> Loop:
        self._fill(1)
        producers = [self._producer(number) for number in range(self.cell.connections)]
        self.producers += producers
        return Loop(producers)

    def _producer(self, number: int) -> Producer:
        topic, sock, requests = self.topic, self._leaders(number), self._requests(number)
        if self.cell.delivery != "txn":
            return Producer(sock, topic.name, requests, self._identity())
        name = f"{group_name(self._draw)}-{topic.name}"
        identity = topic.producer_id(name)
        coordinator = self._connect(topic.client.coordinator(name, TRANSACTION_COORDINATOR).id)
        return TransactionalProducer(sock, coordinator, topic.name, requests, identity, name)


class Tailing(Load):
    """Producers, and groups whose members share all partitions. A request counts when every group has its records."""

    def _prepare(self) -> Loop:
        cell, topic = self.cell, self.topic
        self._fill(1)
        self._lag = Lag(cell.partitions * cell.records * cell.groups, cell.connections)
        producers = []
        for client in range(cell.connections):
            producers.append(PacedProducer(self._leaders(client), topic.name, self._requests(client), self._identity()))
            producers[-1].lag = self._lag
        self.producers += producers
        everything = [each for partitions in self._led.values() for each in partitions]
        shares = [everything[number :: cell.members] for number in range(cell.members)]
        members = [member for _ in range(cell.groups) for member in self._join(shares)]
        self._members = [(member, list(self._tailers(member))) for member in members]
        tailers = [each for _, own in self._members for each in own]
        self.fetchers += tailers
        return Loop(producers, tailers)

    def _tailers(self, member: Member) -> Iterator[Tailer]:
        """A member has a connection to each leader. Its first fetch opens the session."""
        for leader, partitions in self._led.items():
            if positions := {each: 0 for each in partitions if each in member.partitions}:
                tailer = Tailer(self._connect(leader), self.topic.metadata, positions, self.cell.records)
                tailer.lag = self._lag
                tailer.send()
                while tailer.receive() and not all(tailer.positions.values()):
                    tailer.send()
                tailer.send()
                yield tailer

    def _is_behind(self) -> bool:
        return self._lag.undelivered > 0

    def _verify(self) -> None:
        super()._verify()
        ends = self._ends()
        for member, tailers in self._members:
            positions = {partition: offset for each in tailers for partition, offset in each.positions.items()}
            if positions != {partition: ends[partition] for partition in member.partitions}:
                raise RuntimeError(f"a consumer is at {positions}, acknowledged were {dict(ends)}")
            self.topic.client.call_coordinator(member.group, GROUP_COORDINATOR, member.commit(positions))
            self._expect_committed(member, positions)


class CatchingUp(Load):
    """Consumers that read a backlog from the page cache."""

    def _prepare(self) -> Loop:
        cell = self.cell
        passes = BACKLOG_BYTES // len(batches(cell.codec, cell.records)[0]) + 1
        self._fill(passes)
        readers = []
        for client in range(cell.connections):
            for sock, partitions in self._by_leader(self._draw.sample(self._partitions(client), cell.partitions)):
                readers.append(Rereader(sock, self.topic.metadata, partitions, cell.records, passes * cell.records))
        self.fetchers += readers
        return Loop(readers)

    def _progress(self) -> tuple[float, int]:
        return sum(each.received_bytes for each in self.fetchers) / 1e6, sum(each.responses for each in self.fetchers)


class Committing(Load):
    """Groups of one member that commit continuously."""

    def _prepare(self) -> Loop:
        self.committers = []
        for _ in range(self.cell.connections):
            (member,) = self._join([self._draw.sample(list(self.topic.metadata.partitions), self.cell.partitions)])
            self.committers.append(Committer(self._connect(self.topic.client.coordinator(member.group).id), member))
        return Loop(self.committers)

    def _progress(self) -> tuple[float, int]:
        count = sum(each.acknowledged for each in self.committers)
        return count, count

    def _verify(self) -> None:
        for each in self.committers:
            self._expect_committed(each.member, dict.fromkeys(each.member.partitions, each.acknowledged))


_LOADS = {"produce": Producing, "tail": Tailing, "catchup": CatchingUp, "commit": Committing}


def _assignment(cell: Cell, machine: Sequence[int]) -> list[list[int]]:
    """Each machine leads more partitions than a request covers, so that requests differ.

    The brokers of `machine` share the lone replicas equally.
    """
    if cell.kind == "catchup":
        each = max(CATCH_UP_PARTITIONS // cell.replicas, cell.partitions)
    else:
        total = max(MIN_TAILED_PARTITIONS, cell.members) if cell.kind == "tail" else MIN_PARTITIONS
        each = max(-(-total // cell.replicas), cell.partitions * 6 // 5)
    if cell.replicas == 1:
        return [[machine[number * len(machine) // each]] for number in range(each)]
    brokers = range(cell.replicas)
    return [[(number + step) % cell.replicas for step in brokers] for number in range(each * cell.replicas)]


@contextmanager
def loaded(cell: Cell, brokers: Brokers) -> Iterator[Load]:
    """The cell on a new topic, which is deleted at the end."""
    configs = {
        "cleanup.policy": "compact" if cell.compacted else "delete",
        "min.insync.replicas": str(min(2, cell.replicas)),
    }
    with (
        raw_topic(brokers, configs=configs, assignment=_assignment(cell, brokers.machine)) as topic,
        ExitStack() as stack,
    ):
        yield _LOADS[cell.kind](cell, brokers, topic, stack)
