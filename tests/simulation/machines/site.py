"""One partition on three machines, whose first brokers are 1, 2 and 3."""

from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.machines import write_machine
from odradek.controller.zk.znodes.payloads import decode_topic
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.simulation.real.scripted_site import TP
from tests.simulation.restores.site import DrawnSite
from tests.simulation.zookeeper import ModelSession

BROKERS = 7


class MachineSite(DrawnSite):
    def install(self, machines):
        """Lists the machines as their supervisors would, starts them, and creates the partition on 1, 2 and 3."""
        self.machines, self.min_isr = machines, 2
        zk = ZkClient(ModelSession(self.cluster.zookeeper))
        for machine in machines:
            write_machine(zk, dict(enumerate(machine)))
        zk.close()
        self.create()
        self.start_rest()

    @property
    def up(self):
        return [number for machine in self.machines for number in machine if self.cluster.brokers[number].up]

    def running(self, machine):
        return [number for number in machine if number in self.up]

    def start_machine(self, machine):
        self.start(*self.shuffled([number for number in machine if number not in self.up]))

    def start_rest(self):
        for machine in self.shuffled(self.machines):
            self.start_machine(machine)

    def cut_power(self, machine):
        """Its brokers end at the same moment. Those that were killed before lose their unsynced writes too."""
        self.cluster.note(f"the machine of {machine} loses its power")
        self.kill(*self.running(machine))
        for number in machine:
            self.cluster.disk.lose(self.cluster.brokers[number].directory)

    @property
    def assignment(self):
        return decode_topic(TP.topic, self.cluster.zookeeper.nodes[paths.topic(TP.topic)].data).assignment[0]

    def reassign(self, replicas):
        """None cancels. Returns whether the controller has accepted it."""
        topic = ReassignableTopic(name=TP.topic, partitions=[ReassignablePartition(replicas=replicas)])

        def attempt(client):
            if paths.CONTROLLER not in self.cluster.zookeeper.nodes:
                return None
            answer = client.ask(self.controller, AlterPartitionReassignmentsRequest(topics=[topic]), 0)
            return None if answer.error_code == ErrorCode.NOT_CONTROLLER else answer

        self.cluster.note(f"reassigning to {replicas}")
        return not self.run(attempt).responses[0].partitions[0].error_code

    def takes_a_write(self):
        before = len(self.values)
        self.write(1)
        return len(self.values) > before

    def recover(self):
        """Starts everything, and waits until the moves have ended and all replicas have all acknowledged records."""
        self.start_rest()
        for _ in range(2):
            self.pause(400)
            self.wait(
                lambda: (
                    self.state.leader > 0
                    and not self.assignment.being_reassigned
                    and set(self.state.isr) == set(self.assignment.replicas)
                )
            )
        self.check_served(self.values)
        self.check_agreement()
