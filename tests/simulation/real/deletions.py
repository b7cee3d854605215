"""Scripted deletions that some replicas miss. The partition is on brokers 1, 2 and 3."""

from __future__ import annotations

import json

from odradek.broker.replication.follower.leader_endpoint import LeaderEndpoint
from odradek.broker.replication.leader import missed_starts
from odradek.controller.zk.ops import Delete, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.eligible import eligibility_path
from odradek.controller.zk.znodes.registrations import REGISTRATIONS
from odradek.log.files.checkpoint import checked_text
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.files import File
from tests.simulation.real.lost_data import EPOCHS, script
from tests.simulation.real.scripted_site import CONFIG, LOG_STARTS, TP

LOG_START = f"{paths.topic_partition(TP)}/log_start"


def _first_served(site, *leaders):
    """The log start offset with which one of these begins to lead."""

    def leader():
        broker = site.cluster.brokers.get(site.state.leader)
        partition = broker.serving and broker.id in leaders and broker.server.replica_manager.partitions.get(TP)
        return partition and partition.replica.takes_writes

    assert site.cluster.runtime.run(lambda: site.state.leader > 0 and leader(), 20_000)
    return site.log(site.state.leader).log_start_offset


def _stays_deleted(site, *leaders):
    if (start := _first_served(site, *leaders)) != site.first:
        raise InvariantBroken(Invariant.DELETED_STAYS, f"the leader starts at {start}, not at {site.first}")


def _delete_alone(site, offset=30, **config):
    site.begin(**config)
    site.stop(3, 2)
    site.cluster.runtime.run_for(200)  # until broker 1 knows that they are gone
    site.delete_records(offset)


@script
def a_deletion_that_all_replicas_apply_writes_no_znode(site):
    site.begin()
    site.delete_records(30)
    site.cluster.runtime.run_for(1_000)
    site.stop(3, 2, 1)
    site.start(3, 2, 1)
    site.check_whole(1, 2, 3)
    assert LOG_START not in site.cluster.zookeeper.nodes


@script
def a_deletion_outlasts_a_kill_of_its_only_replica(site):
    _delete_alone(site)
    site.kill(1)
    site.start(1)
    assert site.cluster.brokers[1].server.log_manager.get_log(TP).log_start_offset == site.first


@script
def every_replica_has_stored_a_deletion_when_it_is_acknowledged(site):
    site.begin()
    site.delete_records(30)
    site.kill(1, 2, 3)
    site.start(2, 3)
    _stays_deleted(site, 2, 3)


@script
def the_next_leader_applies_what_the_last_one_deleted_alone(site):
    _delete_alone(site)
    site.stop(1, 4)
    site.start(3, 2)
    _stays_deleted(site, 2)
    site.start(1)
    site.check_whole(1, 2, 3)


@script
def a_deletion_of_all_records_outlasts_a_kill_of_the_leader(site):
    _delete_alone(site, 40)
    site.cluster.runtime.run_for(50)
    site.kill(1)
    site.start(2)
    _stays_deleted(site, 2)
    site.start(3, 1)
    site.produce(2)
    site.check_whole(1, 2, 3)


@script
def a_deletion_is_not_acknowledged_before_zookeeper_has_it_for_the_absent_replicas(site):
    site.begin()
    site.stop(3, 2)
    site.cluster.runtime.run_for(200)
    write_starts = missed_starts.write_starts

    def slowly(zk, starts):
        site.cluster.runtime.sleep(500)
        return write_starts(zk, starts)

    site.patch(missed_starts, "write_starts", slowly)
    site.delete_records(30)
    site.kill(1)
    site.start(2)
    _stays_deleted(site, 2)


@script
def a_deletion_outlasts_a_power_cut_of_all_replicas(site):
    site.begin(0, segment_bytes=1 << 20)
    for _ in range(4):
        site.produce(40)
        site.settle(1, 2, 3)
        site.delete_records(site.log(site.state.leader).log_end_offset)
        site.kill(1, 2, 3)
        for number in (1, 2, 3):
            site.cluster.disk.lose(site.cluster.brokers[number].directory)
        site.start(1, 2, 3)
        _stays_deleted(site, 1, 2, 3)


@script
def a_deletion_outlasts_a_kill_of_all_replicas(site):
    site.cluster.config = CONFIG | {"log.flush.start.offset.checkpoint.interval.ms": "600000"}
    site.begin()
    site.delete_records(1)
    site.cluster.runtime.run_for(1_000)
    site.kill(1, 2, 3)
    site.start(2, 3)
    _stays_deleted(site, 2, 3)


@script
def what_retention_deleted_alone_stays_deleted(site):
    site.begin()
    site.stop(3, 2)
    site.configure("retention.bytes", "1")
    site.wait(lambda: site.log(1).log_start_offset > 0)
    site.configure("retention.bytes", "-1")
    site.first = site.log(1).log_start_offset
    site.stop(1)
    site.start(2)
    _stays_deleted(site, 2)


@script
def the_start_of_another_topic_id_deletes_nothing(site):
    _delete_alone(site)
    site.stop(1)
    stored = json.loads(site.cluster.zookeeper.nodes[LOG_START].data)
    site.cluster.zookeeper.apply(
        0, SetData(LOG_START, json.dumps(stored | {"topic_id": "ab" * 16}).encode()), watch=False
    )
    site.start(2)
    assert _first_served(site, 2) == 0


@script
def an_earlier_start_deletes_no_records_that_took_its_offsets(site):
    site.begin(10, min_insync_replicas=1)
    site.stop(3, 2)
    site.produce(30)
    site.delete_records(30)
    site.stop(1)
    site.start(2)
    site.wait(lambda: site.standing().fallback == 2)
    assert site.elect(1) == 0
    assert _first_served(site, 2) == 10
    site.values[10:], site.first = [], 10
    site.produce(40)
    site.stop(2)
    site.start(2, 3)
    site.check_whole(2, 3)


def _store_start(site, number, offset, epoch):
    with site.disk(number) as (_, log):
        log.names["recorded-log-start"] = File(checked_text([str(offset), str(epoch)]))


def _reuse_deleted_offsets(site):
    """Broker 1 deletes all 30 records and stops. Broker 2 has only 10 of them, and takes 40 others."""
    site.begin(10, min_insync_replicas=1)
    site.stop(3, 2)
    site.produce(20)
    site.delete_records(30)
    site.stop(1)
    site.start(2)
    site.wait(lambda: site.standing().fallback == 2)
    assert site.elect(1) == 0
    site.values[10:], site.first = [], 10
    site.produce(40)


def _returns_and_leads_without_loss(site):
    site.start(1, 3)
    site.settle(1, 2, 3)
    assert site.elect(0) == 0
    site.check_whole(1, 2, 3)


@script
def a_replica_that_deleted_all_its_records_fetches_those_that_took_their_offsets(site):
    _reuse_deleted_offsets(site)
    _returns_and_leads_without_loss(site)


def _start_over_at(site, offset):
    with site.disk() as (_, log):
        log.names = {name: node for name, node in log.names.items() if not name.startswith(("0", EPOCHS))}
        log.names[f"{offset:020}.log"] = File(b"")


@script
def a_start_without_an_epoch_is_compared_after_an_unclean_election(site):
    """Release 0.6.0 leaves these files when a follower starts over."""
    _reuse_deleted_offsets(site)
    _start_over_at(site, 30)
    _store_start(site, 1, 30, -1)
    _returns_and_leads_without_loss(site)


@script
def a_start_is_compared_after_a_kill_while_the_replica_started_over(site):
    _reuse_deleted_offsets(site)
    _start_over_at(site, 36)
    _returns_and_leads_without_loss(site)


@script
def a_start_without_an_epoch_stays_after_clean_elections(site):
    site.begin(10)
    site.stop(1)
    site.produce(10)
    _start_over_at(site, 20)
    _store_start(site, 1, 20, -1)
    site.start(1)
    site.settle(1, 2, 3)
    if site.log(1).log_start_offset != 20:
        raise InvariantBroken(Invariant.NO_SECOND_COPY, "broker 1 has fetched its deleted records again")


@script
def a_stale_start_beyond_the_end_deletes_nothing_and_is_no_damage(site):
    site.begin()
    site.delete_records(30)
    site.wait(lambda: site.log(1).local.segments.first_base_offset > 0)
    site.stop(3, 2, 1)
    _store_start(site, 1, 50, 9)
    site.start(1, 2, 3)
    _stays_deleted(site, 1)
    site.check_whole(1, 2, 3)
    if _damage_found(site):
        raise InvariantBroken(Invariant.NO_FALSE_ALARM, "broker 1 takes its deleted records for damage")


@script
def an_emptied_replica_keeps_its_start_under_a_leader_of_the_same_history(site):
    site.begin(10)
    site.stop(1)
    site.start(1)
    site.produce(10)
    site.settle(1, 2, 3)
    site.log(3).offsets.maybe_increment_log_start_offset(20, "its own retention has run first")
    site.stop(3)
    site.patch(LeaderEndpoint, "list_offsets", lambda *_: {})  # ListOffsets needs an ACL that a follower may lack
    site.start(3)
    site.settle(1, 2, 3)
    if site.log(3).log_start_offset != 20:
        raise InvariantBroken(Invariant.NO_SECOND_COPY, "broker 3 has fetched its deleted records again")


def _upgrade(site):
    """Leaves only the znodes and files of Kafka and of releases before 0.4.0."""
    site.stop(4)
    for path in (LOG_START, eligibility_path(TP), *(f"{REGISTRATIONS}/{number}" for number in (1, 2, 3))):
        site.cluster.zookeeper.apply(0, Delete(path), watch=False)
    for number in (1, 2, 3):
        with site.disk(number) as (log_dir, log):
            del log_dir.names[".odradek_cleanshutdown"]
            log.names = {name: node for name, node in log.names.items() if not name.endswith(("deleted", "-log-start"))}


def _damage_found(site):
    return site.cluster.brokers[1].server.metrics.meter("kafka.log", "LogScrubber", "DamagedRangesFoundPerSec").count


def _upgrades_without_damage(site):
    _upgrade(site)
    site.start(1, 2, 3)
    site.settle(1, 2, 3)
    if _damage_found(site):
        raise InvariantBroken(Invariant.NO_FALSE_ALARM, "broker 1 takes its deleted records for damage")


@script
def a_deletion_before_an_upgrade_is_no_damage(site):
    _delete_alone(site)
    site.wait(lambda: site.log(1).local.segments.first_base_offset > 0)
    site.stop(1)
    _upgrades_without_damage(site)
    site.check_whole(1, 2, 3)


@script
def a_deletion_that_an_earlier_release_had_not_checkpointed_is_no_damage(site):
    """Only the missing segments and the leader epochs show it, as after a kill."""
    _delete_alone(site)
    site.wait(lambda: 0 < site.log(1).local.segments.first_base_offset < site.first)
    site.stop(1)
    site.lose_segments(slice(0, 0), LOG_STARTS)
    _upgrades_without_damage(site)


@script
def a_segment_that_is_lost_during_an_upgrade_is_fetched_again(site):
    site.begin()
    site.stop(3, 2, 1)
    site.lose_segments(slice(0, 1), LOG_STARTS)
    _upgrade(site)
    site.start(1, 2, 3)
    site.check_whole(1, 2, 3)


@script
def a_replica_that_copied_an_inherited_start_confirms_no_deletion(site):
    """Broker 1 has run without its first segment before the upgrade. Only broker 3 still has those records."""
    site.begin(min_insync_replicas=1)
    second, epoch = site.log(1).local.segments.base_offsets()[1], site.log(1).latest_epoch
    site.stop(3, 2, 1)
    site.lose_segments(slice(0, 1), LOG_STARTS)
    with site.disk() as (_, log):
        log.names[EPOCHS] = File(b"0\n1\n%d %d\n" % (epoch, second))
    _upgrade(site)
    site.wipe(2)
    site.start(1, 2)
    site.settle(1, 2)
    assert site.log(2).log_start_offset == second
    site.start(3)
    site.settle(1, 2, 3)
    if site.stored(3, "*.log") != site.values:
        raise InvariantBroken(Invariant.KEPT_COPIES, "broker 3 has deleted the last copy of committed records")


@script
def a_follower_that_starts_over_keeps_the_records_that_a_wrong_checkpoint_hides(site):
    site.begin(4, min_insync_replicas=1)
    site.stop(2, 3)
    site.produce(36)
    site.kill(1)
    site.lose_segments(slice(0, 1))
    with site.disk(2) as (log_dir, _):
        log_dir.names[LOG_STARTS] = File(b"0\n1\nqueue 0 4\n")
    site.start(1, 2)
    site.settle(1, 2)
    site.check_set_aside(site.values[:4], 2)
    assert site.log(2).notes.committed_aside == 4


@script
def files_that_all_replicas_miss_during_an_upgrade_are_set_aside_when_they_return(site):
    site.begin()
    name, second, parked = f"{0:020}.log", site.log(1).local.segments.base_offsets()[1], {}
    site.stop(3, 2, 1)
    _upgrade(site)
    for number in (1, 2, 3):
        with site.disk(number) as (_, log):
            parked[number] = log.names.pop(name)
    site.start(1, 2, 3)
    site.settle(1, 2, 3)
    site.stop(3, 2, 1)
    for number, file in parked.items():
        with site.disk(number) as (_, log):
            log.names[name] = file
    site.start(1, 2, 3)
    site.settle(1, 2, 3)
    site.check_set_aside(site.values[:second], 1, 2, 3)
