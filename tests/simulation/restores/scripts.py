"""Orders around a restore that few seeds draw."""

from __future__ import annotations

from collections import Counter
from copy import deepcopy
from functools import wraps

from odradek.broker.replication.follower.truncation import copies
from odradek.broker.replication.repair.peers import Peers
from odradek.controller.elections.eligibility import BRIEF_WAIT_MS
from odradek.log.records.batch import RecordBatch
from odradek.network.protocol.errors import ErrorCode
from tests.simulation.real.files import File
from tests.simulation.real.lost_data import script
from tests.simulation.real.scripted_site import TP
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


def _backup_on_every_replica(site, change=lambda number, log: None):
    """The topic is deleted and created again, and each broker gets the earlier files without their topic id."""
    site.min_isr = 2
    site.create()
    site.raise_epochs(1, 2, 3, 1, 2)
    site.write(12)
    site.pause(500)
    stale, deleted = stale_copy(site, 3)
    site.stop(*REPLICAS)
    files = next(each.names[str(TP)] for each in stale.names.values() if str(TP) in each.names)
    for number in REPLICAS:
        with site.disk(number) as (_, log):
            log.names = {name: deepcopy(file) for name, file in files.names.items() if name != "partition.metadata"}
            change(number, log)
    site.values = deleted


def _segments(log):
    return sorted(name for name in log.names if name.endswith(".log"))


@drawn_script
def copies_of_a_backup_without_a_topic_id_join_the_isr(site):
    site.patch(copies, "ROUND_BYTES", 200)
    _backup_on_every_replica(site)
    site.start(*REPLICAS)
    site.settle(*REPLICAS)
    restored = len(site.values)
    site.write(1)
    assert (site.served(), len(site.values), site.set_aside()) == (site.values, restored + 2, set())
    site.check_agreement()


@drawn_script
def a_copy_that_differs_in_its_first_batch_stays_out_untouched(site):
    def change(number, log):
        if number == 3:
            data = bytearray(log.names[_segments(log)[0]].content)
            first = RecordBatch(data)
            data[data.index(b"value")] = ord("V")
            data[17:21] = first.compute_crc().to_bytes(4)
            log.names[_segments(log)[0]] = File(data)

    _backup_on_every_replica(site, change)
    files = site.segments(3)
    site.start(*REPLICAS)
    site.wait(lambda: site.state.leader > 0)
    outside = [3] if site.state.leader != 3 else [1, 2]
    assert site.come_to_rest() == outside
    assert (site.segments(3), site.set_aside()) == (files, set())


@drawn_script
def a_shorter_copy_joins_and_catches_up(site):
    def change(number, log):
        if number == 1:
            last = _segments(log)[-1].removesuffix("log")
            log.names = {name: file for name, file in log.names.items() if not name.startswith(last)}

    _backup_on_every_replica(site, change)
    site.start(*REPLICAS)
    site.check_whole(*REPLICAS)
