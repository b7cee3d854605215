"""Scripts for compaction beside an absent replica. A script raises `InvariantBroken`."""

from __future__ import annotations

from odradek.broker.replication.follower.truncation import deletions
from odradek.broker.replication.follower.truncation.deletions import Deletions
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.repair.peers import Peers
from odradek.log.cleaner.compacted import removals_of
from odradek.log.errors import CorruptRecordError
from odradek.log.records.record import iter_records
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from odradek.network.protocol.replica_tags import MARK, HeldBack, carried
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.ledger import BROKERS, TABLE, script
from tests.support.batches import iter_batches


def begin_with_keys_that_will_go(site):
    site.begin()
    site.send(0, TABLE, (b"deleted", b"old"))
    site.end(0)
    site.send(1, TABLE, (b"aborted", b"never"))


def remove_the_keys(site):
    site.end(1, commit=False)
    site.send(1, TABLE, (b"deleted", None))
    site.end(1)
    site.compact()


def stored_keys(site, number):
    return {bytes(each.key) for batch in iter_batches(site.content(number, TABLE)) for each in iter_records(batch)}


def pause_cleaning(site, *numbers):
    for number in numbers:
        site.cluster.brokers[number].server.log_manager.cleaner.manager.abort_and_pause(TABLE)


def _held_back(site, number):
    response = site.ask(number, DescribeLogDirsRequest(topics=[], unknown_tags=MARK), 4)
    return {each.topic: each.absent for each in carried(response, HeldBack).partitions}


@script
def compaction_waits_for_an_absent_replica(site):
    begin_with_keys_that_will_go(site)
    site.stop(3)
    remove_the_keys(site)
    held = [_held_back(site, number) for number in (1, 2)]
    site.stop(1)  # so the next leader has compacted as a follower
    copies = _count_second_copies(site)
    site.start(3, 1)
    site.wait_in_sync()
    site.check_reads(3)
    if copies:
        raise InvariantBroken(Invariant.NO_SECOND_COPY, "the replica that was absent fetches its log again")
    assert [each[TABLE.topic] for each in held] == [[3], [3]]
    assert _held_back(site, 2) == {}
    site.compact()
    assert not any({b"deleted", b"aborted"} & stored_keys(site, number) for number in BROKERS)


@script
def a_tombstone_stays_while_another_replica_has_the_deleted_value(site):
    begin_with_keys_that_will_go(site)
    pause_cleaning(site, 3)
    remove_the_keys(site)
    if b"deleted" not in stored_keys(site, 1):
        raise InvariantBroken(Invariant.COMPACTION, "a repair from broker 3 could revive the key")


@script
def an_older_disk_revives_no_key(site):
    begin_with_keys_that_will_go(site)
    site.cluster.runtime.run_for(600)
    site.stop(3)
    earlier = site.cluster.disk.copy(site.cluster.brokers[3].directory)
    site.start(3)
    site.wait_in_sync()
    remove_the_keys(site)
    site.compact()
    assert b"deleted" not in stored_keys(site, 1)
    site.stop(3)
    site.cluster.disk.put(site.cluster.brokers[3].directory, earlier)
    site.start(3)
    site.check_all()
    site.wait(lambda: not site.files(3, TABLE, "*.salvaged"), Invariant.REPAIR)


def _count_second_copies(site):
    copies, copy_again = [], Deletions.copy_again
    site.patch(Deletions, "copy_again", lambda *arguments: copies.append(1) or copy_again(*arguments))
    return copies


@script
def a_killed_follower_of_a_compacted_log_fetches_only_what_it_lacks(site):
    begin_with_keys_that_will_go(site)
    remove_the_keys(site)
    site.compact()
    assert b"deleted" not in stored_keys(site, 1)
    copies = _count_second_copies(site)
    site.commit("group")
    site.kill(3)
    site.write(4)
    site.compact()
    site.start(3)
    site.check_all()
    if copies:
        raise InvariantBroken(Invariant.NO_SECOND_COPY, "no tombstone was missed")


@script
def a_copy_goes_on_under_another_leader_and_after_a_restart(site):
    site.cluster.config = site.cluster.config | {"replica.fetch.max.bytes": "1"}
    begin_with_keys_that_will_go(site)
    site.write(4)
    remove_the_keys(site)
    site.compact()
    copies, append = _count_second_copies(site), Partition.append_as_follower
    site.stop(3)
    site.wipe(3)

    def append_one_batch(partition, records, **named):
        is_held = partition.environment.broker_id == 3 and partition.topic_partition == TABLE
        if is_held and partition.log.log_end_offset:
            raise CorruptRecordError("not yet")
        return append(partition, records, **named)

    site.patch(Partition, "append_as_follower", append_one_batch)
    site.start(3)
    site.wait(lambda: site.log(3, TABLE) and site.log(3, TABLE).log_end_offset)
    assert site.log(3, TABLE).log_end_offset < removals_of(site.log(2, TABLE), 0).removed_below
    site.stop(1)
    site.cluster.runtime.run_for(1_000)
    site.stop(3)
    site.patch(Partition, "append_as_follower", append)
    site.start(3, 1)
    site.check_all()
    if copies:
        raise InvariantBroken(Invariant.NO_SECOND_COPY, "the copy has begun again")


@script
def a_copy_knows_which_tombstones_its_source_has_removed(site):
    begin_with_keys_that_will_go(site)
    site.cluster.runtime.run_for(600)
    site.stop(3)
    earlier = site.cluster.disk.copy(site.cluster.brokers[3].directory)
    site.start(3)
    site.wait_in_sync()
    remove_the_keys(site)
    site.compact()
    site.stop(2)
    site.wipe(2)
    site.start(2)
    site.wait_in_sync()
    site.patch(deletions, "_is_stale", lambda *_: False)
    site.stop(1, 3)
    site.cluster.disk.put(site.cluster.brokers[3].directory, earlier)
    site.start(3)
    site.wait(lambda: 3 in site.cluster.state_of(TABLE).isr)
    site.check_reads(3)


@script
def an_older_disk_revives_no_key_under_a_leader_that_keeps_no_record(site):
    site.patch(Peers, "summary", lambda *_: None)
    an_older_disk_revives_no_key(site)


def _reassign(site, tp, replicas):
    wanted = ReassignableTopic(name=tp.topic, partitions=[ReassignablePartition(replicas=replicas)])
    request = AlterPartitionReassignmentsRequest(topics=[wanted], timeout_ms=3_000)
    assert site.ask(1, request, 0).responses[0].partitions[0].error_code == 0


@script
def a_replica_that_is_added_again_revives_no_key(site):
    """It was removed while its broker was down, so it still has its log."""
    begin_with_keys_that_will_go(site)
    site.cluster.runtime.run_for(600)
    site.stop(3)
    _reassign(site, TABLE, [1, 2])
    remove_the_keys(site)
    site.compact()
    assert b"deleted" not in stored_keys(site, 1)
    site.start(3)
    _reassign(site, TABLE, [1, 2, 3])
    site.check_all()


@script
def a_cleaner_checkpoint_that_is_too_high_revives_no_key(site):
    begin_with_keys_that_will_go(site)
    pause_cleaning(site, 1)
    remove_the_keys(site)
    log, manager = site.log(1, TABLE), site.cluster.brokers[1].server.log_manager.cleaner.manager
    manager.update_position(log.parent_dir, TABLE, log.active_segment.base_offset)
    manager.resume(TABLE)
    site.compact()
    site.compact()
    site.check_reads(1)
    assert b"deleted" not in stored_keys(site, 1)
