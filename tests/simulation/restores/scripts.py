"""Orders around a restore that few seeds draw."""

from __future__ import annotations

from collections import Counter
from functools import wraps

from odradek.broker.replication._repair.peers import Peers
from odradek.controller._eligibility import BRIEF_WAIT_MS
from odradek.network.protocol.errors import ErrorCode
from tests.simulation.real.lost_data import script
from tests.simulation.restores.run import CONFIG, stale_copy
from tests.simulation.restores.site import REPLICAS, DrawnSite


def drawn_script(function):
    @wraps(function)
    def play(site):
        site.cluster.config = CONFIG
        function(DrawnSite(site.cluster, Counter()))

    return script(play)


@drawn_script
def a_declared_restore_reads_no_batch_of_a_leader(site):
    """With thousands of partitions, that would keep the followers out of the ISR for long."""
    site.create()
    backup = site.cluster.zookeeper.copy()
    site.raise_epochs(1, 2)
    site.kill(1, 2, 3)
    site.restore(backup)
    site.mark_restored()
    reads = []
    site.patch(Peers, "batch_at", lambda *arguments: reads.append(arguments))
    assert (site.come_to_rest(), reads) == ([], [])


@drawn_script
def an_unclean_leader_from_the_backup_yields_before_its_first_write(site):
    site.min_isr = 1
    site.create(unclean_leader_election_enable="true")
    site.kill(3)
    site.pause(1_000)
    backup = site.cluster.zookeeper.copy()
    site.write(5)
    site.stop(1, 2)
    site.restore(backup)
    site.start(3)
    site.pause(BRIEF_WAIT_MS)
    site.wait(lambda: site.state.leader == 3)
    assert site.come_to_rest() == []
    site.check_served(site.values)


@drawn_script
def an_adopted_log_is_compared_although_its_broker_restarts_first(site):
    site.create()
    site.write(4)
    stale, _ = stale_copy(site, 3)
    site.stop(3)
    site.cluster.disk.put(site.cluster.brokers[3].directory, stale)
    with site.disk(3) as (_, log):
        del log.names["partition.metadata"]
    site.write(7)
    site.stop(2, 1)
    site.start(3)
    site.pause(1_000)
    site.stop(3)
    assert site.come_to_rest() == []
    assert site.served() == site.values
    site.check_agreement()


@drawn_script
def not_even_an_operator_elects_the_log_of_a_deleted_topic(site):
    site.create()
    site.raise_epochs(1, 2, 3, 1)
    stale, _ = stale_copy(site, 3)
    site.write(2)
    site.stop(3)
    site.cluster.disk.put(site.cluster.brokers[3].directory, stale)
    with site.disk(3) as (_, log):
        del log.names["partition.metadata"]
    assert site.come_to_rest() == [3]
    site.stop(2, 1)
    site.pause(1_000)
    assert (site.standing(3).fallback, site.elect(1, 3)) == (-1, ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE)
    assert site.come_to_rest() == [3]
    assert site.served() == site.values


@drawn_script
def a_topic_that_was_recreated_since_the_backup_waits_quietly_for_the_operator(site):
    site.create()
    backup = site.cluster.zookeeper.copy()
    stale_copy(site, 3)
    site.write(3)
    site.stop(*REPLICAS)
    site.restore(backup)
    site.mark_restored()
    site.start(*REPLICAS)
    site.pause(1_000)
    writes = len(site.cluster.zookeeper.writes)
    site.pause(3_000)
    assert (site.state.leader, site.reported_ahead(), len(site.cluster.zookeeper.writes)) == (-1, [1, 2, 3], writes)

    site.stop(*REPLICAS)  # as the runbook says, to keep the newer records
    for number in REPLICAS:
        with site.disk(number) as (_, log):
            del log.names["partition.metadata"]
    site.mark_restored()
    assert site.come_to_rest() == []
    assert (site.served(), site.set_aside()) == (site.values, set())
    site.check_agreement()
