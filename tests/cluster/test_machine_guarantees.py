"""Brokers of one `odradek server --processes` count as one copy, also through an upgrade."""

import sys

import pytest

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.replica_tags import MARK, Standing, carried
from tests.support import wire
from tests.support.cluster import CLOCK
from tests.support.commands import run
from tests.support.machines import Machine
from tests.support.polling import eventually
from tests.support.releases import ROLLING_RELEASES, source_of

SIBLING = 1001


@pytest.fixture
def machines(chroot, tmp_path):
    made = [Machine(number, tmp_path / str(number), chroot, 3) for number in range(3)]
    yield made
    for each in made:
        each.kill()


class Orders:
    """One partition with `min.insync.replicas=2`, as the first machine sees it."""

    def __init__(self, machine, replicas):
        self.address, self.acknowledged = machine.address, []
        assignment = ":".join(map(str, replicas))
        self.run("topics", "create", "orders", "--replica-assignment", assignment, "--config", "min.insync.replicas=2")
        self.wait_isr(*replicas)

    def run(self, *arguments):
        done = run(*arguments, "-b", self.address)
        assert done.code == 0, done

    def call(self, broker, request, version):
        with ClusterClient(self.address, "test", CLOCK) as client:
            return client.call_broker(broker, request, max_version=version)

    @property
    def state(self):
        return self.call(0, MetadataRequest(topics=None, unknown_tags=MARK), 12).topics[0].partitions[0]

    def wait_isr(self, *brokers):
        eventually(lambda: set(self.state.isr_nodes) == set(brokers), lambda: str(self.state), ignoring=(IndexError,))
        eventually(lambda: self.state.leader_id in brokers)

    def elect(self, broker):
        """Runs the preferred election that could otherwise come during a write, and waits until `broker` leads."""
        election = ElectLeadersRequest(topic_partitions=[TopicPartitions(topic="orders", partitions=[0])])
        with ClusterClient(self.address, "test", CLOCK) as client:
            client.call_controller(election)
        eventually(lambda: self.state.leader_id == broker, lambda: str(self.state))
        request = wire.fetch_request("orders", 0)  # before version 11, only a leader serves it
        eventually(lambda: not self.call(broker, request, 10).responses[0].partitions[0].error_code)

    def reassign(self, *replicas):
        topic = ReassignableTopic(name="orders", partitions=[ReassignablePartition(replicas=list(replicas))])
        with ClusterClient(self.address, "test", CLOCK) as client:
            response = client.call_controller(AlterPartitionReassignmentsRequest(topics=[topic]), max_version=0)
        assert not response.error_code

    def write(self):
        value = b"%d" % len(self.acknowledged)
        response = self.call(self.state.leader_id, wire.produce_request("orders", wire.batch([value])), 9)
        if not (code := response.responses[0].partition_responses[0].error_code):
            self.acknowledged.append(value)
        return code

    def read(self):
        response = self.call(self.state.leader_id, wire.fetch_request("orders", 0), 12)
        return [each.value for each in wire.records_of(response.responses[0].partitions[0])]


@pytest.mark.parametrize(("target", "leader"), [((SIBLING, 1, 2), SIBLING), ((1, SIBLING, 2), 0)], ids=["new", "old"])
def test_a_power_failure_during_a_move_between_siblings_loses_nothing(machines, target, leader):
    """The new sibling takes over if it is the preferred replica. Otherwise that one is down, and the old one leads."""
    first, second, third = machines
    for each in machines:
        each.start(2 if each is first else None)
    orders = Orders(first, [0, 1, 2])
    second.stop()
    orders.wait_isr(0, 2)
    orders.reassign(*target)
    orders.wait_isr(0, SIBLING, 2)
    orders.elect(leader)
    assert not any(orders.write() for _ in range(20))

    third.stop()
    orders.wait_isr(0, SIBLING)
    assert orders.write() == ErrorCode.NOT_ENOUGH_REPLICAS

    first.kill()
    for segment in first.directory.rglob("orders-0/*.log"):
        segment.write_bytes(segment.read_bytes()[: segment.stat().st_size // 2])
    for checkpoint in first.directory.rglob("replication-offset-checkpoint"):
        checkpoint.unlink()
    first.launch(2)
    eventually(lambda: (carried(orders.state, Standing) or Standing()).awaited == [2], ignoring=(Exception,))
    third.start()
    orders.wait_isr(0, SIBLING, 2)
    eventually(lambda: orders.read() == orders.acknowledged)


@pytest.mark.parametrize("release", ROLLING_RELEASES)
def test_an_assignment_with_siblings_keeps_its_writes_through_the_upgrade(machines, tmp_path, monkeypatch, release):
    first, second, _ = machines
    command = sys.executable, "-P", str(source_of(release, tmp_path / "release") / "odradek" / "__main__.py")
    with monkeypatch.context() as earlier:
        earlier.setattr("tests.support.machines.ODRADEK", command)
        first.start(2)
        second.start()
    orders = Orders(first, [0, SIBLING, 1])
    assert not orders.write()

    first.stop()
    first.start(2)
    assert list(first.pids) == [0, SIBLING]
    orders.wait_isr(0, SIBLING, 1)
    second.stop()
    orders.wait_isr(0, SIBLING)
    assert not orders.write()
    second.start()
    orders.wait_isr(0, SIBLING, 1)
    eventually(lambda: orders.read() == orders.acknowledged)
