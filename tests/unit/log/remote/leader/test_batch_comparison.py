"""Retention and alignment where the last batch of a remote segment cannot be compared."""

import pytest

from odradek.log.errors import CorruptRecordError
from tests.unit.log.harness import append
from tests.unit.log.remote.replicas import values

BATCH = 72
FIELDS = {"length": 8, "magic": 16, "checksum": 17}


def damage(log, segment, batch, field):
    with open(list(log.segments)[segment].records.path, "r+b") as file:
        position = batch * BATCH + FIELDS[field]
        flipped = file.read()[position] ^ 0x80
        file.seek(position)
        file.write(bytes([flipped]))


@pytest.mark.parametrize("field", FIELDS)
def test_total_retention_passes_a_damaged_local_copy(replica, field):
    a = replica().lead(0).write(2, 2).upload()
    damage(a.log, 1, 1, field)
    a.configure(retention_ms=50)
    a.harness.tick(100)
    assert a.expire() == 4


@pytest.mark.parametrize("field", FIELDS)
def test_a_damaged_local_copy_does_not_displace_the_uploaded_one(replica, field):
    a = replica().lead(0).write(2, 2).upload()
    damage(a.log, 1, 1, field)
    with pytest.raises(CorruptRecordError):
        a.lead(1).upload()
    assert a.remote_values() == values(0, 0, 4)


@pytest.mark.parametrize("ending", ["close", "delete"])
def test_total_retention_leaves_a_log_alone_after_the_leadership(replica, ending):
    a = replica().lead(0).write(2, 2).upload()
    a.configure(retention_ms=50)
    a.epoch = None
    getattr(a.log, ending)()
    assert a.expire() == 0


@pytest.mark.parametrize("retention", ["trim", "expire"])
def test_a_remote_segment_without_records_does_not_cover_local_records(replica, retention):
    a = replica().lead(0).write(2, 2, 2).upload()
    b, c = replica().follow(a, 2), replica().follow(a, 2, 4, 6)
    assert a.trim() == 6
    b.lead(1, is_unclean=True).upload()
    assert a.lead(2).upload().bounds() == [(0, 2), (2, 6)]
    c.lead(3).displace().log.offsets.maybe_increment_log_start_offset(2, "test")
    c.configure(retention_ms=10**9)
    getattr(c, retention)()
    assert c.log.log_start_offset == 2
    assert c.remote_values() == values(0, 0, 6)


def test_a_leading_remote_segment_without_records_does_not_cover_a_replaced_disk(replica):
    a = replica().lead(0).write(2, 2, 2).upload()
    assert a.trim() == 6
    b = replica().lead(0)
    append(b.log, b"other")
    b.displace()
    assert a.lead(0).displace().bounds() == [(0, 6)]
    for _ in range(5):
        append(b.log, b"new")
    b.roll()
    assert b.lead(0).displace().remote_values() == [b"other", *[b"new"] * 5]
