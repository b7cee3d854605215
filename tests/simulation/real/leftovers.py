"""Scripted reassignments that a broker misses. The partition is on brokers 1, 2 and 3, and leaves broker 3."""

from __future__ import annotations

from odradek.broker.replication.repair.leftovers import GRACE_MS
from odradek.broker.replication.repair.peers import Peers
from tests.campaign.tiered.leftovers import reassignment
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.lost_data import script
from tests.simulation.real.scripted_site import TP
from tests.simulation.real.sessions import ZOOKEEPER


def _move(site, *replicas):
    response = site.ask(4, reassignment(*TP, list(replicas)), 0)
    assert response.responses[0].partitions[0].error_code == 0, response
    site.wait(lambda: set(site.state.isr) == set(replicas))


def _is_deleted(site):
    site.wait(lambda: site.log(3) is None, Invariant.NO_LEFTOVERS)
    assert site.stored(3, "*.log") == []


def _is_kept(site, values):
    site.cluster.runtime.run_for(GRACE_MS + 2_000)
    if site.stored(3, "*.log") != values:
        raise InvariantBroken(Invariant.KEPT_COPIES, "broker 3 has deleted the last copy of committed records")


@script
def a_leftover_replica_goes_once_the_others_are_in_sync(site):
    site.begin(min_insync_replicas=1)
    site.kill(3)
    _move(site, 1, 2)
    site.stop(2)
    site.start(3)
    _is_kept(site, site.values)
    site.start(2)
    _is_deleted(site)
    site.check_whole(1, 2)


@script
def a_leftover_replica_goes_when_its_broker_reaches_zookeeper_again(site):
    site.begin()
    site.cluster.cut("broker-3", ZOOKEEPER)
    site.cluster.zookeeper.expire(site.cluster.brokers[3].session.session_id)
    site.wait(lambda: 3 not in site.state.isr)
    _move(site, 1, 2)
    assert site.log(3) is not None
    site.cluster.heal()
    _is_deleted(site)
    _move(site, 1, 2, 3)
    site.check_whole(1, 2, 3)


@script
def an_ordinary_reassignment_leaves_no_leftover_to_ask_about(site):
    site.begin()
    questions = []
    site.patch(Peers, "epoch_end", lambda *arguments: questions.append(arguments))
    _move(site, 1, 2)
    site.cluster.runtime.run_for(GRACE_MS + 2_000)
    assert (site.log(3), questions) == (None, [])


@script
def a_leftover_stays_if_an_unclean_leader_lacks_its_records(site):
    site.begin(10, min_insync_replicas=1)
    site.stop(2, 1)
    site.produce(30)
    site.stop(3)
    site.start(1, 2)
    site.wait(lambda: site.standing().fallback > 0)
    assert site.elect(1) == 0
    values = list(site.values)
    site.produce(40)
    _move(site, 1, 2)
    site.start(3)
    _is_kept(site, values)


@script
def a_leftover_stays_if_a_crash_has_hidden_that_its_last_records_were_committed(site):
    site.begin(10, min_insync_replicas=1)
    site.stop(2, 1)
    site.produce(4)
    site.kill(3)
    site.start(1, 2)
    site.wait(lambda: site.standing().fallback > 0)
    assert site.elect(1) == 0
    _move(site, 1, 2)
    site.start(3)
    assert site.cluster.brokers[3].server.replica_manager.high_watermarks.initial(site.log(3), TP) < len(site.values)
    _is_kept(site, site.values)


@script
def a_replica_that_a_restored_assignment_lacks_stays(site):
    site.begin(10, replicas=(1, 2), min_insync_replicas=1)
    backup = site.cluster.zookeeper.copy()
    _move(site, 1, 2, 3)
    site.stop(2, 1)
    site.produce(30)
    site.stop(3, 4)
    site.cluster.zookeeper = backup
    for session_id in backup.session_ids:
        backup.expire(session_id)
    site.start(4, 1, 2, 3)
    site.settle(1, 2)
    _is_kept(site, site.values)
