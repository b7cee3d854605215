"""Version 2 transactions, static members that change protocol, a recreated topic, and a watch on Metadata."""

from __future__ import annotations

import contextlib
import random
import subprocess
import threading
from collections import Counter
from collections.abc import Mapping, Sequence

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.offset_delete import (
    OffsetDeleteRequest,
    OffsetDeleteRequestPartition,
    OffsetDeleteRequestTopic,
)
from odradek.timer.polling import wait_until
from tests.campaign.checker import Found, History, Place, Position, check
from tests.campaign.version_2 import BANK, Version2Bank, Version2Producer, call, stable_offset
from tests.campaign.workloads import ONCE, PARTITIONS, committed_legs
from tests.clients.group_harness import MemberProcess, Members, names
from tests.support import wire
from tests.support.cluster import CLOCK, Broker, Cluster

CHURN_SETTINGS = {
    "group.consumer.min.session.timeout.ms": "6000",
    "group.consumer.session.timeout.ms": "6000",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "group.consumer.heartbeat.interval.ms": "500",
}
MIGRANTS, LEDGER = "migrants", "ledger"
INSTANCES = ("static-1", "static-2")


class ChurnLoad:
    """For a cluster with `kafka4`. `problems` grows during the run."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.counts: Counter[str] = Counter()
        self.problems: list[str] = []
        self._cluster = cluster
        self._rng = random.Random(seed)
        self._stopping = threading.Event()
        cluster.create_topic(BANK, [self._rng.sample(range(len(cluster.brokers)), 3) for _ in range(2)], min_isr=2)
        self._bank = Version2Bank(cluster, seed)
        self._members = Members(cluster.bootstrap)
        self._running: dict[str, MemberProcess] = {}
        self._migrator = threading.Thread(target=self._migrate, args=(random.Random(seed + 1),), daemon=True)
        self._topic, self._replica = "", -1
        """The topic that is recreated in this round, and its broker."""

    def start(self) -> None:
        """Returns once both members have partitions."""
        self._restart(INSTANCES, "classic")
        self._wait_balanced()
        watchers = [threading.Thread(target=self._watch, args=(each,), daemon=True) for each in self._cluster.brokers]
        for thread in (self._bank, self._migrator, *watchers):
            thread.start()

    # -- Metadata ------------------------------------------------------------------------------------------------------

    def _watch(self, broker: Broker) -> None:
        """Every broker has served the topic before the first fault."""
        request = MetadataRequest(topics=[MetadataRequestTopic(name=ONCE)], allow_auto_topic_creation=False)
        while not self._stopping.wait(0.02):
            with contextlib.suppress(OSError), wire.connected(broker, "watcher") as connection:
                while not self._stopping.is_set():
                    (topic,) = connection.call(request, 12, 10_000).topics
                    if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                        self.problems.append(f"broker {broker.broker_id} reports {ONCE} as unknown")
                        return
                    self._stopping.wait(0.1)

    # -- static members ------------------------------------------------------------------------------------------------

    def _migrate(self, rng: random.Random) -> None:
        """Among faults a leave may be lost, and the successor then fails; the next restart replaces it."""
        while not self._stopping.wait(rng.uniform(1, 5)):
            self._restart_and_wait(rng.choice(INSTANCES), rng.choice(("classic", "consumer")))

    def _restart_and_wait(self, instance: str, protocol: str) -> None:
        self._restart([instance], protocol)
        wait_until(lambda: bool(self._running[instance].owned) or self._stopping.is_set(), CLOCK, 20_000, 200)

    def _wait_balanced(self) -> None:
        self._members.wait_balanced(self._running.values(), names(ONCE, PARTITIONS))

    def _restart(self, instances: Sequence[str], protocol: str) -> None:
        for instance in instances:
            self._end(instance)
            options = {"instance_id": instance, "protocol": protocol, "session_timeout_ms": 10_000}
            self._running[instance] = self._members.add("confluent", MIGRANTS, ONCE, **options)
            self.counts[f"{protocol} starts"] += 1

    def _end(self, instance: str) -> None:
        if (member := self._running.pop(instance, None)) is not None:
            try:
                member.leave()
            except subprocess.TimeoutExpired:
                member.kill()
                self.counts["members that did not end"] += 1

    # -- offsets that must not return ----------------------------------------------------------------------------------

    def prepare_recreation(self) -> Broker:
        """While the cluster is healthy: commit an offset of a topic on another broker than the group's coordinator,
        and delete one that is pending in the transaction. Returns the coordinator."""
        with self._cluster.client() as client:
            coordinator = client.coordinator(LEDGER).id
            self._replica = self._rng.choice([n for n in range(len(self._cluster.brokers)) if n != coordinator])
            self._topic = f"recreated-{self.counts['recreations']}"
            self._create_topic()
            producer = Version2Producer(client, LEDGER)
            producer.send_offset(LEDGER, ONCE, 500)
            wanted = OffsetDeleteRequestTopic(name=ONCE, partitions=[OffsetDeleteRequestPartition(partition_index=0)])
            deletions = (
                OffsetDeleteRequest(group_id=LEDGER, topics=[wanted]),
                DeleteGroupsRequest(groups_names=[LEDGER]),
            )
            call(client, LEDGER, self._rng.choice(deletions), 2)
            producer.send_offset(LEDGER, self._topic, 500)
            producer.end(commit=True)
            self._expect(client, {self._topic: 500, ONCE: -1}, "before the recreation")
        return self._cluster.brokers[coordinator]

    def recreate(self) -> None:
        """While the coordinator is offline."""
        self._cluster.delete_topic(self._topic)
        self._create_topic()
        self.counts["recreations"] += 1

    def _create_topic(self) -> None:
        """It has no records, so it may start empty when its only broker has lost its disks."""
        self._cluster.create_topic(self._topic, [[self._replica]], configs={"unclean.leader.election.enable": "true"})

    def check_recreation(self) -> None:
        """Once the cluster is healthy again."""
        with self._cluster.client() as client:
            self._expect(client, {self._topic: -1, ONCE: -1}, "after the recreation")

    def _expect(self, client: ClusterClient, offsets: Mapping[str, int], when: str) -> None:
        for topic, expected in offsets.items():
            if (found := stable_offset(client, LEDGER, topic)) != expected:
                self.problems.append(f"{when}, group {LEDGER} has offset {found} for {topic} instead of {expected}")

    # -- the end -------------------------------------------------------------------------------------------------------

    def finish(self, final: Mapping[Place, Sequence[Found]], sent: int) -> list[str]:
        """When no fault is left, and `final` has all `sent` records of the members' topic. Returns the problems."""
        self._stopping.set()
        self._migrator.join()
        for protocol in ("classic", "consumer"):
            self._restart(INSTANCES, protocol)
            self._wait_balanced()
        final = {place: found for place, found in final.items() if place[0] == ONCE}
        history = History(sent={ONCE: sent})

        def caught_up() -> bool:
            history.delivered = {place: set() for place in final}
            for member in self._members.all:
                for topic, partition, offset, _ in list(member.records):
                    history.delivered[topic, partition].add(offset)
            return all(len(history.delivered[place]) >= len(found) for place, found in final.items())

        wait_until(caught_up, CLOCK, 150_000, 200)
        for instance in INSTANCES:
            self._end(instance)
        for member in self._members.all:
            history.commits += [Position(at, (topic, p), offset) for at, topic, p, offset in member.commits]
            history.starts += [Position(at, (topic, p), offset) for at, topic, p, offset in member.starts]
        offset = self._bank.finish()
        history.transfers, history.legs = self._bank.transfers, list(committed_legs(self._cluster, BANK))
        if offset != (last := max((number for number, _ in history.legs), default=-1)):
            self.problems.append(f"the last visible transfer is {last}, and the offset sent with it is {offset}")
        self.counts["transfers"] = list(history.transfers.values()).count("committed")
        return [*self.problems, *(f"{MIGRANTS} or {BANK}: {each}" for each in check(history, final))]

    def close(self) -> None:
        """End the threads and what is left of the members."""
        self._stopping.set()
        self._bank.stopping.set()
        if self._migrator.is_alive():
            self._migrator.join()
        for member in self._members.all:
            if member.process.poll() is None:
                member.kill()
