"""Scripted losses on whole brokers.

The partition is on brokers 1, 2 and 3, and broker 1 loses data. A script raises `InvariantBroken`.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from functools import partial
from pathlib import Path

from odradek.controller.zk.ops import Delete, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.eligible import eligibility_path
from odradek.controller.zk.znodes.payloads import encode_partition_state
from odradek.log.config import MAX_INT64
from odradek.network.protocol.replica_tags import Standing
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.files import File
from tests.simulation.real.scripted_site import CONFIG, HIGH_WATERMARKS, LOG_STARTS, TP, Site
from tests.simulation.tiered.run import CONFIG as TIERED
from tests.simulation.tiered.run import import_tiering
from tests.support import wire
from tests.support.memory_store import MemoryStore

EPOCHS = "leader-epoch-checkpoint"
SCRIPTS = {}


def script(function):
    SCRIPTS[function.__name__] = function
    return function


def play(name, seed, directory):
    play_script(SCRIPTS[name], seed, directory)


def play_script(steps, seed, directory):
    import_tiering()
    disabled = logging.root.manager.disable
    logging.disable(logging.CRITICAL)
    try:
        with Cluster(seed, directory, 4, CONFIG) as cluster:
            steps(Site(cluster, cluster.patch))
    finally:
        logging.disable(disabled)


# -- elections ---------------------------------------------------------------------------------------------------------


@script
def an_isolated_leader_returns_empty(site):
    site.begin()
    site.isolate_leader()
    site.wait(lambda: site.state.isr == (1,))
    site.kill(1)
    site.wipe()
    site.cluster.heal()
    site.start(1)
    site.check_whole(1, 2, 3)


@script
def the_last_in_sync_replica_returns_with_half_its_log(site):
    site.begin()
    site.stop(2, 3)
    site.kill(1)
    site.lose_segments(slice(1, None), HIGH_WATERMARKS, "recovery-point-offset-checkpoint")
    site.start(1, 2)
    site.cluster.runtime.run_for(2_000)
    if site.state.leader != -1:
        raise InvariantBroken(Invariant.CLEAN_ELECTION, "neither replica is known to be complete")
    assert site.standing() == Standing(eligible=[3], last_known=[1], awaited=[3], fallback=2, fallback_end_offset=40)
    site.start(3)
    site.check_whole(1, 2, 3)
    assert site.standing() == Standing()
    assert eligibility_path(TP) not in site.cluster.zookeeper.nodes


@script
def the_last_to_stop_returns_with_an_earlier_disk(site):
    site.begin(20)
    site.stop(1)
    earlier = site.cluster.disk.copy(site.cluster.brokers[1].directory)
    site.start(1)
    site.produce(20)
    site.settle(1, 2, 3)
    site.stop(2, 3, 1, 4)
    site.cluster.disk.put(site.cluster.brokers[1].directory, earlier)
    site.start(1, 2)
    site.cluster.runtime.run_for(2_000)
    if site.state.leader != -1:
        raise InvariantBroken(Invariant.CLEAN_ELECTION, "an earlier disk passes for the last clean stop")
    site.start(3)
    site.check_whole(1, 2, 3)


@script
def all_are_killed_and_the_empty_one_returns_first(site):
    site.begin()
    site.kill(1, 2, 3, 4)
    site.wipe()
    _forget_high_watermarks(site, 2, 3)  # so no follower objects
    site.start(1)
    site.cluster.runtime.run_for(2_000)
    site.start(2)
    site.check_whole(1, 2)


@script
def two_of_three_return_before_the_last_session_has_expired(site):
    site.begin()
    for number in (2, 3):
        site.cluster.runtime.pause(site.cluster.brokers[number].process)
    site.kill(4, 1)
    site.start(1)
    site.wait(lambda: site.state.isr == (2, 3))
    site.kill(2)
    site.start(2)
    site.kill(3)
    site.wait(lambda: site.state.leader in (1, 2), Invariant.GOOD_REPLICAS_LEAD)
    site.check_whole(1, 2)


@script
def a_longer_log_of_an_older_epoch_loses(site):
    site.begin()
    site.isolate_leader()
    site.kill(1)
    earlier = site.cluster.disk.copy(site.cluster.brokers[1].directory)
    site.cluster.heal()
    site.start(1)
    site.produce(4)
    site.settle(1, 2, 3)
    site.kill(1, 2, 3, 4)
    _forget_high_watermarks(site, 2, 3)
    site.cluster.disk.put(site.cluster.brokers[1].directory, earlier)
    site.start(1, 2)
    site.check_whole(1, 2)


@script
def the_last_to_stop_stays_away(site):
    site.begin()
    site.stop(2, 3, 1, 4)
    site.start(2, 3)
    site.wait(lambda: site.state.leader > 0, Invariant.GOOD_REPLICAS_LEAD)
    site.check_whole(2, 3)


@script
def a_doubt_outlasts_a_clean_stop(site):
    site.begin()
    site.stop(2, 3, 1)
    with site.disk() as (log_dir, _):
        del log_dir.names[".odradek_cleanshutdown"]
    site.start(1)
    site.stop(1)
    site.start(1)
    site.cluster.runtime.run_for(2_000)
    if site.state.leader != -1:
        raise InvariantBroken(Invariant.CLEAN_ELECTION, "a restart has ended the doubt")
    site.start(3)
    site.check_whole(1, 3)


@script
def a_controller_misses_that_the_leader_has_restarted(site):
    """The state is written between the broker's registration and the next controller's start."""
    site.begin()
    site.cluster.runtime.pause(site.cluster.brokers[4].process)
    site.kill(1)
    site.wipe()
    site.start(1)
    site.cluster.zookeeper.apply(0, SetData(paths.partition_state(TP), encode_partition_state(site.state)), watch=False)
    site.kill(4)
    partitions = site.cluster.brokers[1].server.replica_manager.partitions
    if site.cluster.runtime.run(lambda: bool(partitions.leaders()), 3_000):
        raise InvariantBroken(Invariant.CLEAN_ELECTION, "an empty replica leads")
    site.check_whole(1, 2, 3)


@script
def an_empty_replica_waits_under_weak_settings(site):
    site.begin(min_insync_replicas=1, unclean_leader_election_enable="true")
    site.stop(2, 3, 1)
    site.wipe()
    site.start(1)
    site.cluster.runtime.run_for(1_000)
    site.kill(1)
    site.start(1)
    site.cluster.runtime.run_for(2_000)
    if site.state.leader != -1:
        raise InvariantBroken(Invariant.CLEAN_ELECTION, "an empty replica leads")
    assert site.standing().awaited == [2, 3]
    site.start(3, 2)
    site.check_whole(1, 2, 3)


@script
def the_only_in_sync_replica_returns_from_a_kill_under_weak_settings(site):
    site.begin(min_insync_replicas=1)
    site.stop(2, 3)
    site.produce(4)
    site.kill(1)
    site.start(1)
    site.check_whole(1)


@script
def a_lower_minimum_ends_eligibility_before_the_next_commit(site):
    site.begin()
    site.stop(2, 3)
    assert site.standing().eligible == [3]
    site.cluster.cut("broker-1", "broker-4")
    site.configure("min.insync.replicas", "1")
    site.wait(lambda: site.log(1).config.min_insync_replicas == 1)
    site.ask(1, wire.produce_request(TP.topic, wire.batch([b"40"]), acks=1), 9)
    site.values.append(b"40")
    if site.log(1).high_watermark > 40:
        raise InvariantBroken(Invariant.DURABILITY, "an eligible replica lacks a committed record")
    site.cluster.heal()
    site.produce(2)
    assert site.standing().eligible == []
    site.stop(1)
    site.start(3)
    site.cluster.runtime.run_for(2_000)
    assert site.standing().awaited == [1]


@script
def another_controllers_write_voids_the_eligible_replicas(site):
    site.begin()
    site.stop(2, 3, 1, 4)
    state = replace(site.state, leader_epoch=site.state.leader_epoch + 2)  # broker 1 has led again, and committed alone
    site.cluster.zookeeper.apply(0, SetData(paths.partition_state(TP), encode_partition_state(state)), watch=False)
    site.start(3)
    site.cluster.runtime.run_for(2_000)
    if site.state.leader != -1:
        raise InvariantBroken(Invariant.CLEAN_ELECTION, "a replica that is no longer eligible leads")
    site.start(1)
    site.check_whole(1, 3)


@script
def a_leader_whose_directory_has_failed_keeps_its_isr(site):
    site.begin()
    server = site.cluster.brokers[1].server
    site.patch(server.log_manager, "_on_dir_failure", lambda directory: None)  # its handling waits for the disk
    site.isolate_leader()
    server.log_manager.report_failure(site.log(1).parent_dir, "EIO")
    site.cluster.runtime.run_for(5_000)
    if site.state.isr != (1, 2, 3):
        raise InvariantBroken(Invariant.ISR_PROPOSED, "a leader without a disk has shrunk the ISR")


# -- followers ---------------------------------------------------------------------------------------------------------


def _lead_with_half_a_log(site):
    """With min.insync.replicas=1 and no journal, nothing shows that the only in-sync replica has lost its tail."""
    site.begin(min_insync_replicas=1, flush_messages=MAX_INT64)
    site.stop(2, 3)
    site.kill(1)
    site.lose_segments(slice(1, None), HIGH_WATERMARKS, "recovery-point-offset-checkpoint")
    site.start(1)
    site.wait(lambda: site.state.leader == 1)
    return site.log(1).log_end_offset


@script
def a_follower_with_the_committed_records_takes_over(site):
    _lead_with_half_a_log(site)
    site.start(2, 3)
    site.check_whole(1, 2, 3)


@script
def followers_set_aside_what_newer_commits_replace(site):
    end = _lead_with_half_a_log(site)
    lost, site.values = site.values[end:], site.values[:end]
    site.produce(2)
    site.start(2, 3)
    site.check_whole(1, 2, 3)
    site.check_set_aside(lost, 2, 3)


@script
def followers_set_aside_what_an_unclean_election_gives_up(site):
    site.begin()
    site.stop(2, 3, 1)
    site.wipe()
    site.start(1)
    site.wait(lambda: site.standing().last_known == [1])
    assert site.elect(1) == 0
    site.cluster.zookeeper.apply(0, Delete(paths.CONTROLLER), watch=False)  # the next one knows of it, too
    site.start(2, 3)
    site.settle(1, 2, 3)
    if site.state.leader != 1 or site.log(2).log_end_offset:
        raise InvariantBroken(Invariant.ADMIN_REQUESTS, "the unclean election was undone")
    site.check_set_aside(site.values, 2, 3)


@script
def followers_set_aside_under_a_controller_that_takes_no_reports(site):
    site.ignore_reports()
    site.begin()
    site.stop(2, 3, 1)
    site.wipe()
    site.start(1, 2, 3)
    _give_up_the_leaders_log(site)
    site.settle(1, 2, 3)
    site.check_set_aside(site.values, 2, 3)


def _give_up_the_leaders_log(site):
    site.cluster.runtime.run_for(500)
    assert site.lacks_only_copy(1)
    site.give_up_missing(1)


def _forget_high_watermarks(site, *numbers):
    for number in numbers:
        with site.disk(number) as (log_dir, _):
            del log_dir.names[HIGH_WATERMARKS]


@script
def an_unclean_election_deletes_nothing_above_a_stale_high_watermark(site):
    site.begin(20)
    site.stop(3)
    site.produce(20)
    site.kill(1, 2)
    _forget_high_watermarks(site, 1, 2)
    site.start(3)
    site.wait(lambda: site.standing().fallback_end_offset == 20)
    assert site.elect(1) == 0
    site.start(1, 2)
    site.settle(1, 2, 3)
    site.check_set_aside(site.values[20:], 1, 2)


@script
def followers_with_a_stale_high_watermark_set_aside_in_a_mixed_cluster(site):
    site.ignore_reports()
    site.begin()
    site.kill(1, 2, 3, 4)
    site.wipe()
    _forget_high_watermarks(site, 2, 3)
    site.start(1)
    site.wait(lambda: site.state.isr == (1,))
    _give_up_the_leaders_log(site)
    site.start(2, 3)
    site.settle(1, 2, 3)
    site.check_set_aside(site.values, 2, 3)


@script
def a_false_high_watermark_deposes_nobody_who_has_committed_more(site):
    site.begin()
    site.isolate_leader()
    site.kill(1)
    site.cluster.heal()
    site.produce(4)
    site.stop(2, 3)
    with site.disk() as (log_dir, _):
        log_dir.names[HIGH_WATERMARKS] = File(b"0\n1\nqueue 0 48\n")
    with site.disk(3) as (log_dir, _):
        del log_dir.names[HIGH_WATERMARKS]  # as after a new leader's first moments: its own says nothing
    site.start(3, 1)
    site.check_whole(1, 3)


# -- the log start -----------------------------------------------------------------------------------------------------


@script
def a_replica_without_its_first_segment_fetches_it_again(site):
    site.begin()
    site.stop(1)
    site.lose_segments(slice(0, 1))
    site.start(1)
    site.settle(1, 2, 3)
    site.check_whole(1, 2, 3)


@script
def a_leader_without_its_first_segment_deletes_nothing_and_yields(site):
    site.begin(min_insync_replicas=1)
    site.stop(2, 3)
    site.kill(1)
    site.lose_segments(slice(0, 1))
    site.start(1)
    site.wait(lambda: site.state.leader == 1)
    site.start(2, 3)
    site.check_whole(1, 2, 3)


@script
def a_follower_behind_an_unrecorded_start_keeps_its_records(site):
    site.begin(4, min_insync_replicas=1)
    site.stop(2, 3)
    site.produce(36)
    site.kill(1)
    site.lose_segments(slice(0, 1))
    site.start(1, 2)
    site.settle(1, 2)
    site.check_set_aside(site.values[:4], 2)


@script
def a_changed_start_checkpoint_deletes_nothing(site):
    site.begin(min_insync_replicas=1)
    site.delete_records(3)
    site.stop(2, 3, 1)
    with site.disk() as (log_dir, _):
        log_dir.names[LOG_STARTS] = File(b"0\n1\nqueue 0 38\n")
    site.start(1)
    site.cluster.runtime.run_for(4_000)
    site.start(2, 3)
    site.check_whole(1, 2, 3)
    assert site.stored(1, "*.salvaged") == []


@script
def a_false_start_is_not_put_down_to_retention(site):
    """The records have no timestamps, so the leader has none that is newer than the retention time."""
    site.patch(wire, "batch", partial(wire.batch, timestamps=(-1, -1)))
    site.begin(retention_ms=3_600_000)
    site.stop(2)
    with site.disk(2) as (log_dir, _):
        log_dir.names[LOG_STARTS] = File(b"0\n1\nqueue 0 1000000\n")
    site.start(2)
    site.check_whole(1, 2, 3)


@script
def a_recorded_start_outlasts_the_checkpoint(site):
    site.begin()
    site.delete_records(25)
    site.stop(2, 3, 1)
    for number in (1, 2, 3):
        with site.disk(number) as (log_dir, _):
            del log_dir.names[LOG_STARTS]
    site.start(1, 2, 3)
    site.check_whole(1, 2, 3)


@script
def an_earlier_releases_retention_is_no_loss(site):
    """It recorded no start, and this follower had applied it before the leader did."""
    site.begin()
    site.stop(2)
    with site.disk(2) as (_, log):
        log.names = {name: node for name, node in log.names.items() if not name.startswith(f"{0:020d}.")}
    site.cluster.config = CONFIG | {"log.retention.bytes": "1", "log.retention.check.interval.ms": "1000000"}
    site.cluster.config["log.initial.task.delay.ms"] = "1000000"
    site.start(2)
    site.settle(1, 2, 3)
    assert site.log(2).recorded_start == site.log(2).log_start_offset > site.log(1).log_start_offset
    assert site.stored(2, "*.salvaged") == []


def _all_killed_with_a_long_tail(site, records):
    site.begin(records)
    for _ in range(4):
        site.isolate_leader()
    site.kill(1, 2, 3, 4)
    site.cluster.heal()


@script
def an_uncommitted_tail_does_not_make_up_for_a_lost_first_segment(site):
    _all_killed_with_a_long_tail(site, 6)
    site.lose_segments(slice(0, 1))
    site.start(1, 2, 3)
    site.check_whole(1, 2, 3)


@script
def a_follower_is_truncated_inside_a_segment_whose_file_is_gone(site):
    _all_killed_with_a_long_tail(site, 6)
    with site.disk() as (_, log):
        del log.names[f"{0:020d}.log"]
    site.start(2, 3, 1)
    site.check_whole(1, 2, 3)


@script
def an_uncommitted_tail_does_not_make_up_for_a_false_start(site):
    _all_killed_with_a_long_tail(site, 40)
    with site.disk() as (log_dir, _):
        log_dir.names[LOG_STARTS] = File(b"0\n1\nqueue 0 49\n")
    site.start(1, 2, 3)
    site.check_whole(1, 2, 3)


@script
def a_follower_behind_a_false_start_makes_the_leader_lower_it(site):
    site.begin(4, min_insync_replicas=1)
    site.stop(2, 3)
    site.produce(36)
    site.stop(1)
    with site.disk() as (log_dir, _):
        log_dir.names[LOG_STARTS] = File(b"0\n1\nqueue 0 30\n")
    site.start(1, 2)
    site.check_whole(1, 2)


@script
def a_false_start_deletes_nothing_in_the_remote_store(site):
    objects = {}
    site.cluster.config = CONFIG | {key: value for key, value in TIERED.items() if "remote" in key or "features" in key}
    site.cluster.new_store = lambda: MemoryStore(objects)
    site.begin(remote_storage_enable="true", local_retention_bytes=1, min_insync_replicas=1)
    site.wait(lambda: len(site.log(1).segments) == 1)
    site.stop(2, 3, 1)
    uploaded = set(objects)
    with site.disk() as (log_dir, _):
        log_dir.names[LOG_STARTS] = File(b"0\n1\nqueue 0 38\n")
    site.start(1)
    site.cluster.runtime.run_for(8_000)
    site.start(2, 3)
    site.settle(1, 2, 3)
    if not uploaded <= set(objects) or any(site.log(each).log_start_offset for each in (1, 2, 3)):
        raise InvariantBroken(Invariant.JUSTIFIED_START, "uploaded records are gone")


@script
def a_start_that_two_replicas_have_inherited_is_recorded(site):
    """An earlier release has deleted records while broker 3 was down."""
    site.begin()
    site.stop(3)
    site.delete_records(25)
    site.stop(2, 1)
    for number in (1, 2):
        site.cluster.zookeeper.apply(0, Delete(f"/brokers/registrations/{number}"), watch=False)
        with site.disk(number) as (log_dir, log):
            del log.names["recorded-log-start"], log_dir.names[".odradek_cleanshutdown"]
    site.start(1, 2)
    site.settle(1, 2)
    site.start(3)
    site.check_whole(1, 2, 3)


# -- damage below the end ----------------------------------------------------------------------------------------------


def _leads_again_with_all_records(site):
    site.start(1)
    site.check_whole(1, 2, 3)
    assert site.elect(0) == 0


@script
def a_missing_middle_segment_is_fetched_again(site):
    site.begin(60)
    site.cluster.runtime.run_for(4_000)  # until the recovery point is checkpointed
    site.kill(1)
    site.lose_segments(slice(1, 2))
    _leads_again_with_all_records(site)


@script
def a_halved_first_segment_is_fetched_again(site):
    site.begin(60)
    site.stop(1)
    with site.disk() as (_, log):
        content = log.names[f"{0:020d}.log"].durable
        log.names[f"{0:020d}.log"] = File(content[: len(content) // 2])
    _leads_again_with_all_records(site)


@script
def a_zeroed_last_segment_is_fetched_again(site):
    site.begin()
    site.stop(1)
    with site.disk() as (_, log):
        name = max(each for each in log.names if each.endswith(".log"))
        log.names[name] = File(bytes(len(log.names[name].durable)))
    _leads_again_with_all_records(site)


@script
def a_log_with_a_gap_loses_the_comparison(site):
    _all_killed_with_a_long_tail(site, 60)
    site.lose_segments(slice(1, 2))
    site.start(1, 2, 3)
    site.check_whole(1, 2, 3)


def _leads_with_its_epochs_changed(site, change):
    """Broker 1 then returns with an uncommitted tail, which only the right epochs tell from committed records."""
    site.begin()
    earlier = File(Path(site.log(2).directory, EPOCHS).read_bytes())
    site.isolate_leader()
    site.kill(1)
    site.cluster.heal()
    site.produce(20)
    site.stop(2)
    with site.disk(2) as (_, log):
        change(log.names, earlier)
    site.start(2)
    site.settle(2, 3)
    site.stop(3)
    site.start(3, 1)
    assert site.state.leader == 2
    site.check_whole(1, 2, 3)


@script
def lost_leader_epochs_are_rebuilt(site):
    _leads_with_its_epochs_changed(site, lambda names, earlier: names.pop(EPOCHS))


@script
def older_leader_epochs_are_rebuilt(site):
    _leads_with_its_epochs_changed(site, lambda names, earlier: names.update({EPOCHS: earlier}))


@script
def replicas_learn_that_the_last_of_them_is_upgraded(site):
    site.begin()
    site.stop(3)
    site.cluster.zookeeper.apply(0, Delete("/brokers/registrations/3"), watch=False)
    for _ in range(2):
        site.stop(2)
        site.start(2)
        site.settle(1, 2)
    own = site.cluster.brokers[1].server.replica_manager.partitions.get(TP).replica
    assert not own.state.guidance.is_guarded
    site.start(3)
    site.wait(lambda: own.state.guidance.is_guarded)


@script
def a_follower_that_starts_over_keeps_the_recorded_start_through_a_kill(site):
    """Its files no longer show that it had the earlier records, so it would take them for lost."""
    site.cluster.config = CONFIG | {"log.flush.start.offset.checkpoint.interval.ms": "1000000"}
    site.begin(4)
    site.stop(3)
    site.produce(4)
    site.delete_records(6)
    site.start(3)
    site.wait(lambda: 3 in site.state.isr)
    site.kill(3, 2, 1)
    site.start(3)
    assert (site.log(3).recorded_start, site.log(3).log_start_offset) == (6, 6)
