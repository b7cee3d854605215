"""Scripted reassignments that a broker misses. The partition is on brokers 1, 2 and 3, and leaves broker 3."""

from __future__ import annotations

from odradek.broker.replication.repair.leftovers import GRACE_MS
from odradek.broker.replication.repair.peers import Peers
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.lost_data import script
from tests.simulation.real.scripted_site import CONFIG, TP
from tests.simulation.real.sessions import ZOOKEEPER
from tests.support import wire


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
    site.move(1, 2)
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
    site.move(1, 2)
    assert site.log(3) is not None
    site.cluster.heal()
    _is_deleted(site)
    site.move(1, 2, 3)
    site.check_whole(1, 2, 3)


@script
def an_ordinary_reassignment_leaves_no_leftover_to_ask_about(site):
    site.begin()
    questions = []
    site.patch(Peers, "epoch_end", lambda *arguments: questions.append(arguments))
    site.move(1, 2)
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
    site.move(1, 2)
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
    site.move(1, 2)
    site.start(3)
    assert site.cluster.brokers[3].server.replica_manager.high_watermarks.initial(site.log(3), TP) < len(site.values)
    _is_kept(site, site.values)


@script
def a_replica_that_a_restored_assignment_lacks_stays(site):
    site.begin(10, replicas=(1, 2), min_insync_replicas=1)
    backup = site.cluster.zookeeper.copy()
    site.move(1, 2, 3)
    site.stop(2, 1)
    site.produce(30)
    site.stop(3, 4)
    site.restore_at_once(backup)
    site.start(4, 1, 2, 3)
    site.settle(1, 2)
    _is_kept(site, site.values)


def _write(site, prefix, count=12):
    """Sends a batch for each of `count` keys."""
    for number in range(count):
        site.values.append(value := b"%d" % len(site.values))
        request = wire.produce_request(TP.topic, wire.batch([value], keys=[b"%s %d" % (prefix, number)]))
        site.run(lambda client, it=request: _is_written(client.ask(site.leader(client), it, 9)))


def _is_written(response):
    return None if response.responses[0].partition_responses[0].error_code else True


def _compact(site, offset):
    """Overwrites the keys until the leader has no record left below `offset`."""
    first_values = set(site.values[:offset])
    for _ in range(3):
        _write(site, b"new")
    site.wait(lambda: first_values.isdisjoint(site.stored(site.state.leader, "*.log")))


def _fork(site, **config):
    """ZooKeeper goes back to before a move to broker 3, whose epochs and offsets the partition then uses again.

    Returns the values that only broker 3 has. It is down.
    """
    site.cluster.config = CONFIG | {"log.cleaner.enable": "true"}
    site.begin(0, replicas=(1, 2), unclean_leader_election_enable="true", **config)
    backup = site.cluster.zookeeper.copy()
    site.move(3)
    site.wait(lambda: site.log(1) is None and site.log(2) is None)
    site.stop(3)
    site.start(3)
    _write(site, b"only")
    values, epoch = list(site.values), site.log(3).latest_epoch
    site.stop(3, 1, 2, 4)
    site.restore_at_once(backup)
    site.start(4, 1, 2)
    site.values = [b"given up"] * len(values)
    while site.state.leader_epoch <= epoch:
        site.settle(1, 2)
        _write(site, b"new")
        site.stop(follower := 3 - site.state.leader)
        site.start(follower)
    site.settle(1, 2)
    return values


@script
def a_leftover_stays_if_the_leader_has_other_records_in_its_epoch(site):
    values = _fork(site)
    site.start(3)
    _is_kept(site, values)
    site.stop(3)
    site.delete_records(len(values) + 1)  # so nothing is left to compare
    site.first = 0
    site.start(3)
    _is_kept(site, values)


@script
def a_leftover_stays_if_compaction_has_removed_the_leaders_other_records(site):
    values = _fork(site, cleanup_policy="compact")
    _compact(site, 2 * len(values))
    site.start(3)
    _is_kept(site, values)


@script
def a_leftover_goes_after_the_leader_has_compacted_its_records(site):
    site.cluster.config = CONFIG | {"log.cleaner.enable": "true"}
    site.begin(0, cleanup_policy="compact")
    _write(site, b"new")
    site.stop(3)
    site.move(1, 2)
    _compact(site, len(site.values))
    site.start(3)
    _is_deleted(site)


@script
def a_leftover_goes_after_the_leader_has_deleted_its_records(site):
    site.begin(4)
    site.stop(3)
    site.move(1, 2)
    site.produce(4)
    site.delete_records(6)
    site.start(3)
    _is_deleted(site)
