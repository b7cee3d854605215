"""When the last local copy of uploaded records goes."""

import pytest

from odradek.log.remote.store.interface import StoreError
from odradek.log.remote.store.layout import INDEX_FILE, SNAPSHOT_FILE, part_file
from tests.unit.log.harness import append, contents
from tests.unit.log.remote.replicas import values

DAY_MS = 86_400_000


@pytest.mark.parametrize("file", [INDEX_FILE, SNAPSHOT_FILE, part_file(0)])
@pytest.mark.parametrize("is_missing", [True, False])
def test_records_stay_on_every_disk_while_an_object_is_missing_or_damaged(replica, file, is_missing):
    leader = replica().lead(0).write(3, 3, 3).upload()
    follower = replica().follow(leader, 2, 4, 9)
    key = leader.place.key(leader.stored.segments[1].name, file)
    data = leader.store.get(key).data
    leader.store.delete([key]) if is_missing else leader.store.damage(key)
    for replica, kept_from in ((leader, 3), (follower, 2)):
        with pytest.raises(StoreError, match=f"keeping the local records from offset 3 on, since .*{file}"):
            replica.trim()
        assert replica.log.local_log_start_offset == kept_from
        assert [value for _, value in contents(replica.log, 3)] == values(0, 3, 9)
    leader.store.put(key, data)
    assert (leader.trim(), follower.trim()) == (9, 9)


def test_deleting_the_records_of_a_missing_object_frees_the_disk(replica):
    leader = replica().lead(0).write(3, 3, 3).upload()
    leader.store.delete([leader.place.key(leader.stored.segments[1].name, part_file(0))])
    leader.log.offsets.maybe_increment_log_start_offset(6, "DeleteRecords")
    assert leader.trim() == 9


def test_a_record_dated_ahead_keeps_no_segment_on_the_disk(replica):
    leader = replica().lead(0)
    leader.configure(local_retention_bytes=-2, local_retention_ms=DAY_MS)
    now_ms = leader.harness.clock.wall_ms()
    append(leader.log, b"ahead", timestamp=now_ms + 365 * DAY_MS)
    leader.write(1, 2).upload()
    leader.log.segments[0].set_modified(now_ms)
    assert leader.trim() == 0
    leader.harness.clock.advance(DAY_MS + 1)
    assert leader.trim() == 4


def test_nor_does_it_once_its_time_has_come(replica):
    leader = replica().lead(0)
    leader.configure(local_retention_bytes=-2, local_retention_ms=2 * DAY_MS)
    now_ms = leader.harness.clock.wall_ms()
    append(leader.log, b"ahead", timestamp=now_ms + DAY_MS)
    leader.write(1).upload().log.segments[0].set_modified(now_ms)
    leader.harness.clock.advance(2 * DAY_MS + 1)
    assert leader.trim() == 2


def test_a_replica_without_an_expired_segment_makes_no_request(replica):
    leader = replica().lead(0).write(3, 3).upload()
    follower = replica().follow(leader, 3, 6)
    leader.store.requests.clear()
    for each in (leader, follower):
        each.configure(local_retention_bytes=-2, local_retention_ms=DAY_MS)
        assert (each.trim(), leader.store.requests) == (0, [])
    follower.harness.clock.advance(DAY_MS + 1)
    assert follower.trim() == 6


def test_a_check_that_the_store_interrupts_continues(replica):
    leader = replica().lead(0).write(20, 20).upload()
    store, reads = leader.store, []

    def fail_every_third(operation, key):
        if operation == "get_range":
            reads.append(key)
            if len(reads) % 3 == 0:
                store.fail(operation)

    store.before = fail_every_third
    for _ in range(4):
        with pytest.raises(StoreError, match="timed out"):
            leader.trim()
    assert (leader.trim(), len(set(reads)), len(reads)) == (40, 10, 14)


def test_a_segment_that_spans_several_local_ones_is_read_back_once(replica):
    leader = replica().lead(0).write(9).upload()
    follower = replica().follow(leader, 3, 6, 9)
    leader.store.requests.clear()
    for end in (3, 6, 9):
        follower.configure(local_retention_bytes=follower.log.size - follower.log.segments[0].size)
        assert follower.trim() == end
    read = [key for _, key in leader.store.requests if key.startswith(leader.place.data_prefix)]
    assert sorted(read) == sorted(leader.store.keys(leader.place.data_prefix))
    assert not follower.remote.read_back
