"""A log to which no record follows: its roll, and the age of what is not uploaded."""

import pytest

from odradek.log.records.stored_checks import gap_batch
from odradek.log.remote.leader.local_segments import roll_if_due, upload_lag_ms
from tests.unit.log.harness import append
from tests.unit.log.remote.replicas import values

HOUR_MS, YEAR_MS = 3_600_000, 365 * 86_400_000


@pytest.fixture
def leader(replica):
    leader = replica().lead(0).upload()
    leader.configure(segment_ms=HOUR_MS)
    return leader


def write(leader, dated_ms=0):
    now_ms = leader.harness.clock.wall_ms()
    append(leader.log, b"0@%d" % leader.log.log_end_offset, timestamp=-1 if dated_ms is None else now_ms + dated_ms)
    leader.log.active_segment.set_modified(now_ms)
    leader.log.offsets.update_high_watermark(leader.log.log_end_offset)


@pytest.mark.parametrize("dated_ms", [0, YEAR_MS, -YEAR_MS, None], ids=["now", "ahead", "back", "undated"])
def test_a_segment_is_rolled_segment_ms_after_its_first_write(leader, dated_ms):
    log, clock = leader.log, leader.harness.clock
    clock.advance(5 * HOUR_MS)
    assert (roll_if_due(log), upload_lag_ms(log, leader.stored)) == (False, 0)
    count = 1 if dated_ms is None else 2  # an append rolls an undated segment by its creation
    for _ in range(count):
        write(leader, dated_ms)
        assert not roll_if_due(log)
        clock.advance(HOUR_MS // count)
    assert (roll_if_due(log), upload_lag_ms(log, leader.stored)) == (False, HOUR_MS)
    clock.advance(1)
    assert (roll_if_due(log), roll_if_due(log), upload_lag_ms(log, leader.stored)) == (True, False, HOUR_MS + 1)
    assert (leader.upload().remote_values(), upload_lag_ms(log, leader.stored)) == (values(0, 0, count), 0)


@pytest.mark.parametrize("dated_ms", [0, YEAR_MS, None])
def test_a_restart_does_not_reset_the_age(leader, dated_ms):
    written_ms, manifest = leader.harness.clock.wall_ms(), leader.stored
    write(leader, dated_ms)
    leader.log.close()
    leader.harness.clock.advance(8 * 24 * HOUR_MS)
    log = leader.harness.open()
    log.active_segment.set_modified(written_ms)
    assert (upload_lag_ms(log, manifest), roll_if_due(log)) == (8 * 24 * HOUR_MS, True)


def test_nothing_is_rolled_without_uploads(leader):
    leader.configure(remote_log_copy_disable=True)
    write(leader)
    leader.harness.clock.advance(2 * HOUR_MS)
    assert not roll_if_due(leader.log)


def test_the_age_leaves_out_what_an_earlier_leader_has_uploaded(replica, leader):
    follower = replica()
    leader.write(1).harness.clock.advance(HOUR_MS)
    leader.write(1).upload().write(1)
    follower.follow(leader, 3).harness.clock.advance(HOUR_MS + 5)
    assert upload_lag_ms(follower.log, leader.stored) == 5


def test_an_idle_leader_makes_a_request_a_day(leader):
    leader.write(2).upload()
    counts = []
    for _ in range(3):
        leader.store.requests.clear()
        for _ in range(2880):  # at the default interval
            leader.upload()
        counts.append(len(leader.store.requests))
    assert counts == [7, 1, 1]


@pytest.mark.parametrize("is_uploaded", [False, True])
def test_the_gap_of_an_empty_copy_ages_from_when_it_was_written(leader, is_uploaded):
    log, clock = leader.log, leader.harness.clock
    for gap in (gap_batch(0, 2, max_timestamp=0), gap_batch(2, 1002)):
        log.append_as_follower(gap)
    log.active_segment.set_modified(clock.wall_ms())
    leader.roll()
    log.offsets.maybe_increment_log_start_offset(2, "DeleteRecords")
    leader.configure(retention_ms=HOUR_MS, retains_from_arrival=False)
    if is_uploaded:
        assert leader.upload().trim() == 1002
    assert leader.expire() == 2
    clock.advance(HOUR_MS + 1)
    assert leader.expire() == 1002
