"""Damage that a read has found is a problem of the partition's jobs, which health checks show, until it ends."""

from unittest.mock import Mock

import pytest

from odradek.broker.tiering.partition_jobs import PartitionJobs
from odradek.broker.tiering.reads.offsets import OffsetReads
from odradek.broker.tiering.reads.view import Views
from odradek.network.protocol.errors import ApiError, ErrorCode
from tests.unit.broker.tiering import reading

small_chunks, tiered = reading.small_chunks, reading.tiered


@pytest.fixture
def jobs(tiered):
    shared = Mock(remote_logs=tiered.logs, settings=lambda: tiered.tiering.settings, twins=Mock(has_twin=False))
    return PartitionJobs(tiered.partition, shared)


def fetch(tiered):
    assert tiered.read(20).error is ErrorCode.CORRUPT_MESSAGE


def search(tiered):
    reads = OffsetReads(Views(tiered.logs), tiered.logs.reader, tiered.pool)
    with pytest.raises(ApiError, match="damaged"):
        reads.find_offset(tiered.log(), reading.TIME + 200, True)


@pytest.mark.parametrize("read", [fetch, search])
@pytest.mark.parametrize("is_missing", [False, True])
@pytest.mark.parametrize("end", ["copied back", "given up"])
def test_damage_is_a_problem_until_it_ends(tiered, jobs, read, is_missing, end):
    key = tiered.key(tiered.remote.manifest.segments[1])
    good = tiered.store.objects.pop(key)
    if not is_missing:
        tiered.store.objects[key] = bytes([good[0] ^ 1]) + good[1:]
    assert jobs.problem is None
    read(tiered)
    list(jobs._expire())
    assert key in (jobs.problem or "")
    if end == "copied back":
        tiered.store.objects[key] = good
    else:
        tiered.log().offsets.maybe_increment_log_start_offset(40, "DeleteRecords")
        tiered.commit(tiered.remote.manifest.starting_at(40), is_known=False)
    list(jobs._expire())
    assert jobs.problem is None
