"""Uploads, fencing, elections, sweeps and retention, on real logs."""

import os
from contextlib import suppress

import pytest

from odradek.log.deletion.cuts import cut_tail
from odradek.log.deletion.retention import delete_old_segments
from odradek.log.errors import CorruptRecordError
from odradek.log.producers.snapshot import decode_snapshot
from odradek.log.remote.leader.sweep import DISPLACED_RETENTION_MS
from odradek.log.remote.leader.task import SWEEP_EVERY
from odradek.log.remote.leader.writer import Deposed
from odradek.log.remote.manifest_format import load_displaced
from odradek.log.remote.store.interface import Conflict, StoreError
from odradek.log.remote.store.layout import places
from tests.unit.log.harness import append
from tests.unit.log.partition.test_tiered_log import abort, in_transaction
from tests.unit.log.remote.replicas import values

BATCH = 72


def sweep(leader):
    for _ in range(SWEEP_EVERY * leader.task._sweep_spacing + SWEEP_EVERY + 1):
        leader.upload()


def test_closed_segments_are_uploaded_and_only_then_deleted(replica):
    a = replica().lead(0).write(7, 1, 9)
    assert a.trim() == 0
    a.upload()
    assert (a.bounds(), a.remote_values()) == ([(0, 7), (7, 8), (8, 17)], values(0, 0, 17))
    assert (a.trim(), a.log.log_start_offset, places(a.store, "cluster")) == (17, 0, [a.place])
    assert a.counts.count("RemoteCopyRequestsPerSec") == 3


def test_a_segment_is_durable_before_it_is_uploaded(replica):
    a = replica().lead(0)
    a.harness.scheduler.schedule_once = lambda *_: None  # the flush after a roll is late
    assert a.write(2).log.recovery_point == 0
    assert a.upload().log.recovery_point == 2


def test_a_segment_waits_for_its_transactions(replica):
    a = replica().lead(0).write(2)
    in_transaction(a.log, 5)
    assert a.write(2, 2).upload().bounds() == [(0, 2)]
    abort(a.log, 5)
    a.log.offsets.update_high_watermark(a.log.log_end_offset)
    assert (a.upload().bounds(), a.stored.stable_offset) == ([(0, 2), (2, 5), (5, 7)], 2)
    a.roll()
    assert a.upload().stored.stable_offset == 8
    assert [txn[:3] for txn in a.logs.reader.aborted(a.place, a.stored, 0, 3)] == [(5, 2, 7)]
    assert a.logs.reader.aborted(a.place, a.stored, 0, 2) == []


def test_a_damaged_local_batch_is_not_uploaded(replica):
    a = replica().lead(0).write(3, 3)
    with open(a.log.segments[1].path, "r+b") as file:
        file.seek(-2, os.SEEK_END)
        file.write(b"!")
    with pytest.raises(CorruptRecordError):
        a.upload()
    assert (a.bounds(), a.trim(), a.harness.failures) == ([(0, 3)], 3, [])


def test_a_new_leader_continues_inside_its_own_segment(replica):
    a = replica().lead(0).write(4).upload().write(6)
    b = replica().follow(a, 3, 8, 10)
    assert b.trim() == 3
    b.lead(1).write(2).upload()
    assert (b.bounds(), b.remote_values()) == (
        [(0, 4), (4, 8), (8, 10), (10, 12)],
        values(0, 0, 10) + values(1, 10, 12),
    )


def test_a_deposed_leader_cannot_commit_and_its_objects_go(replica):
    a = replica().lead(0).write(4).upload().write(4)
    running = a.task.run(0)
    next(running)
    b = replica().follow(a, 4).lead(1).upload()
    with pytest.raises(Conflict):
        list(running)
    with pytest.raises(Deposed):
        a.upload()
    b.write(2).upload()
    assert (a.trim(), b.remote_values()) == (4, values(0, 0, 4) + values(1, 4, 6))
    assert b.unlisted()
    sweep(b)
    assert b.unlisted() == []


def test_a_deposed_leader_does_not_sweep_its_successors_upload(replica):
    a = replica().lead(0).write(4).upload()
    b = replica().follow(a, 4).lead(1).write(9)
    running = b.task.run(0)
    next(running)
    sweep(a)
    list(running)
    assert b.remote_values() == values(0, 0, 4) + values(1, 4, 13)


@pytest.mark.parametrize("fault", ["fail", "lose_response", "delay"])
def test_a_fault_at_any_request_loses_nothing_and_leaves_nothing(replica, fault):
    a = replica().lead(0)
    for number in range(14):
        a.write(7, 1)
        a.log.offsets.maybe_increment_log_start_offset(8 * number // 2, "test")
        first = len(a.store.requests)
        a.store.before = lambda *_, at=first + number: len(a.store.requests) == at + 1 and getattr(a.store, fault)()
        with suppress(StoreError):
            a.upload()
        a.store.before = lambda *_: None
        sweep(a)
        a.store.land()
        sweep(a)
        start, end = a.stored.segments[0].base_offset, a.log.log_end_offset
        assert (a.remote_values(), a.unlisted(), a.trim()) == (values(0, start, end), [], end)


def test_a_store_that_refuses_deletions_still_gets_uploads(replica):
    a = replica().lead(0).write(2).upload().write(2)
    a.log.offsets.maybe_increment_log_start_offset(2, "test")
    a.store.fail("delete")
    with pytest.raises(StoreError):
        a.upload()
    assert (a.bounds(), a.counts[-1:], a.counts.count("RemoteDeleteErrorsPerSec")) == (
        [(2, 4)],
        ["RemoteCopyBytesPerSec"],
        1,
    )


def test_expired_segments_stay_for_the_delay(replica):
    a = replica().lead(0).write(2, 2).upload()
    before = a.stored
    a.log.offsets.maybe_increment_log_start_offset(3, "test")
    a.upload(100).harness.tick(99)
    assert (a.upload(100).bounds(), a.remote_values(before)) == ([(2, 4)], values(0, 0, 4))
    a.harness.tick(1)
    assert a.upload(100).unlisted() == []


def test_an_unclean_leader_cuts_inside_a_segment_and_keeps_what_it_displaces(replica):
    a = replica().lead(0).write(2)
    in_transaction(a.log, 5)
    a.write(2)
    abort(a.log, 5)
    a.write(1, 2).upload()
    b = replica().follow(a, 2, 4, 6)
    assert b.trim() == 4
    cut_tail(b.log, 4)
    b.lead(1, is_unclean=True).upload()
    assert (b.bounds(), b.remote_values()) == ([(0, 2), (2, 4)], [*values(0, 0, 2), b"t", b"0@3"])
    assert (b.stored.stable_offset, b.logs.reader.aborted(b.place, b.stored, 0, 4)) == (2, [])
    [producer] = decode_snapshot(b.logs.reader.snapshot(b.place, b.stored.segments[-1]))
    assert producer.current_txn_first_offset == 2
    assert a.trim() == 2
    sweep(b)
    [displaced] = load_displaced(b.store, b.place).values()
    assert b.remote_values(displaced) == [b"t", *values(0, 3, 5), *values(0, 6, 9)]
    b.harness.tick(DISPLACED_RETENTION_MS)
    for retention_ms, is_kept in ((1, True), (-1, True), (DISPLACED_RETENTION_MS + 2, True), (1, False)):
        b.configure(retention_ms=retention_ms)
        sweep(b)
        assert bool(b.unlisted()) == is_kept
        b.harness.tick(1)


def test_an_unclean_leader_keeps_the_common_records_that_another_replica_has_only_in_the_store(replica):
    a = replica().lead(0).write(2, 4).upload()
    b = replica().follow(a, 4)
    assert replica().follow(a, 3, 6).trim() == 6
    b.configure(remote_log_copy_disable=True)
    assert b.lead(1, is_unclean=True).upload().remote_values() == values(0, 0, 4)


def test_offsets_that_two_unclean_elections_lost_are_skipped(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    b = replica().follow(a, 2)
    assert a.trim() == 6
    b.lead(1, is_unclean=True).upload()
    a.lead(2).write(2).upload()
    assert (a.bounds(), a.remote_values()) == ([(0, 2), (2, 6), (6, 8)], values(0, 0, 2) + values(2, 6, 8))


def test_an_empty_leader_continues_the_store(replica):
    replica().lead(0).write(2, 3).upload()
    b = replica().lead(1).upload().write(1).upload()
    assert (b.log.log_start_offset, b.remote_values()) == (0, values(0, 0, 5) + values(1, 5, 6))


@pytest.mark.parametrize("kept", [0, 3], ids=["lost", "restored from a backup"])
@pytest.mark.parametrize("written", [1, 9])
def test_a_disk_that_was_replaced_within_one_epoch_is_not_taken_for_the_uploaded_one(replica, kept, written):
    a = replica().lead(0).write(2, 3, 2).upload()
    b = replica().follow(a, kept).lead(0)
    for _ in range(written):
        append(b.log, b"new")
    b.roll()
    assert b.trim() == 0
    assert b.displace().remote_values() == values(0, 0, kept) + [b"new"] * written
    assert b.trim() == kept + written


@pytest.mark.parametrize("kept", [0, 2], ids=["lost", "restored from a backup"])
@pytest.mark.parametrize("limit", ["retention_ms", "retention_bytes"])
def test_retention_on_a_replaced_disk_ignores_the_age_and_size_of_the_uploaded_records(replica, kept, limit):
    a = replica().lead(0).write(2, 3, 2).upload()
    b = replica().follow(a, kept).lead(0)
    b.harness.tick(100)
    for _ in range(9):
        append(b.log, b"", timestamp=b.harness.clock.wall_ms())
    b.roll()
    b.remote.refresh()
    b.configure(**{limit: 50 if limit == "retention_ms" else b.log.size - 2 * BATCH})
    assert b.expire(lambda _: True) == kept
    assert b.displace().expire() == kept


def test_retention_on_a_replaced_disk_ignores_the_uploaded_log_start_offset(replica):
    a = replica().lead(0).write(2, 2)
    a.log.offsets.maybe_increment_log_start_offset(2, "test")
    a.upload()
    b = replica().lead(0)
    for age_ms in (0, 0, 100):
        append(b.log, b"new", timestamp=b.harness.clock.wall_ms() - age_ms)
        b.roll()
    b.remote.refresh()
    b.configure(retention_ms=50)
    assert b.expire(lambda _: True) == 0


def test_retention_waits_while_the_oldest_records_are_in_a_segment_that_the_leader_has_yet_to_cut(replica):
    a = replica().lead(0).write(2, 4).upload()
    b = replica().follow(a, 4, 6)
    b.configure(local_retention_bytes=2 * BATCH)
    assert b.trim() == 4
    cut_tail(b.log, 4)
    append(b.lead(1, is_unclean=True).log, b"late", epoch=1, timestamp=b.harness.clock.wall_ms() - 100)
    b.roll()
    b.log.offsets.maybe_increment_log_start_offset(2, "test")
    b.configure(retention_ms=50)
    assert b.expire(lambda _: True) == 2
    b.upload().harness.tick(51)
    assert b.expire() == 5


def test_a_remote_segment_without_records_does_not_vouch_for_those_before_it(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    b = replica().follow(a, 2)
    assert a.trim() == 6
    b.lead(1, is_unclean=True).upload()
    assert a.lead(2).upload().bounds() == [(0, 2), (2, 6)]
    replaced = replica().lead(0)
    for _ in range(6):
        append(replaced.log, b"new")
    replaced.roll()
    assert replaced.trim() == 0
    assert replaced.lead(3, is_unclean=True).upload().remote_values() == [b"new"] * 6


def test_a_leader_takes_over_its_predecessors_log_start_offset(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    b = replica().follow(a, 6)
    a.log.offsets.maybe_increment_log_start_offset(3, "test")
    a.upload()
    assert b.lead(1).upload().log.log_start_offset == 3


def test_but_not_over_records_of_another_history(replica):
    a = replica().lead(0).write(2, 4, 2).upload()
    b = replica().follow(a, 2)
    a.log.offsets.maybe_increment_log_start_offset(6, "test")
    a.upload()
    b.lead(1, is_unclean=True).write(5).upload()
    assert b.remote_values() == values(0, 0, 2) + values(1, 2, 7)


@pytest.mark.parametrize("older_copy", [False, True])
def test_a_store_that_lacks_the_history_is_refused_until_that_is_accepted(replica, older_copy):
    a = replica().lead(0).write(2).upload()
    other = dict(a.store.objects) if older_copy else {}
    assert a.write(2).upload().trim() == 4
    a.store.objects = dict(other)
    assert a.write(2).trim() == 4
    with pytest.raises(StoreError, match=f"lacks offsets {2 * older_copy} to 3"):
        a.upload()
    assert (a.store.objects, a.log.log_start_offset) == (other, 0)
    a.log.offsets.maybe_increment_log_start_offset(4, "test")
    assert a.upload().remote_values() == values(0, 4, 6)


@pytest.mark.parametrize(
    "settings", [{"retention_bytes": 0}, {"remote_storage_enable": False, "remote_log_delete_on_disable": True}]
)
def test_nothing_leaves_the_store_by_a_config_that_is_not_confirmed(replica, settings):
    a = replica().lead(0).write(2, 2).upload()
    a.configure(**settings)
    a.log.env.is_config_current = lambda *_: False
    assert a.expire() == 0
    assert a.upload().remote_values() == values(0, 0, 4)

    a.log.env.is_config_current = lambda *_: True
    a.expire()
    assert a.upload().remote_values() == []


def test_disabling_copies_keeps_the_history(replica):
    a = replica().lead(0).write(2).upload()
    a.configure(remote_log_copy_disable=True)
    assert a.write(2).upload().bounds() == [(0, 2)]


def test_disabling_deletes_the_objects_and_enabling_starts_again(replica):
    a = replica().lead(0).write(2, 2).upload()
    assert a.trim() == 4
    a.configure(remote_storage_enable=False, remote_log_delete_on_disable=True)
    delete_old_segments(a.log)
    a.write(2).upload()
    assert sorted(a.store.objects) == [a.place.intent_key, a.place.manifest_key]
    a.configure(remote_storage_enable=True)
    assert a.upload().remote_values() == values(0, 4, 6)


@pytest.mark.parametrize(("batches", "start"), [(9, 0), (7, 0), (6, 2), (4, 4), (2, 6), (0, 8)])
def test_retention_by_size_counts_each_record_once(replica, batches, start):
    a = replica().lead(0).write(2, 2).upload().write(2, 2)
    assert a.log.size == 8 * BATCH
    a.configure(retention_bytes=batches * BATCH)
    assert a.expire() == start


def test_retention_by_size_counts_an_active_segment_once_if_an_earlier_leader_uploaded_some_of_it(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    b = replica().follow(a, 2)
    for offset in range(2, 6):
        b.log.append_as_follower(a.log.read(offset, 1, min_one_message=True).records.read())
    b.lead(1).upload().configure(retention_bytes=4 * BATCH)
    assert b.expire() == 2


def test_retention_by_time_needs_no_store_but_needs_the_manifest(replica):
    a = replica().lead(0).write(2)
    a.harness.tick(10)
    assert a.write(2).upload().trim() == 4
    a.store.is_down = True
    a.configure(retention_ms=10)
    assert a.expire() == 0
    a.harness.tick(1)
    manifest, a.remote.manifest = a.remote.manifest, None
    assert a.expire() == 0
    a.remote.manifest = manifest
    assert a.expire() == 2


def test_the_default_retention_counts_from_the_last_write_and_then_from_the_upload(replica):
    a = replica().lead(0).write(2)
    a.configure(retention_ms=10, retains_from_arrival=True)
    a.harness.tick(100)
    a.log.segments[0].set_modified(a.harness.clock.wall_ms())
    assert a.expire() == 0
    a.harness.tick(5)
    a.upload().harness.tick(10)
    assert a.expire() == 0
    a.harness.tick(1)
    assert a.expire() == 2


def test_uploads_do_not_wait_for_the_end_of_a_long_sweep(replica, monkeypatch):
    monkeypatch.setattr("odradek.log.remote.leader.task.DELETIONS_PER_RUN", 2)
    a = replica().lead(0).write(*[1] * 7).upload().write(1)
    a.log.offsets.maybe_increment_log_start_offset(7, "test")
    list(a.task.run(0))
    assert (a.bounds(), len(a.unlisted())) == ([(7, 8)], 7 + 2 - 2)  # with two pages
    assert a.upload().unlisted() == []


def test_a_tiered_log_frees_its_disk_whatever_its_cleanup_policy(replica):
    a = replica().lead(0).write(2, 2).upload()
    a.configure(cleanup_policy=frozenset(), retention_bytes=0)
    assert (a.trim(), a.expire()) == (4, 0)


def test_an_empty_leader_does_not_reuse_the_offsets_of_expired_records(replica):
    a = replica().lead(0).write(2, 3).upload()
    a.log.offsets.maybe_increment_log_start_offset(5, "test")
    assert a.upload().bounds() == []
    b = replica().lead(1).upload().write(1).upload()
    assert (b.log.log_start_offset, b.remote_values()) == (5, values(1, 5, 6))


@pytest.mark.parametrize("is_new_epoch", [False, True])
def test_a_log_start_that_is_not_recorded_deletes_no_object(replica, is_new_epoch):
    a = replica().lead(0).write(7, 1, 9).upload()
    a.log.offsets.set_log_start_offset(8)  # as from a damaged checkpoint
    sweep(a.lead(1) if is_new_epoch else a)
    assert (a.bounds(), a.remote_values()) == ([(0, 7), (7, 8), (8, 17)], values(0, 0, 17))
