"""One partition with three replicas on four brokers, and the orders that replace its leader."""

from odradek.broker.replication.replica.state import Drain
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest
from tests.simulation.machines.site import MachineSite
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.real.scripted_site import TP
from tests.simulation.zookeeper import ModelSession
from tests.support.znodes import (
    request_preferred_election,
)

BROKERS = (1, 2, 3, 4)


class PlannedSite(MachineSite):
    def install(self, order):
        """The first broker of `order` becomes the controller."""
        self.machines, self.orders = [[each] for each in BROKERS], []
        self.start(*order)
        self.create_topic(order[0], min_insync_replicas=2, segment_bytes=1 << 20)
        self.rest()

    def replica(self, number):
        broker = self.cluster.brokers[number]
        manager = getattr(broker.server, "replica_manager", None) if broker.up else None
        return manager and (partition := manager.partitions.get(TP)) and partition.replica

    def drain_of(self, number):
        return replica.state.drain if (replica := self.replica(number)) else Drain.NONE

    def rest(self):
        """Until all orders have their responses, all brokers run, and each replica is in sync and has its role."""

        def is_at_rest():
            state, move = self.state, self.assignment
            if state is None or move.being_reassigned or set(state.isr) != set(move.replicas):
                return False
            return all((it := self.replica(each)) and it.leader_epoch == state.leader_epoch for each in move.replicas)

        self.wait(lambda: all(each.done for each in self.orders))
        self.wait(lambda: not any(each.up and each.stopping for each in self.cluster.brokers.values()))
        self.start_rest()
        self.wait(is_at_rest)
        self.pause(300)

    def prefer(self, successor):
        self.reassign([successor, *(each for each in self.assignment.replicas if each != successor)])
        self.rest()

    # These return before the controller has the order.

    def order(self, request, version):
        def attempt():
            if paths.CONTROLLER not in self.cluster.zookeeper.nodes:
                return None
            answer = client.ask(self.controller, request, version)
            return None if ErrorCode.NOT_CONTROLLER in request_codes(answer) else answer

        def request_codes(answer):
            results = getattr(answer, "replica_election_results", ())
            return {answer.error_code, *(each.error_code for topic in results for each in topic.partition_result)}

        def work():
            began_ms = client.clock.monotonic_ms()
            client.codes = request_codes(client.until(attempt)) - {ErrorCode.NONE}
            client.ms = client.clock.monotonic_ms() - began_ms

        client = Client(self.cluster, "operator", History(self.cluster.note))
        client.work = work
        client.start()
        self.orders.append(client)
        return client

    def order_election(self, **more):
        return self.order(ElectLeadersRequest(topic_partitions=None, timeout_ms=2_000, **more), 2)

    def order_move(self, replicas):
        topic = ReassignableTopic(name=TP.topic, partitions=[ReassignablePartition(replicas=replicas)])
        return self.order(AlterPartitionReassignmentsRequest(topics=[topic]), 0)

    def order_by_znode(self):
        zk = ZkClient(ModelSession(self.cluster.zookeeper))
        request_preferred_election(zk, [TP])
        zk.close()
