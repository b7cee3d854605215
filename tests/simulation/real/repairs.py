"""Scripts for repairs. A script raises `InvariantBroken`."""

from __future__ import annotations

import os
from contextlib import contextmanager
from types import SimpleNamespace

from odradek.broker.replication.repair.attempt import Attempt
from odradek.broker.replication.repair.peers import Peers
from odradek.log.directory.admission import State
from odradek.log.files.checkpoint import START_CHECKPOINT
from odradek.log.files.damage_file import Damage
from odradek.log.management import set_aside
from odradek.log.partition.damage import damage_of, report_damage
from odradek.log.records.batch import LOG_OVERHEAD
from odradek.log.records.record import iter_records
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.replica_tags import GivenUp, GiveUp, carried, tags_of
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real import files
from tests.simulation.real.compaction import begin_with_keys_that_will_go, pause_cleaning, remove_the_keys, stored_keys
from tests.simulation.real.crash_points import crash_in
from tests.simulation.real.ledger import BROKERS, EVENTS, OFFSETS, TABLE, TRANSACTIONS, script
from tests.simulation.real.readers import fetch_request
from tests.simulation.tiered.run import CONFIG as TIERED
from tests.support import wire
from tests.support.batches import iter_batches
from tests.support.memory_store import MemoryStore


def _begin(site, steps=8, **events_config):
    site.begin(**events_config)
    site.write(steps)
    site.cluster.runtime.run_for(2_500)


def _scrub(site, tp, *numbers):
    for number in numbers:
        site.cluster.brokers[number].server.log_manager.scrubber.suspect(tp, None)


@contextmanager
def _no_copies(site):
    def refuse(*_):
        raise ConnectionError

    connection = Peers._connection
    site.patch(Peers, "_connection", refuse)
    yield
    site.patch(Peers, "_connection", connection)


def _batches(site, number=1):
    return list(iter_batches(site.content(number)))


def _forget(site, number, tp, *patterns):
    for pattern in patterns:
        for path in site.files(number, tp, pattern):
            site.overwrite(path, None)


@script
def a_damaged_leader_resigns_and_fetches_one_batch(site):
    _begin(site)
    fetched, fetch = [], Peers._fetch
    site.patch(Peers, "_fetch", lambda *arguments: fetched.append(fetch(*arguments)) or fetched[-1])
    bad = site.flip(1, EVENTS, 5)
    site.check_all()
    if site.cluster.state_of(EVENTS).leader == 1:
        raise InvariantBroken(Invariant.GOOD_REPLICAS_LEAD, "the damaged replica has not resigned")
    assert not site.files(1, EVENTS, "*.salvaged")
    assert [len(each) for each in fetched] == [len(bad)]
    assert site.cluster.state_of(TABLE).leader_epoch == 0


@script
def a_follower_repairs_a_raised_leader_epoch_in_its_last_batch(site):
    _begin(site)
    site.stop(3)
    path = [each for each in site.files(3, EVENTS, "*.log") if each.stat().st_size][-1]
    data = bytearray(path.read_bytes())
    data[-_batches(site, 3)[-1].size_in_bytes + LOG_OVERHEAD] ^= 0x20
    site.overwrite(path, data)
    site.start(3)
    site.check_all()


@script
def a_raised_entry_of_the_active_time_index_stops_no_append(site):
    _begin(site)
    while not site.log(1).active_segment.time_index.entries:
        site.write(1)
    index = site.log(1).active_segment.time_index
    path = site.files(1, EVENTS, "*.timeindex")[-1]
    data = bytearray(path.read_bytes())
    data[(index.entries - 1) * index.ENTRY_SIZE + 1] ^= 1
    site.overwrite(path, data)
    site.wait_repaired([1])
    site.write(4)
    site.check_all()


@script
def three_replicas_are_damaged_in_one_segment(site):
    _begin(site)
    for number, batch in zip(BROKERS, _batches(site), strict=False):
        site.flip(number, EVENTS, batch.base_offset)
    site.check_all()


@script
def a_lost_segment_is_pieced_together_from_two_damaged_replicas(site):
    _begin(site)
    second = site.files(1, EVENTS, "*.log")[1]
    for number, batch in zip((2, 3), iter_batches(second.read_bytes()), strict=False):
        site.flip(number, EVENTS, batch.base_offset)
    site.stop(1)
    site.overwrite(second, None)
    site.start(1)
    site.check_all()


@script
def three_compacted_replicas_are_damaged_in_different_places(site):
    _begin(site, 20)
    site.compact()
    batches = [list(iter_batches(site.content(number, TABLE))) for number in BROKERS]
    common = sorted(set.intersection(*({each.base_offset for each in own} for own in batches)))
    for number, offset in zip(BROKERS, common[:: len(common) // 3], strict=False):
        site.flip(number, TABLE, offset)
    site.check_all()


def _damage_a_commit_and_the_abort_after_it(site, *, is_commit_found):
    """On broker 1, while the others have damage elsewhere. At first, only the abort can be fetched."""
    site.begin()
    for number, commit in enumerate((True, False, True, True, True)):  # a segment each
        site.send(0, TABLE, (b"key %d" % number, site.rng.randbytes(300)))
        if not number:
            pause_cleaning(site, *BROKERS)
        site.end(0, commit)
    site.cluster.runtime.run_for(2_500)
    assert site.log(1, TABLE).local.segments.get(2) is not None
    fetch, available = Peers._fetch, {3}

    def fetch_available(peers, connection, partition, broker, offset, *limits):
        if offset not in available:
            raise ConnectionError
        return fetch(peers, connection, partition, broker, offset, *limits)

    site.patch(Peers, "_fetch", fetch_available)
    for number, offset in ((2, 4), (3, 6), (1, 1), (1, 3)):
        site.flip(number, TABLE, offset)
        if offset != 1 or is_commit_found:
            site.cluster.brokers[number].server.log_manager.scrubber.suspect(TABLE, offset)
    site.cluster.runtime.run_for(500)
    available.add(1)
    _scrub(site, TABLE, 1)
    site.cluster.runtime.run_for(200)
    site.wait(lambda: not damage_of(site.log(1, TABLE)), Invariant.REPAIR)
    site.check_reads(1)
    site.patch(Peers, "_fetch", fetch)
    site.check_all()


@script
def a_repair_after_a_damaged_commit_hides_no_record(site):
    _damage_a_commit_and_the_abort_after_it(site, is_commit_found=True)


@script
def a_repair_after_a_commit_with_unknown_damage_hides_no_record(site):
    _damage_a_commit_and_the_abort_after_it(site, is_commit_found=False)


@script
def a_repair_ends_if_the_cleaner_has_merged_the_damaged_segment(site):
    """The damage was recorded after a cleaning had read the segment."""
    _begin(site, 2)
    site.compact()
    log = site.log(2, TABLE)
    merged = next(each for each in range(log.log_end_offset) if log.local.segments.get(each) is None)
    report_damage(log, Damage(merged, merged, merged, "wrong checksum"))
    site.check_all([2])


@script
def a_repair_from_another_compaction_revives_no_key(site):
    """As beside Apache Kafka: the others have the deleted value and its tombstone, and do not say so."""
    site.patch(Peers, "summary", lambda *_: None)
    begin_with_keys_that_will_go(site)
    site.send(0, TABLE, (b"kept", b"x" * 300))
    site.end(0)
    site.send(0, TABLE, (b"kept too", b"x" * 300))
    site.end(0)
    pause_cleaning(site, 2, 3)
    remove_the_keys(site)
    site.compact()
    assert b"deleted" not in stored_keys(site, 1)
    site.flip(1, TABLE, 0)
    site.check_all()
    site.compact()
    site.check_all()


def _end_compaction_while_replicas_differ(site, *uncompacted):
    """The second segment has only aborted records, so the others' first segment is whole and a gap follows it."""
    site.begin()
    site.send(0, TABLE, (b"kept", site.rng.randbytes(400)))
    pause_cleaning(site, *uncompacted)
    site.end(0)
    for key in range(2):
        site.send(1, TABLE, (b"aborted %d" % key, site.rng.randbytes(400)))
    site.send(0, TABLE, (b"kept too", site.rng.randbytes(400)))
    site.end(0)
    site.end(1, commit=False)
    for key in range(3):  # the cleaner keeps the header of a producer's last batch
        site.send(1, TABLE, (b"last %d" % key, site.rng.randbytes(400)))
        site.end(1)
        site.cluster.runtime.run_for(1_200)
    assert [b"aborted 0" in stored_keys(site, each) for each in BROKERS] == [each in uncompacted for each in BROKERS]
    policy = AlterableConfig(name="cleanup.policy", value="delete")
    resource = AlterConfigsResource(resource_type=2, resource_name=TABLE.topic, configs=[policy])
    assert site.ask(1, IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0].error_code == 0
    site.cluster.runtime.run_for(2_500)


def _forget_the_compaction(site, number):
    """As another release leaves a copy of a compacted log."""
    _forget(site, number, TABLE, "*.seal.deleted", "../cleaner-offset-checkpoint")


@script
def gaps_of_an_earlier_compaction_are_no_damage(site):
    _end_compaction_while_replicas_differ(site, 2, 3)
    before = site.content(1, TABLE)
    for forgets in (False, True):
        site.kill(1)
        if forgets:
            _forget_the_compaction(site, 1)
        site.start(1)
        site.check_all()
        assert site.content(1, TABLE) == before
        assert not site.log(1, TABLE).losses.missing


@script
def a_log_that_was_compacted_once_is_not_mixed_with_another(site):
    _end_compaction_while_replicas_differ(site, 2, 3)
    site.stop(1)
    _forget_the_compaction(site, 1)
    site.flip(1, TABLE, 1)
    site.start(1)
    site.check_all()
    if site.content(1, TABLE) != site.content(2, TABLE):
        raise InvariantBroken(Invariant.COMPACTION, "the log is a mix of two compactions")


@script
def an_uncompacted_log_takes_no_compacted_range(site):
    _end_compaction_while_replicas_differ(site, 1)
    site.flip(1, TABLE, 2)
    site.check_all()
    assert b"aborted 0" not in stored_keys(site, 1)


@script
def a_mix_of_compactions_revives_no_aborted_record(site):
    """All are damaged. Broker 1 has removed the aborted records, and with them the entry of its transaction index."""
    _end_compaction_while_replicas_differ(site, 2, 3)
    repair = Attempt.repair
    site.patch(Attempt, "repair", lambda attempt: None)
    first = site.files(1, TABLE, "*.log")[0]
    site.overwrite(first, first.read_bytes()[:-1])
    for number, offset in ((2, 7), (3, 9)):
        site.flip(number, TABLE, offset)
    _scrub(site, TABLE, *BROKERS)
    site.wait(lambda: all(damage_of(site.log(number, TABLE)) for number in BROKERS))
    site.patch(Attempt, "repair", lambda attempt: attempt._log is site.log(1, TABLE) and repair(attempt))
    site.wait(lambda: not damage_of(site.log(1, TABLE)), Invariant.REPAIR)
    site.check_reads(1)


@script
def gaps_that_compaction_could_have_left_are_not_repaired(site):
    """Nothing shows whether the earlier release has compacted the log, or has lost its second segment."""
    site.begin()
    for key in (b"first", b"again", b"again", b"last"):
        site.send(0, EVENTS, (key, site.rng.randbytes(400)))
        site.end(0)
    site.cluster.runtime.run_for(2_500)
    site.stop(1)
    _forget(site, 1, EVENTS, "*.seal.deleted", "../.odradek_cleanshutdown", f"{2:020d}.*")
    site.start(1)
    site.wait_in_sync()
    site.wait(lambda: not site.log(1).losses.missing)
    assert len(_batches(site)) == 6
    site.stop(1)
    _forget(site, 1, EVENTS, "*.seal.deleted", "../.odradek_cleanshutdown", f"{4:020d}.*")
    site.start(1)  # the newest record of a key is gone now
    site.wait(lambda: len(_batches(site)) == 8, Invariant.REPAIR)
    site.check_all()


def _lose_a_compacted_segment_silently(site, *numbers):
    """The first, with its seal. Broker 1 has it intact, and damage in the next. Returns the segment's content."""
    site.begin()
    for key in range(6):
        site.send(0, TABLE, (b"key %d" % key, b"x" * 300))
        site.end(0)
    site.cluster.runtime.run_for(2_500)
    pause_cleaning(site, *BROKERS)
    for number in numbers:
        first = site.log(number, TABLE).segments[0]
        first.truncate_to(0)
        _forget(site, number, TABLE, f"{first.base_offset:020d}.seal.deleted")
    first, second = site.log(1, TABLE).segments[:2]
    content = site.files(1, TABLE, "*.log")[0].read_bytes()
    site.flip(1, TABLE, second.base_offset)
    _scrub(site, TABLE, 1)
    site.wait_repaired([1])
    return content


@script
def a_compacted_log_is_not_fetched_from_a_replica_that_lacks_its_keys(site):
    _lose_a_compacted_segment_silently(site, 2)
    site.check_reads(1)
    assert not site.files(1, TABLE, "*.salvaged")


@script
def records_that_every_other_replica_lacks_are_salvaged(site):
    content = _lose_a_compacted_segment_silently(site, 2, 3)
    if content not in [each.read_bytes() for each in site.files(1, TABLE, "*.salvaged")]:
        raise InvariantBroken(Invariant.KEPT_COPIES, "the last copy of a key's value is gone")


@script
def records_that_another_replica_has_compacted_away_are_not_salvaged(site):
    begin_with_keys_that_will_go(site)
    pause_cleaning(site, 1)
    site.write(8)
    remove_the_keys(site)
    site.flip(1, TABLE, site.log(1, TABLE).segments[-2].base_offset)
    site.check_all()
    assert not site.files(1, TABLE, "*.salvaged")


@script
def damage_that_only_a_seal_shows_outlasts_a_loss_of_power(site):
    """The file is an older version of itself: all its batches are intact."""
    begin_with_keys_that_will_go(site)
    pause_cleaning(site, 1)
    site.write(4)
    path = site.files(1, TABLE, "*.log")[0]
    older = path.read_bytes()
    site.cluster.brokers[1].server.log_manager.cleaner.manager.resume(TABLE)
    remove_the_keys(site)
    site.compact()
    with _no_copies(site):
        site.overwrite(path, older)
        _scrub(site, TABLE, 1)
        site.wait(lambda: damage_of(site.log(1, TABLE)))
        found = damage_of(site.log(1, TABLE))
        site.kill(1)
        site.patch(files, "_some", lambda count, rng: 0)  # only what was synced is kept
        site.cluster.disk.lose(site.cluster.brokers[1].directory)
        site.start(1)
        if damage_of(site.log(1, TABLE)) != found:
            raise InvariantBroken(Invariant.DURABILITY, f"{found} is forgotten")
    site.check_all()


@script
def coordinators_load_again_after_a_repair_in_place(site):
    """Under a controller that takes no reports, the damaged replica stays the leader."""
    site.ignore_reports()
    _begin(site)
    for tp in (OFFSETS, TRANSACTIONS):
        leader = site.cluster.state_of(tp).leader
        site.stop(leader)
        site.flip(leader, tp, 0)
        with _no_copies(site):
            site.start(leader)
            site.wait_in_sync()
            site.elect_preferred()
            site.cluster.runtime.run_for(500)
            assert damage_of(site.log(leader, tp))
        site.write(2)
        site.check_offsets()
        assert site.cluster.state_of(tp).leader == leader
    site.check_all()


@script
def producers_are_rebuilt_with_the_repaired_batches(site):
    """The start replays the producers over the damaged first batch of a transaction, which is aborted later."""
    _begin(site, 6)
    site.send(0, EVENTS, (None, b"aborted"))
    for _ in range(3):
        site.send(1, EVENTS, (None, b"x" * 300))
    site.end(1)
    site.cluster.runtime.run_for(600)
    site.stop(3, 2, 1)
    site.flip(1, EVENTS, site.writers[0].pending[0][1])
    _forget(site, 1, EVENTS, "*.snapshot")
    site.start(1, 2, 3)
    site.wait_in_sync()
    site.end(0, commit=False)
    site.write(3)
    site.check_all()


@script
def an_abort_that_was_indexed_without_the_commit_before_it_hides_no_record(site):
    """The start replays the producers over a damaged commit, so that transaction seems to last until the abort."""
    site.begin()
    for writer in range(2):
        site.send(writer, EVENTS, (None, site.rng.randbytes(300)))
        site.end(writer)
    site.cluster.runtime.run_for(600)
    site.stop(3)
    site.flip(3, EVENTS, 1)
    _forget(site, 3, EVENTS, "*.snapshot")
    with _no_copies(site):
        site.start(3)
        site.send(0, EVENTS, (None, b"aborted"))
        site.end(0, commit=False)
        site.wait(lambda: site.log(3).log_end_offset == 6)
    site.check_all([3])


def _lose_a_segment_of_an_earlier_release(site, *numbers):
    _begin(site)
    site.stop(3, 2, 1)
    lost = site.files(1, EVENTS, "*.log")[1]
    offsets = [record.offset for batch in iter_batches(lost.read_bytes()) for record in iter_records(batch)]
    for number in BROKERS:
        _forget(site, number, EVENTS, "*.seal.deleted", "../.odradek_cleanshutdown")
    for number in numbers:
        _forget(site, number, EVENTS, f"{lost.stem}.*")
    return offsets


@script
def a_gap_of_an_earlier_release_is_repaired(site):
    _lose_a_segment_of_an_earlier_release(site, 1, 2)
    site.start(1, 2)
    site.cluster.runtime.run_for(1_000)
    site.start(3)
    site.cluster.runtime.run_for(4_000)
    site.check_all()


@script
def a_gap_that_all_replicas_have_is_no_damage(site):
    _lose_a_segment_of_an_earlier_release(site, *BROKERS)
    site.start(*BROKERS)
    site.wait_in_sync()
    site.wait(lambda: not any(site.log(number).losses.missing for number in BROKERS))


def _begin_tiered(site, steps=8, **config):
    objects = {}
    site.cluster.config = site.cluster.config | {k: v for k, v in TIERED.items() if "remote" in k or "features" in k}
    site.cluster.new_store = lambda: MemoryStore(objects)
    _begin(site, steps, remote_storage_enable="true", **config)


@script
def the_remote_store_repairs_what_no_replica_has(site):
    _begin_tiered(site)
    for number in BROKERS:
        site.flip(number, EVENTS, 3)
    site.check_all()


@script
def a_changed_character_of_the_topic_id_is_corrected(site):
    _begin(site, 2)
    site.stop(1)
    (path,) = site.files(1, EVENTS, "partition.metadata")
    content = path.read_bytes()
    site.overwrite(path, content[:-5] + (b"A" if content[-5:-4] != b"A" else b"B") + content[-4:])
    site.start(1)
    site.check_all([1])
    assert path.read_bytes() == content


@script
def a_repair_waits_for_free_space(site):
    _begin(site)
    free = SimpleNamespace(f_blocks=1 << 20, f_bavail=100, f_frsize=1)
    site.patch(os, "statvfs", lambda path: free)
    site.flip(2, EVENTS, 0)
    _scrub(site, EVENTS, 2)
    site.cluster.runtime.run_for(1_000)
    assert damage_of(site.log(2))
    free.f_bavail = 10_000
    site.check_all([2])


@script
def a_segment_that_waits_for_its_repair_is_truncated(site):
    site.begin(segment_bytes="100000", segment_ms=str(2**60))
    site.write(2)
    site.cluster.runtime.run_for(600)
    for follower in (2, 3):
        site.cluster.cut(f"broker-{follower}", "broker-1")
        site.cluster.cut("broker-1", f"broker-{follower}")
    site.cluster.runtime.run_for(600)
    site.ask(1, wire.produce_request(EVENTS.topic, wire.batch([b"never committed"] * 8), acks=1), 9)
    with _no_copies(site):
        site.flip(1, EVENTS, 0)
        _scrub(site, EVENTS, 1)
        site.cluster.zookeeper.expire(site.cluster.brokers[1].session.session_id)
        site.wait(lambda: site.log(2).latest_epoch > 0)
        site.cluster.heal()
        site.wait(lambda: site.log(1).local.truncations)
    site.check_all()


def _remove_first_segments(site, tp, counts, *patterns):
    """By broker, how many. Returns where each log's files then begin."""
    site.stop(*counts)
    for number, count in counts.items():
        for path in site.files(number, tp, "*.log")[:count]:
            _forget(site, number, tp, *(path.stem + each for each in patterns))
    return {number: int(site.files(number, tp, "*.log")[0].stem) for number in counts}


@script
def first_segments_that_were_removed_by_hand_are_all_that_is_fetched(site):
    _begin(site, 12)
    site.compact()
    kept = [each.stat().st_ino for each in site.files(3, EVENTS, "*.log")[2:]]
    for tp in (EVENTS, TABLE):
        _remove_first_segments(site, tp, {3: 2}, ".*")
        site.start(3)
        site.wait(lambda tp=tp: site.log(3, tp).log_start_offset == 0, Invariant.DURABILITY)
        site.check_all()
        assert not site.files(3, tp, "*.salvaged")
    assert [each.stat().st_ino for each in site.files(3, EVENTS, "*.log")[-len(kept) :]] == kept


@script
def a_removed_first_segment_is_fetched_from_a_start_inside_a_batch(site):
    site.begin()
    site.send(0, EVENTS, *((None, site.value()) for _ in range(3)))
    site.write(8)
    wanted = DeleteRecordsTopic(name=EVENTS.topic, partitions=[DeleteRecordsPartition(offset=1)])
    site.ask(1, DeleteRecordsRequest(topics=[wanted], timeout_ms=3_000), 2)
    _remove_first_segments(site, EVENTS, {3: 1}, ".*")
    site.start(3)
    site.wait(lambda: site.content(3) == site.content(1), Invariant.REPAIR)
    assert site.log(3).log_start_offset == 1


def _starts_later_once_all_have_answered(site, pattern):
    _begin(site, 12)
    start = min(_remove_first_segments(site, EVENTS, {3: 1, 2: 2, 1: 2}, pattern).values())
    site.start(1, 2)
    site.cluster.runtime.run_for(3_000)
    if site.log(1).recorded_start or site.log(2).recorded_start:
        raise InvariantBroken(Invariant.JUSTIFIED_START, "broker 3 may have the records")
    site.start(3)
    logs = [site.log(number) for number in BROKERS]
    site.wait(lambda: all(each.recorded_start == each.log_start_offset == start for each in logs), Invariant.REPAIR)
    site.wait_repaired(BROKERS)
    for number in BROKERS:
        assert [each.base_offset for each in _batches(site, number)][:1] == [start]
        assert not site.files(number, EVENTS, "*.salvaged")


@script
def a_log_starts_after_first_files_that_are_gone_everywhere(site):
    _starts_later_once_all_have_answered(site, ".log")


@script
def a_log_starts_after_first_files_that_are_gone_everywhere_with_their_seals(site):
    _starts_later_once_all_have_answered(site, ".*")


@script
def a_tiered_log_keeps_its_start_if_the_store_has_the_files_that_are_gone(site):
    _begin_tiered(site)
    for number in BROKERS:
        path = site.files(number, EVENTS, "*.log")[0]
        site.overwrite(path, b"")
    _scrub(site, EVENTS, *BROKERS)
    site.check_all()


def _keeps_its_start(site, *numbers):
    site.cluster.runtime.run_for(3_000)
    if any(site.log(each).recorded_start for each in numbers):
        raise InvariantBroken(Invariant.JUSTIFIED_START, "the store has the records, or may have them")


@script
def a_tiered_log_without_its_checkpoints_keeps_what_ends_where_its_files_begin(site):
    _begin_tiered(site, 4, replicas=[1], local_retention_bytes="1")
    site.wait(lambda: len(site.log(1).segments) == 1)
    site.stop(1)
    _forget(site, 1, EVENTS, START_CHECKPOINT, "leader-epoch-checkpoint")
    site.start(1)
    _keeps_its_start(site, 1)


@script
def a_log_keeps_its_start_while_the_store_may_know_it_as_tiered(site):
    _begin(site)
    start = _remove_first_segments(site, EVENTS, dict.fromkeys(BROKERS, 1), ".log")[1]
    site.start(1, 2)
    for number in (1, 2):
        site.log(number).env.may_expire = lambda _: False
    site.start(3)
    site.log(3).env.may_expire = lambda _: False
    _keeps_its_start(site, *BROKERS)
    for number in BROKERS:
        site.log(number).env.may_expire = lambda _: True
    site.wait(lambda: all(site.log(each).recorded_start == start for each in BROKERS), Invariant.REPAIR)


@script
def a_tiered_log_starts_after_first_files_that_were_never_uploaded(site):
    _begin_tiered(site, 4, remote_log_copy_disable="true", local_retention_ms="-2")
    start = _remove_first_segments(site, EVENTS, dict.fromkeys(BROKERS, 1), ".log")[1]
    site.start(*BROKERS)
    site.wait(lambda: all(site.log(each).recorded_start == start for each in BROKERS), Invariant.REPAIR)


@script
def a_repair_does_not_fill_the_disk_that_removed_files_have_freed(site):
    _begin(site)
    size = site.files(3, EVENTS, "*.log")[0].stat().st_size
    free = SimpleNamespace(f_blocks=1 << 20, f_bavail=size + 100, f_frsize=1)
    site.patch(os, "statvfs", lambda path: free)
    _remove_first_segments(site, EVENTS, {3: 1}, ".*")
    site.start(3)
    site.cluster.runtime.run_for(2_000)
    assert damage_of(site.log(3))
    free.f_bavail = 10_000
    site.check_all([3])


@script
def the_cut_end_of_a_log_is_kept_only_until_it_is_back(site):
    _begin(site, 2, segment_bytes="100000", segment_ms=str(2**60))
    removed, unlink = [], set_aside.unlink_if_exists
    site.patch(set_aside, "unlink_if_exists", lambda path: removed.append(path) or unlink(path))
    site.stop(3)
    site.overwrite(site.files(3, EVENTS, "*.log")[0], site.content(3)[:-1])
    site.start(3)
    site.wait(lambda: len(removed) == 1, Invariant.REPAIR)
    site.kill(3)
    site.flip(3, EVENTS, 0)
    site.start(3)
    site.wait(lambda: site.content(3) == site.content(1), Invariant.REPAIR)
    assert len(removed) == 1  # a synced batch is repaired in place, even after a crash
    assert not site.files(3, EVENTS, "*.salvaged")


def crash_in_a_repair(site, tp, calls):
    """Of a lost segment, which only its seal shows. False if the repair makes fewer calls to the disk."""
    site.stop(1)
    site.overwrite(site.files(1, tp, "*.log")[0], None)
    site.cluster.brokers[1].start()
    victim = crash_in(site.cluster, "a repair", rf"open .*broker-1/./{tp}/.*\.log\.cleaned", calls)
    if victim is not None:
        if calls % 2:
            site.cluster.disk.lose(victim.directory)
        site.cluster.zookeeper.expire(victim.session.session_id)
        site.start(1)
    site.check_all([1])
    return victim is not None


@script
def a_repair_survives_a_crash_before_the_swap(site):
    _begin(site)
    site.stop(1)
    site.overwrite(site.files(1, EVENTS, "*.log")[1], None)
    site.cluster.brokers[1].start()
    assert crash_in(site.cluster, "a repair", rf"rename .*{EVENTS}/.*\.log\.cleaned", 0) is not None
    site.start(1)
    site.check_all()


# -- without a good copy -----------------------------------------------------------------------------------------------


def _give_up(site, tp=EVENTS, *, is_forced=False):
    asked = GiveUp(topic=tp.topic, is_forced=is_forced)
    site.wait(lambda: site.cluster.state_of(tp).leader > 0)
    response = site.ask(site.cluster.state_of(tp).leader, DeleteRecordsRequest(unknown_tags=tags_of(asked)), 2)
    outcome = carried(response, GivenUp)
    return ErrorCode.of(outcome.error_code), [range(each.start, each.end) for each in outcome.offsets]


def _damage_everywhere(site, offset, numbers=BROKERS):
    for number in numbers:
        site.flip(number, EVENTS, offset)
    _scrub(site, EVENTS, *numbers)
    site.cluster.runtime.run_for(1_500)
    answer = site.ask(site.cluster.state_of(EVENTS).leader, fetch_request(EVENTS.topic, 0, -1, offset, 9_000), 11)
    if answer.responses[0].partitions[0].error_code != ErrorCode.CORRUPT_MESSAGE:
        raise InvariantBroken(Invariant.DURABILITY, f"offset {offset} is passed over")


def _stall(site, log):
    site.patch(log.env.disks[log.parent_dir], "state", State(is_stalled=True))


@script
def a_leader_does_not_resign_for_a_replica_with_the_same_damage_whose_disk_hangs(site):
    _begin(site, 2)
    _damage_everywhere(site, 0)
    site.wait_in_sync()
    before = site.cluster.state_of(EVENTS)
    follower = next(each for each in BROKERS if each != before.leader)
    _stall(site, site.log(follower))
    for listener in site.log(before.leader).env.damage_listeners:
        listener(EVENTS)
    site.cluster.runtime.run_for(1_000)
    if site.cluster.state_of(EVENTS).leader_epoch != before.leader_epoch:
        raise InvariantBroken(Invariant.GOOD_REPLICAS_LEAD, "the leader has resigned")


@script
def a_leader_does_not_resign_for_an_intact_replica_whose_disk_hangs(site):
    _begin(site, 2)
    for follower in (2, 3):
        _stall(site, site.log(follower))
    site.flip(1, EVENTS, 0)
    _scrub(site, EVENTS, 1)
    site.cluster.runtime.run_for(1_000)
    if site.cluster.state_of(EVENTS).leader_epoch:
        raise InvariantBroken(Invariant.GOOD_REPLICAS_LEAD, "the leader has resigned")


@script
def the_last_batch_can_be_given_up(site):
    """No record follows it: the coordinator takes none until it has read its log to the end."""
    site.begin()
    site.send(0, EVENTS, (None, site.value()))
    site.end(0)
    for group in ("kept", "kept", "lost"):
        site.commit(group)
    site.ask(1, wire.produce_request(EVENTS.topic, wire.batch([b"lost"] * 3)), 9)
    site.cluster.runtime.run_for(600)
    for tp, count in ((EVENTS, 3), (OFFSETS, 1)):
        end = site.log(1, tp).log_end_offset
        for number in BROKERS:
            site.flip(number, tp, end - 1)
        _scrub(site, tp, *BROKERS)
        site.cluster.runtime.run_for(500)
        assert _give_up(site, tp) == (ErrorCode.NONE, [range(end - count, end)])
    del site.offsets["lost"]
    site.wait_repaired(BROKERS)
    site.cluster.runtime.run_for(1_200)  # for a cleaning
    site.stop(site.cluster.state_of(OFFSETS).leader)
    site.check_offsets()


@script
def any_batch_can_be_given_up(site):
    """Each marker is followed by a transaction of its producer with the other outcome."""
    site.begin()
    for commit in (True, False, True, False, True):
        site.send(0, EVENTS, (None, site.value()))
        site.send(0, EVENTS, (None, site.value()))
        site.end(0, commit)
    site.write(4)
    site.cluster.runtime.run_for(2_500)
    for offset in (2, 5, 7, 9):  # a commit, an abort, a committed record, an aborted one
        _damage_everywhere(site, offset)
        assert _give_up(site) == (ErrorCode.NONE, [range(offset, offset + 1)])
        site.records[EVENTS].pop(offset, None)
        site.check_all()
    if any(len(site.files(number, EVENTS, "*.salvaged")) < 2 for number in BROKERS):  # markers are written anew
        raise InvariantBroken(Invariant.KEPT_COPIES, "the damaged bytes are gone")
    site.write(2)
    site.check_all()


@script
def nothing_is_given_up_that_an_absent_replica_may_have(site):
    _begin(site)
    site.stop(3)
    _damage_everywhere(site, 0, (1, 2))
    if _give_up(site) != (ErrorCode.REPLICA_NOT_AVAILABLE, []):
        raise InvariantBroken(Invariant.DURABILITY, "records that broker 3 has are given up")
    site.start(3)
    site.check_all()
    assert _give_up(site) == (ErrorCode.NONE, [])
    site.stop(3)
    _damage_everywhere(site, 0, (1, 2))
    assert _give_up(site, is_forced=True) == (ErrorCode.NONE, [range(_batches(site, 3)[1].base_offset)])
    site.wait(lambda: not damage_of(site.log(1)) and not damage_of(site.log(2)))


@script
def nothing_is_given_up_that_a_follower_has_above_its_high_watermark(site):
    _begin(site, 2)
    site.stop(3)
    stuck = site.log(1).log_end_offset
    site.write(2)
    site.cluster.runtime.run_for(2_500)
    for offset in (0, stuck):
        _damage_everywhere(site, offset, (1, 2))
    _forget(site, 3, EVENTS, "../replication-offset-checkpoint")
    site.start(3)
    site.cluster.runtime.run_for(1_000)
    if _give_up(site) != (ErrorCode.REPLICA_NOT_AVAILABLE, []):
        raise InvariantBroken(Invariant.DURABILITY, "records that broker 3 has are given up")
