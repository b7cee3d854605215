"""A leader is cut off, lost or frozen while producers write with `acks=1`, between faults that must not isolate it.

A cut may lose the records of its first two seconds, and the loss of ZooKeeper those of two seconds after the election.
No record may be lost that is sent to a lost or frozen leader, or to one that knows of its expiry.
"""

from collections import Counter

from odradek.broker.replication.leader.deadlines import HOLD_MS, LEASE_MS
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.isolated.site import CONFIG, IsolatedSite, PatientWriter
from tests.simulation.planned.site import BROKERS
from tests.simulation.real.brokers import SESSION_MS, Cluster
from tests.simulation.real.sessions import ZOOKEEPER
from tests.simulation.seeds import run_seed
from tests.simulation.tiered.run import import_tiering

BOUND_MS = 2_000
ISOLATED_WITHIN_MS = SESSION_MS + 1_200
REPLACED_AND_ISOLATED_WITHIN_MS = max(SESSION_MS // 3, LEASE_MS + HOLD_MS) + 1_200
_NETWORK_MS = 100


class Run:
    def __init__(self, seed, directory):
        self.cluster = Cluster(seed, directory, len(BROKERS), CONFIG)
        self.counts = Counter()

    def go(self):
        cluster = self.cluster
        site = self.site = IsolatedSite(cluster, self.counts)
        site.install(site.shuffled(BROKERS))
        cluster.net.slowest_ms = site.rng.choice((2.0, 10.0, 30.0))
        gap_ms = site.rng.choice((20, 100, 900))  # with the last, the followers' fetches mostly wait
        self.writers = [PatientWriter(cluster, f"writer-{each}", gap_ms) for each in range(2)]
        for writer in self.writers:
            writer.start()
        site.pause(500)
        harmless = [self.nothing, self.short_freeze, self.short_cut, self.no_replication, self.controller_lost]
        harmful = [self.cut, self.loss, self.freeze, self.only_zookeeper_lost, self.late_session]
        for fault in site.shuffled([*harmful, *site.rng.sample(harmless, 2)]):
            self.counts[fault.__name__.replace("_", " ")] += 1
            self.suffer(fault)
        self.suffer(self.no_zookeeper)
        for writer in self.writers:
            writer.stopping = True
        site.wait(lambda: all(each.done for each in self.writers), Invariant.CLIENTS_PROGRESS)
        if not site.takes_a_write():
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, "the partition takes no write at rest")

    def suffer(self, fault):
        """The fault returns for how long after its beginning a record may be sent, acknowledged and lost."""
        site, began_ms = self.site, self.cluster.runtime.now_ms()
        self.cluster.note(f"{fault.__name__}: broker {site.state.leader} leads")
        bound_ms = fault(site.state.leader)
        site.heal()
        site.pause(SESSION_MS // 2)
        site.rest()
        if isolated := [each for each in BROKERS if site.is_isolated(each)]:
            raise InvariantBroken(Invariant.STEPPING_BACK, f"the brokers {isolated} stay isolated")
        acknowledged = {value: each.sent_ms[value] for each in self.writers for value in each.acknowledged}
        for writer in self.writers:
            writer.acknowledged = []
        served = set(site.served())
        lost_ms = [sent_ms - began_ms for value, sent_ms in acknowledged.items() if value not in served]
        self.counts.update({"acknowledged records": len(acknowledged), "lost records": len(lost_ms)})
        if lost_ms and (bound_ms is None or max(lost_ms) > bound_ms):
            raise InvariantBroken(Invariant.STEPPING_BACK, f"a record from {max(lost_ms)} ms into the fault is lost")

    def until_replaced(self, leader):
        self.site.wait(lambda: self.site.state.leader != leader)
        self.site.pause(self.site.rng.choice((0, 100, 2_000)))

    def cut(self, leader):
        site = self.site
        site.cut_off(leader)
        site.pause(ISOLATED_WITHIN_MS)
        if not site.is_isolated(leader):
            raise InvariantBroken(Invariant.STEPPING_BACK, f"broker {leader} does not notice that it is cut off")
        self.until_replaced(leader)
        return BOUND_MS + _NETWORK_MS

    def loss(self, leader):
        self.site.cut_off(leader)
        self.site.separate(leader, *(each.name for each in self.writers))
        self.until_replaced(leader)
        return 0

    def freeze(self, leader):
        self.cluster.runtime.pause(self.cluster.brokers[leader].process)
        self.until_replaced(leader)
        return 0

    def only_zookeeper_lost(self, leader):
        site, began_ms = self.site, self.cluster.runtime.now_ms()
        site.separate(leader, ZOOKEEPER)
        site.wait(lambda: site.state.leader != leader)
        elected_ms = self.cluster.runtime.now_ms()
        site.pause(REPLACED_AND_ISOLATED_WITHIN_MS)
        if not site.is_isolated(leader):
            raise InvariantBroken(Invariant.STEPPING_BACK, f"broker {leader} does not notice that it is replaced")
        return elected_ms - began_ms + BOUND_MS + _NETWORK_MS

    def late_session(self, leader):
        """The leader hears of its expiry before the controller does."""
        site = self.site
        site.delay_session(leader, site.rng.choice((500, 2_000, 2 * SESSION_MS)))
        self.cluster.net.watch_delay_ms |= {f"broker-{each}": _NETWORK_MS for each in BROKERS}
        self.cluster.zookeeper.expire(self.cluster.brokers[leader].session.session_id)
        self.until_replaced(leader)
        self.cluster.net.watch_delay_ms.clear()
        site.wait(lambda: not self.cluster.brokers[leader].session.expired)
        return None

    # These must close no connection and lose nothing.

    def unnoticed(self, ms):
        site, closed = self.site, sum(each.closed for each in self.writers)
        is_noticed = self.cluster.runtime.poll(lambda: any(map(site.is_isolated, site.up)), ms)
        site.heal()
        is_noticed = is_noticed or self.cluster.runtime.poll(lambda: any(map(site.is_isolated, site.up)), 2_000)
        if is_noticed or closed != sum(each.closed for each in self.writers):
            raise InvariantBroken(Invariant.STEPPING_BACK, "a broker that nobody has replaced steps back")

    def nothing(self, _):
        probes = self.site.probes
        self.unnoticed(1_000)
        if self.site.probes != probes:
            raise InvariantBroken(Invariant.STEPPING_BACK, "a broker asks ZooKeeper although its followers fetch")

    def short_freeze(self, leader):
        self.cluster.runtime.pause(self.cluster.brokers[leader].process)
        self.unnoticed(self.site.rng.randint(1_500, 2_800))

    def short_cut(self, leader):
        self.site.cut_off(leader)
        self.unnoticed(self.site.rng.randint(1_500, 2_300))

    def no_replication(self, leader):
        self.site.separate(leader, *(f"broker-{each}" for each in self.site.assignment.replicas if each != leader))
        self.unnoticed(4_500)

    def controller_lost(self, leader):
        if self.site.controller != leader:
            self.site.cut_off(self.site.controller)
        self.unnoticed(4_500)

    def no_zookeeper(self, leader):
        """A follower is down too."""
        self.site.stop_zookeeper()
        follower = self.site.rng.choice([each for each in self.site.assignment.replicas if each != leader])
        self.cluster.runtime.pause(self.cluster.brokers[follower].process)
        self.unnoticed(4_500)


def run(seed):
    import_tiering()
    return run_seed(seed, Run, ("broker.replication", "controller"))
