"""Leaders are replaced on purpose while producers write: first on a healthy cluster, then with a crash in each change.

Without a crash, every acknowledged record stays and no refused one is stored. A crash may lose records with `acks=1`.
"""

from collections import Counter
from itertools import product

from odradek.broker.replication.replica.state import Drain
from odradek.controller.events.drains import DRAIN_MS, EXPECT_MS, Drains
from odradek.controller.zk.znodes import paths
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.planned.site import BROKERS, PlannedSite
from tests.simulation.planned.writers import Newcomers, Writer
from tests.simulation.real import scripted_site
from tests.simulation.real.brokers import Cluster
from tests.simulation.seeds import run_seed
from tests.simulation.tiered.run import import_tiering

CONFIG = scripted_site.CONFIG | {"replica.lag.time.max.ms": "30000"}
STEPS = ("announcement", "drain", "report", "election", "new role")
CRASHES = list(product(("leader", "successor", "controller"), STEPS))
CRASHES_A_SEED = 3
"""Five seeds in a row have them all."""
_NETWORK_MS = 400


class Run:
    def __init__(self, seed, directory):
        self.cluster = Cluster(seed, directory, len(BROKERS), CONFIG)
        self.counts, self.reports = Counter(), 0

    def go(self):
        cluster, take_report = self.cluster, Drains.take_report

        def count_report(*arguments):
            self.reports += 1
            cluster.runtime.sleep(0.1)  # so that a crash can come before the election
            take_report(*arguments)

        cluster.patch(Drains, "take_report", count_report)
        site = self.site = PlannedSite(cluster, self.counts)
        site.install(site.shuffled(BROKERS))
        cluster.net.slowest_ms = site.rng.choice((2.0, 10.0, 30.0))
        self.unsafe, self.newcomers = Writer(cluster, 1), Newcomers(cluster)
        self.writers = [self.unsafe, Writer(cluster, -1), self.newcomers]
        for writer in self.writers:
            writer.start()
        changes = [self.stop, self.elect, self.elect_by_znode, self.move, self.shrink]
        for change in site.shuffled([*changes, self.elect_during_a_stop, self.stop_two]):
            self.counts[change.__name__.replace("_", " ")] += 1
            self.change(change)
            self.check(is_healthy=True)
        self.newcomers.is_judged = False
        for at in range(cluster.seed * CRASHES_A_SEED, (cluster.seed + 1) * CRASHES_A_SEED):
            self.change(site.rng.choice(changes), CRASHES[at % len(CRASHES)])
            self.check(is_healthy=False)
        self.finish()

    def change(self, begin, crash=None):
        site = self.site
        replicas = list(site.assignment.replicas)
        if len(replicas) < 3:
            site.reassign([*replicas, site.rng.choice([each for each in BROKERS if each not in replicas])])
            site.rest()
        leader = site.state.leader
        successor = site.rng.choice([each for each in site.assignment.replicas if each != leader])
        site.prefer(successor)
        self.cluster.note(f"{begin.__name__}: from {leader} to {successor}, with the crash {crash}")
        begin(leader, successor)
        if crash is not None:
            self.crash(leader, successor, *crash)
        site.wait(lambda: paths.PREFERRED_ELECTION not in self.cluster.zookeeper.nodes)
        site.rest()
        if crash is None and begin != self.elect_during_a_stop and site.state.leader == leader:
            raise InvariantBroken(Invariant.ADMIN_REQUESTS, f"broker {leader} still leads")

    def stop(self, leader, _):
        self.cluster.brokers[leader].stop()

    def elect(self, *_):
        self.site.order_election()

    def elect_by_znode(self, *_):
        self.site.order_by_znode()

    def move(self, leader, _):
        replicas = self.site.assignment.replicas
        self.site.order_move([each for each in (*replicas, *set(BROKERS).difference(replicas)) if each != leader])

    def shrink(self, leader, _):
        self.site.order_move([each for each in self.site.assignment.replicas if each != leader])

    def elect_during_a_stop(self, leader, _):
        """The stop raises the leader epoch, or takes the successor away."""
        self.elect()
        self.site.pause(self.site.rng.random() * 2 * self.cluster.net.slowest_ms)
        others = set(self.site.assignment.replicas) - {leader, self.site.controller}
        self.stop(self.site.rng.choice(sorted(others)), None)

    def stop_two(self, leader, successor):
        """The partition gets a fourth replica meanwhile, so that two stay in sync."""
        site = self.site
        if site.controller in (leader, successor):
            return self.stop(leader, None)
        site.reassign([*site.assignment.replicas, *set(BROKERS).difference(site.assignment.replicas)])
        site.rest()
        self.stop(leader, None)
        site.pause(site.rng.random() * 2 * self.cluster.net.slowest_ms)
        self.stop(successor, None)
        site.rest()
        site.reassign([site.state.leader, *[each for each in BROKERS if each != site.state.leader][:2]])

    def crash(self, leader, successor, role, step):
        site, reports = self.site, self.reports
        has_come = {
            "announcement": lambda: site.drain_of(successor) is Drain.CHOSEN,
            "drain": lambda: site.drain_of(leader) is Drain.DRAINING,
            "report": lambda: self.reports > reports,
            "election": lambda: site.state.leader == successor,
            "new role": lambda: site.replica(successor).is_leader,
        }
        victim = {"leader": leader, "successor": successor, "controller": site.controller}[role]
        if not self.cluster.runtime.run(has_come[step], scripted_site.LIMIT_MS):
            raise InvariantBroken(Invariant.PLANNED_CHANGES, f"the change from {leader} has no {step}")
        self.counts[f"crashes of the {role} at the {step}"] += 1
        site.kill(victim)
        site.pause(site.rng.choice((0, 300, 2_000)))

    def check(self, is_healthy):
        """Judges the responses since the last check."""
        site = self.site
        responses = [(each, each.acknowledged, each.refused) for each in self.writers]
        for writer in self.writers:
            writer.acknowledged, writer.refused = [], []
        served = set(site.served())
        for writer, acknowledged, refused in responses:
            if writer.acks == -1:
                site.values += acknowledged
            self.counts["acknowledged records"] += len(acknowledged)
            if is_healthy and (lost := [each for each in acknowledged if each not in served]):
                raise InvariantBroken(Invariant.PLANNED_CHANGES, f"{len(lost)} records are lost, from {lost[0]} on")
            if is_healthy and (twice := served.intersection(refused)):
                raise InvariantBroken(Invariant.PLANNED_CHANGES, f"the retry of {min(twice)} would be a duplicate")
        if self.unsafe.longest_ms > (DRAIN_MS if is_healthy else 2 * DRAIN_MS) + _NETWORK_MS:
            raise InvariantBroken(Invariant.PLANNED_CHANGES, f"a write has waited for {self.unsafe.longest_ms} ms")

    def finish(self):
        site = self.site
        for writer in self.writers:
            writer.stopping = True
        site.wait(lambda: all(each.done for each in self.writers), Invariant.CLIENTS_PROGRESS)
        site.pause(EXPECT_MS + 100)
        for number, broker in self.cluster.brokers.items():
            drains = broker.server.replica_manager.drains
            plans = broker.server.controller._core.drains._plans
            if drains.pauses or drains.admitted or plans or site.drain_of(number) is not Drain.NONE:
                raise InvariantBroken(Invariant.PLANNED_CHANGES, f"broker {number} keeps something of a drain")
        if not site.takes_a_write():
            raise InvariantBroken(Invariant.CLIENTS_PROGRESS, "the partition takes no write at rest")
        site.recover()


def run(seed):
    import_tiering()
    return run_seed(seed, Run, ("broker.replication", "controller"))
