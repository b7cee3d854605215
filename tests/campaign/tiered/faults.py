"""Faults of the brokers and of the store, and reassignments, at a pace that leaves time for uploads."""

from __future__ import annotations

import random
import signal
from collections.abc import Callable

from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.opening import open_store
from odradek.network.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from tests.campaign.faults import Faults, Tools
from tests.campaign.orders import Orders
from tests.campaign.schedule import Fault
from tests.campaign.tiered.leftovers import reassignment
from tests.campaign.workloads import BANK, ONCE, PARTITIONS
from tests.campaign.zookeeper import ZooKeeper
from tests.spark.s3 import ACCESS_KEY, BUCKET, REGION, SECRET_KEY, SeaweedFs
from tests.support.cluster import CLOCK, Cluster
from tests.support.replication import wait_in_sync

TOPICS = {ONCE: PARTITIONS, BANK: 2}
URL = f"s3://{BUCKET}/campaign"
GAP_S = 3.0
ROUND_S = 45.0


def store_options(server: SeaweedFs) -> dict[str, str]:
    keys = {"access.key.id": ACCESS_KEY, "secret.access.key": SECRET_KEY}
    return {"endpoint": server.s3.endpoint, "region": REGION, "request.timeout.ms": "5000", **keys}


class TieredOrders(Orders):
    """`passing` is a tiered topic that is to be deleted."""

    passing = "none"

    def _reassign(self) -> tuple[str, Callable[[], None]]:
        name = self._rng.choice(list(TOPICS))
        replicas = self._rng.sample(range(len(self._cluster.brokers)), 3)
        request = reassignment(name, self._rng.randrange(TOPICS[name]), replicas)
        return "reassign", lambda: self._ask(request)

    def _topic(self) -> tuple[str, Callable[[], None]]:
        topics = [DeleteTopicState(name=self.passing)]
        return "delete topic", lambda: self._ask(DeleteTopicsRequest(topics=topics, timeout_ms=1_000))

    def _ask(self, request: AlterPartitionReassignmentsRequest | DeleteTopicsRequest) -> None:
        with self._cluster.client() as client:
            client.call_controller(request)


class TieredFaults(Faults):
    """`watch` is called many times a second."""

    def __init__(
        self, cluster: Cluster, zookeeper: ZooKeeper, server: SeaweedFs, seed: int, watch: Callable[[], None]
    ) -> None:
        super().__init__(cluster, zookeeper, Tools(None, None, None), seed)
        self.orders.close()
        self.orders = TieredOrders(cluster, random.Random(seed + 1))
        self._server = server
        self._store = open_store(URL, store_options(server) | {"request.timeout.ms": "500"})
        self._watch = watch
        self._kinds = [self._kill, self._torn] * 3 + [self._pause] * 2 + [self._restart, self._pause_store]

    def round(self, seconds: float) -> None:
        """Overlapping faults, among them one kill of the store. Then, alone, a broker loses its disk."""
        began = CLOCK.monotonic_ms()
        store_dies = began + self._some(0, seconds / 2) * 1000
        kills = self.happened["kill store"]
        self._torn()
        while CLOCK.monotonic_ms() < began + seconds * 1000 or self.happened["kill store"] == kills:
            if CLOCK.monotonic_ms() >= store_dies and self.happened["kill store"] == kills:
                self._kill_store()
            self._draw()
            self.orders.give()
            self._go_on(self._rng.expovariate(1 / GAP_S))
        self.heal()
        self._wipe_alone()
        self.heal()

    def heal(self) -> None:
        while not self._schedule.is_idle:
            self._go_on(0.1)
        self.orders.finish()
        self._cluster.wait_ready()
        for topic in (*TOPICS, "__transaction_state"):
            wait_in_sync(self._cluster, topic)

    def _look_after(self) -> None:
        super()._look_after()
        self._watch()

    def _kill_store(self) -> bool:
        def steps() -> Fault:
            self._server.kill()
            yield self._some(0, 5)
            self._server.start()
            yield self._store_serves

        return self._begin_on_store("kill store", steps())

    def _pause_store(self) -> bool:
        def steps() -> Fault:
            self._server.signal(signal.SIGSTOP)
            yield self._some(1, 8)
            self._server.signal(signal.SIGCONT)

        return self._begin_on_store("pause store", steps())

    def _begin_on_store(self, name: str, steps: Fault) -> bool:
        if "store" in self._schedule.taken:
            return False
        self.happened[name] += 1
        self._schedule.begin(name, {"store"}, steps)
        return True

    def _store_serves(self) -> bool:
        try:
            self._store.put("ready", b"x" * 10_000)
        except StoreError:
            return False
        return True
