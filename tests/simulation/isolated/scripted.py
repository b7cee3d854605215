"""Steps for faults whose course a test decides. Broker 1 leads, and broker 4 is the controller."""

from dataclasses import replace
from types import SimpleNamespace

from odradek.controller.events.manager import ControllerState
from odradek.network.protocol.errors import ErrorCode
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.isolated.site import IsolatedSite, PatientWriter
from tests.simulation.planned import test_drains
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.test_holds import AT_ONCE_MS
from tests.support import wire


class Scripted(IsolatedSite, test_drains.Scripted):
    @property
    def lines(self):
        return [each.getMessage() for each in self.caplog.records if each.module == "isolation"]

    def isolate(self, number=1):
        self.cut_off(number)
        self.wait(lambda: self.is_isolated(number))

    def replace_frozen(self):
        self.cluster.runtime.pause(self.cluster.brokers[1].process)
        self.wait(lambda: self.state.leader != 1)

    def keep_sessions(self):
        """The servers end no session, whatever timeout they have granted."""
        self.patch(self.cluster.zookeeper, "expire", lambda _: None)

    def lost_during(self, fault):
        """Returns when each record with `acks=1` was sent that is acknowledged during the call, and lost."""
        writer = PatientWriter(self.cluster, "writer", 50)
        writer.start()
        self.pause(500)
        fault()
        self.heal()
        writer.stopping = True
        self.wait(lambda: writer.done)
        self.rest()
        served = set(self.served())
        return [writer.sent_ms[each] for each in writer.acknowledged if each not in served]

    def announce_next_epoch(self, number):
        """The broker gets the metadata of an election, but not its role."""
        core = self.active._core
        known = core.context.leadership[TP]

        def announce():
            core.context.leadership[TP] = replace(known, leader=2, leader_epoch=known.leader_epoch + 1)
            core.send_update_metadata([TP], [number])
            core.context.leadership[TP] = known

        core.enqueue("Announce", ControllerState.BROKER_CHANGE, announce)
        self.pause(AT_ONCE_MS)

    def write(self, value, acks=1, broker=1, wait_ms=AT_ONCE_MS, patience_ms=4_000, timeout_ms=30_000):
        """Its client hangs up after `patience_ms`, and tells the broker that it waits for `timeout_ms`."""
        request = wire.produce_request(TP.topic, wire.batch([value]), acks=acks)
        request.timeout_ms = timeout_ms
        client, sent = Client(self.cluster, "client", History(self.cluster.note)), SimpleNamespace(codes=None)

        def work():
            sent.connection = client.connection(broker)
            try:
                sent.connection.send_request(request, 9)
                answer = sent.connection.receive_response(patience_ms).responses[0].partition_responses[0]
            except ConnectionFailed:
                return
            sent.codes = {answer.error_code} - {ErrorCode.NONE}

        client.work = work
        client.start()
        self.pause(wait_ms)
        return sent


def is_closed(sent):
    return sent.codes is None and sent.connection.closed
