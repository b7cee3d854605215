"""The churn scenario: members, protocols, groups, offsets and topics come and go on a cluster with `kafka4`."""

from __future__ import annotations

from collections import Counter
from random import Random

from odradek.broker.coordinators.groups.consumer.migration import Migration
from odradek.controller.topic_names import OFFSETS_TOPIC, TRANSACTION_TOPIC
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real import migrants
from tests.simulation.real.brokers import Cluster, partition_of_group
from tests.simulation.real.client import PARTITIONS, Client
from tests.simulation.real.group_history import GroupHistory
from tests.simulation.real.history import History
from tests.simulation.real.known_topics import MetadataPoller
from tests.simulation.real.members import TOPIC, Offsets
from tests.simulation.real.migrants import Migrant
from tests.simulation.real.recreation import GROUPS, RECREATED, Bookkeeper, Incarnations, Recreator
from tests.simulation.real.stories import STORIES, Repertoire, TakeAway, is_healthy
from tests.simulation.real.version_2 import Version2Transactions
from tests.simulation.real.znodes import Znodes

CONFIG = {"odradek.initial.features": "kafka4"}
RECREATION = "recreation"
KINDS = (*STORIES, *[RECREATION] * 6, *["controller restarts"] * 2)


class ChurnScenario:
    """`prepare`, then `clients` and `members` among the faults, and `finish` once the clients have ended."""

    def __init__(self, cluster: Cluster, znodes: Znodes, history: History) -> None:
        self.counts: Counter[str] = Counter()
        self.clients: list[Client] = []
        self.members: list[Migrant] = []
        self.repertoire = Repertoire(
            KINDS,
            ("bank", OFFSETS_TOPIC, OFFSETS_TOPIC, TRANSACTION_TOPIC),
            {RECREATION: self._recreation},
        )
        self._cluster = cluster
        self._znodes = znodes
        self._history = history
        self._commits = GroupHistory(history, cluster.runtime)
        self._incarnations = Incarnations(znodes, history, self.counts)
        self._recreator = Recreator(cluster, "recreator", history)

    def prepare(self, limit_ms: int) -> None:
        """Create the topic that will be recreated, and the clients."""
        cluster, history, incarnations = self._cluster, self._history, self._incarnations
        first = Recreator(cluster, "creator", history)
        first.limit = 0
        first.start()
        if not cluster.runtime.run(lambda: first.done, limit_ms):
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, f"{RECREATED} was not created")
        self.clients += [
            self._recreator,
            Version2Transactions(cluster, "t1", history, incarnations, offsets_chance=0.5),
            Version2Transactions(cluster, "t2", history, incarnations, offsets_chance=0),
            *(Bookkeeper(cluster, group, history, incarnations, group) for group in GROUPS),
            *(MetadataPoller(cluster, f"poller{each}", history, each, "queue") for each in cluster.brokers),
        ]
        self._count_calls("upgrades", Migration, "_dismiss")
        self._count_calls("downgrades", Migration, "_classic")
        (topic_id,) = self._znodes.topic_ids[TOPIC]
        self.members += [
            Migrant(cluster, name, self._commits, topic_id, self.members, self.counts, is_static=name != "dynamic")
            for name in ("static1", "static2", "dynamic")
        ]

    def _count_calls(self, what: str, owner: type, name: str) -> None:
        method = getattr(owner, name)

        def counted(*arguments: object) -> object:
            self.counts[what] += 1
            return method(*arguments)

        self._cluster.patch(owner, name, counted)

    def finish(self, limit_ms: int) -> None:
        """The members stay until each partition has exactly one of them, and their offsets are fetched once more."""
        runtime, members = self._cluster.runtime, self.members
        since_ns = runtime.now_ns
        for member in members:
            member.is_calm = True

        def is_settled() -> bool:
            if any(each.done for each in members):
                return True  # its steps were limited
            held = sorted(partition for each in members for partition in each.held)
            return held == list(range(PARTITIONS)) and all(each.confirmed_ns > since_ns for each in members)

        if not runtime.run(is_settled, limit_ms):
            held = {each.name: sorted(each.held) for each in members}
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, f"a minute after the last fault the members hold {held}")
        last = Offsets(self._cluster, "migrants-again", self._commits, migrants.NAME)
        last.start()
        if not runtime.run(lambda: last.done, limit_ms):
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, f"the offsets of {migrants.NAME} cannot be fetched")
        self.counts["recreations"] = len(self._incarnations.ids) - 1

    def _recreation(self, take_away: TakeAway, rng: Random) -> bool:
        """A group's coordinator goes offline, and the topic is recreated before a successor has loaded the group."""
        cluster, ids = self._cluster, self._incarnations.ids
        replicas = self._znodes.replicas(RECREATED, 0)
        found = (cluster.coordinator_of(partition_of_group(group)) for group in rng.sample(GROUPS, len(GROUPS)))
        broker = next((each for each in found if each is not None and each.id not in replicas), None)
        if broker is None or not is_healthy(broker) or not take_away(rng.choice(("kill", "kill", "pause")), broker):
            return False
        before, self._recreator.due_ms = len(ids), 0
        self.counts["recreations offline"] += cluster.runtime.run(lambda: len(ids) > before, 2_500)
        return True
