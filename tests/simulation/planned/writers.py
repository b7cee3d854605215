"""Producers that write all the time. No value is sent twice, so each response says what the log must hold."""

from itertools import count

from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.real.scripted_site import TP
from tests.support import wire


class Writer(Client):
    """It sends bursts to the broker that it last heard of as the leader."""

    def __init__(self, cluster, acks, name=None):
        super().__init__(cluster, name or f"acks={acks}", History(cluster.note))
        self.acks, self.acknowledged, self.refused, self.longest_ms = acks, [], [], 0
        self._numbers = count()

    def work(self):
        while self.more():
            try:
                if any(self.step()):
                    self.forget()
            except ConnectionFailed:
                self.forget()
            self.pause(self.rng.randint(1, 30))

    def step(self):
        return self.send(self.leader(*TP), [{}] * self.rng.randint(1, 3))

    def send(self, broker, producers, gap_ms=0):
        """One batch for each entry, without waiting for responses between them. Returns their error codes."""
        connection, began_ms, codes = self.connection(broker), self.clock.monotonic_ms(), []
        values = [f"{self.name} {next(self._numbers)}".encode() for _ in producers]
        for value, producer in zip(values, producers, strict=True):
            connection.send_request(wire.produce_request(TP.topic, wire.batch([value], **producer), acks=self.acks), 9)
            self.pause(gap_ms)
        for value in values:
            codes.append(connection.receive_response().responses[0].partition_responses[0].error_code)
            (self.refused if codes[-1] else self.acknowledged).append(value)
        self.longest_ms = max(self.longest_ms, self.clock.monotonic_ms() - began_ms)
        return codes


class Newcomers(Writer):
    """Each step is a new idempotent producer, which knows the leader as soon as ZooKeeper does."""

    def __init__(self, cluster):
        super().__init__(cluster, -1, "newcomer")
        self.is_judged = True

    def step(self):
        if (state := self.cluster.state_of(TP)).leader < 0:
            return ()
        producers = [{"producer_id": self.steps, "producer_epoch": 0, "base_sequence": each} for each in range(2)]
        first, second = self.send(state.leader, producers, self.rng.randint(0, 10))
        if first and not second and self.is_judged and self.cluster.state_of(TP).leader_epoch == state.leader_epoch:
            detail = f"broker {state.leader} has refused a producer's first batch, and accepted its second"
            self.cluster.runtime.fail(InvariantBroken(Invariant.IDEMPOTENCE, detail))
        return first, second
