"""Programs can still assign the attributes that earlier releases stored plainly."""

from types import SimpleNamespace
from unittest.mock import Mock

from odradek.broker.requests.dispatcher import Dispatcher
from odradek.network.server import mute
from odradek.network.server.server_connection import HOLD_OUTPUT, ServerConnection
from tests.unit.broker.harness import LeadingBroker


def test_the_role_follows_an_assigned_leader(tmp_path):
    broker = LeadingBroker(tmp_path)
    try:
        broker.lead([1, 2])
        partition = broker.partition
        for epoch, leader in enumerate((2, 1, None, 1, -1)):
            partition.leader_epoch, partition.leader_id = 9 - epoch, leader
            assert (partition.leader_id, partition.leader_epoch) == (leader, 9 - epoch)
            assert partition.is_leader == (partition.leader_log() is not None) == (leader == 1)
    finally:
        broker.close()


def test_an_assigned_stall_gate_is_the_brokers():
    broker = SimpleNamespace(action_queue=SimpleNamespace(run=None, actions=[]))
    dispatcher = Dispatcher(broker, {})
    for gate in (bool, None):
        dispatcher.stall_gate = gate
        assert broker.stall_gate is dispatcher.stall_gate is gate
    dispatcher.stall_gate = gate = SimpleNamespace(disks=SimpleNamespace(is_blocking=False), takes=bool)
    assert not broker.stall_gate("call")
    gate.disks.is_blocking = True
    assert broker.stall_gate("call")


def test_a_connections_assigned_progress_is_that_of_its_flow():
    connection, request = ServerConnection(Mock(), Mock(), "127.0.0.1", 0), Mock()
    names = "mute_state", "hold", "in_service", "request", "unsent"
    for values in ((mute.MUTED_AND_RESPONSE_PENDING, HOLD_OUTPUT, True, request, [request]), (0, 0, False, None, [])):
        for name, value in zip(names, values, strict=True):
            setattr(connection, name, value)
        assert tuple(getattr(connection, name) for name in names) == values
        assert bool(connection.flow.pauses) == bool(connection.flow.owed) == connection.flow.in_service
