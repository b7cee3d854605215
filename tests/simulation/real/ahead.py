"""The scenario in which clients send requests ahead, and leaders change while several of them await replication."""

from __future__ import annotations

from collections import Counter
from random import Random

from odradek.broker.requests import read_ahead
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.producers.entry import NUM_BATCHES_TO_RETAIN
from odradek.log.topic_partition import TopicPartition
from odradek.network.server.requests.request import Request
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.ahead_clients import (
    AheadClient,
    Committer,
    IdempotentProducer,
    PlainProducer,
    TransactionalProducer,
)
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.history import History
from tests.simulation.real.runtime import Process
from tests.simulation.real.stories import STORIES, Repertoire, TakeAway, is_healthy

DEPTH = "odradek.max.in.flight.writes.per.connection"
HANDOVER = "handover"
CALM_BURSTS = 3


class AheadScenario:
    """Create it before the brokers start, run `clients` among the faults, and call `finish` at rest. It is a `Tap`."""

    response_apis = ()

    def __init__(self, cluster: Cluster, history: History) -> None:
        self.counts: Counter[str] = Counter()
        """The greatest depth, and for each client the changes of leader that found it at a depth above 1."""
        self._plain = PlainProducer(cluster, "plain", history)
        self._committer = Committer(cluster, "committer", history)
        self._transactional = TransactionalProducer(cluster, "transactional", history)
        idempotent = IdempotentProducer(cluster, "idempotent", history)
        self.clients = [self._plain, idempotent, self._transactional, self._committer]
        self.repertoire = Repertoire(
            (*STORIES, *[HANDOVER] * len(STORIES)), ("queue", "bank", OFFSETS_TOPIC), {HANDOVER: self._handover}
        )
        self._cluster = cluster
        self._by_name = {client.name: client for client in self.clients}
        self._ahead: dict[AheadClient, tuple[Request, SimBroker, TopicPartition]] = {}
        """Each client's last request that a leader has started, while an earlier one is still unanswered."""
        rng = Random(f"{cluster.seed} ahead")
        if rng.random() < 0.25:
            cluster.config = {DEPTH: str(rng.randint(2, 7))} | cluster.config
        if rng.random() < 0.25:
            cluster.patch(read_ahead, "MAX_BYTES", 50_000)  # about eight requests
        cluster.net.taps.append(self)
        cluster.runtime.watchers.append(self._count_changes)

    def asked(self, process: Process, request: Request) -> None:
        client, depth = self._by_name.get(request.header.client_id), len(request.link.flow.owed)
        if client is None or depth < 2:
            return
        broker = process.broker
        self.counts["depth"] = max(depth, self.counts["depth"])
        if depth > broker.server.context.config.get_int(DEPTH) or (
            client is self._transactional and depth > NUM_BATCHES_TO_RETAIN
        ):
            detail = f"{broker.host} has started {depth} unanswered requests of {client.name}"
            self._cluster.runtime.fail(InvariantBroken(Invariant.READ_AHEAD, detail))
        if self._cluster.leads(client.target, broker.id):
            self._ahead[client] = request, broker, client.target

    def _count_changes(self) -> None:
        """The connections of a killed broker stay as they were at its death."""
        for client, (request, broker, partition) in list(self._ahead.items()):
            owed = request.link.flow.owed
            if request not in owed[1:]:
                del self._ahead[client]
            elif not self._cluster.leads(partition, broker.id):
                del self._ahead[client]
                self._cluster.note(f"{broker.host} loses {partition}, and owes {client.name} {len(owed)} responses")
                self.counts[f"{client.name} ahead at a change of leader"] += 1

    def _handover(self, take_away: TakeAway, rng: Random) -> bool:
        """A leader that has read ahead stops hearing from some followers, and then goes."""
        cluster, client = self._cluster, rng.choice(self.clients)
        if not cluster.runtime.run(lambda: client in self._ahead and is_healthy(self._ahead[client][1]), 3_000):
            return True  # time has passed
        _, leader, partition = self._ahead[client]
        others = [each.host for each in cluster.brokers.values() if each is not leader]
        silent = rng.sample(others, rng.randint(1, len(others)))
        cluster.note(f"{leader.host}, which has read ahead for {partition}, no longer hears {silent}")
        for host in silent:
            cluster.cut(host, leader.host)
        cluster.runtime.run_for(rng.randint(0, 800))
        if rng.random() < 0.3:
            self._disconnect(rng.choice(self.clients))
        if is_healthy(leader):
            take_away(rng.choice(("expire", "expire", "stop", "kill", "pause")), leader)
        cluster.runtime.run_for(rng.randint(0, 200))
        cluster.heal()
        return True

    def _disconnect(self, client: AheadClient) -> None:
        if client in self._ahead:
            self._cluster.note(f"{client.name} loses a connection on which it is ahead")
            request, *_ = self._ahead.pop(client)
            request.link.transport.link.reset()

    def finish(self, limit_ms: int) -> None:
        """No response to a few more bursts may be late, and then no broker may count memory for any request.

        A restart hides a leak, so each of the two clients loses one more connection while it is ahead.
        """
        cluster, due = self._cluster, [self._plain] * CALM_BURSTS + [self._committer] * CALM_BURSTS

        def send() -> None:
            while due:
                client = due[0]
                client.stopping, client.is_calm = False, True
                client.until(client.step)
                del due[0]

        def used() -> dict[str, int]:
            serving = (each for each in cluster.brokers.values() if each.serving)
            return {each.host: each.server.context.read_ahead.memory.used for each in serving}

        self._ahead.clear()
        cluster.spawn(Process("calm"), send, "calm")
        for client in (self._plain, self._committer):
            cluster.runtime.run(lambda each=client: each in self._ahead or each not in due, limit_ms)
            self._disconnect(client)
        if not cluster.runtime.run(lambda: not due, limit_ms):
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, f"at rest the bursts of {due[0].name} fail")
        if not cluster.runtime.poll(lambda: not any(used().values()), limit_ms):
            raise InvariantBroken(Invariant.READ_AHEAD, f"at rest the brokers still count these bytes: {used()}")
