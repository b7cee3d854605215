"""One partition with three replicas on four brokers, and the faults that separate a broker from the others."""

from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.planned.site import BROKERS, PlannedSite
from tests.simulation.planned.writers import Writer
from tests.simulation.real import scripted_site
from tests.simulation.real.sessions import ZOOKEEPER
from tests.support import wire

CONFIG = scripted_site.CONFIG | {"replica.lag.time.max.ms": "30000", "replica.fetch.wait.max.ms": "500"}
_PATIENCE_MS = 20_000


class PatientWriter(Writer):
    """It outwaits a fault, so its requests are still there when the broker returns."""

    def __init__(self, cluster, name, gap_ms):
        super().__init__(cluster, 1, name)
        self.gap_ms, self.sent_ms, self.closed = gap_ms, {}, 0

    def step(self):
        self.pause(self.rng.randint(0, self.gap_ms))
        connection = self.connection(self.leader(*scripted_site.TP))
        values = [f"{self.name} {next(self._numbers)}".encode() for _ in range(self.rng.randint(1, 3))]
        codes = []
        try:
            for value in values:
                self.sent_ms[value] = self.cluster.runtime.now_ms()
                connection.send_request(wire.produce_request(scripted_site.TP.topic, wire.batch([value]), acks=1), 9)
            for value in values:
                codes.append(connection.receive_response(_PATIENCE_MS).responses[0].partition_responses[0].error_code)
                (self.refused if codes[-1] else self.acknowledged).append(value)
        except ConnectionFailed:
            self.closed += 1
            raise
        return codes


class IsolatedSite(PlannedSite):
    def separate(self, number, *others):
        for other in others:
            self.cluster.cut(f"broker-{number}", other)
            self.cluster.cut(other, f"broker-{number}")

    def cut_off(self, number):
        """Clients still reach it."""
        self.separate(number, ZOOKEEPER, *(f"broker-{each}" for each in BROKERS if each != number))

    def stop_zookeeper(self):
        """Its sessions do not expire meanwhile."""
        for number in self.up:
            self.separate(number, ZOOKEEPER)
            self.cluster.brokers[number].session.timeout_ms = 1 << 30

    def delay_session(self, number, ms):
        """The broker hears of an expiry at once, but its next session takes this long."""
        zookeeper, session = self.cluster.zookeeper, self.cluster.brokers[number].session
        open_session = zookeeper.open

        def open_late(client):
            if client is session:
                self.patch(zookeeper, "open", open_session)
                self.cluster.runtime.sleep(ms)
            return open_session(client)

        self.patch(zookeeper, "open", open_late)

    def heal(self):
        self.cluster.heal()
        for broker in self.cluster.brokers.values():
            if broker.process.paused:
                self.cluster.runtime.resume(broker.process)

    def is_isolated(self, number):
        return self.cluster.brokers[number].server.context.isolation.is_isolated

    @property
    def probes(self):
        return sum(each.session.probes for each in self.cluster.brokers.values() if each.up)
