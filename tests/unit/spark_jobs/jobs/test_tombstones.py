"""When a job compares a copy's keys with its topic's, and what it does if that fails."""

import contextlib

import pytest

pytest.importorskip("pyspark")

from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs.jobs.backup import tombstones
from odradek.spark_jobs.jobs.backup.tombstones import TombstoneWatch, read_checks
from odradek.timer.clock import ManualClock
from tests.unit.spark_jobs.made_up import BASE, MadeUpCluster, MemoryFiles

MINUTE_MS = 60_000


class Job:
    """Is the copy of a job with the topics `a` and `b`. It may not read the `denied` copies."""

    def __init__(self, monkeypatch):
        self.files, self.compared, self.denied = MemoryFiles(), [], set()
        self.cluster, self.clock = MadeUpCluster({}, {("a", 0): 0, ("b", 0): 0}), ManualClock()
        self.watch = TombstoneWatch(self.files, {**BASE, "subscribe": "a,b"}, self, self.clock)
        monkeypatch.setattr(tombstones, "ClusterMetadata", lambda _: contextlib.nullcontext(self.cluster))
        monkeypatch.setattr(self.watch, "_revived_keys", self.revived_keys)

    def has_gap(self, topic, starts, ends):
        return True

    def revived_keys(self, cluster, topic, partitions):
        self.compared.append(topic)
        if topic in self.denied:
            raise ApiError(ErrorCode.TOPIC_AUTHORIZATION_FAILED, "no Read")
        return 1

    def follow(self, minutes, tombstone_ms="0"):
        settings = {"cleanup.policy": "compact", "delete.retention.ms": tombstone_ms}
        for _ in range(minutes):
            self.clock.advance(MINUTE_MS)
            self.cluster.ends = {each: end + 2 for each, end in self.cluster.ends.items()}
            self.watch.check(dict.fromkeys("ab", settings), self.cluster.ends)


@pytest.fixture
def job(monkeypatch):
    return Job(monkeypatch)


def test_a_topic_is_read_at_most_every_ten_minutes(job):
    job.follow(25)
    assert job.compared == ["a", "b"] * 3


def test_a_failing_topic_stops_no_other_and_is_tried_again_later(job):
    job.denied = {"a"}
    job.follow(10)
    assert (job.compared, list(read_checks(job.files))) == (["a", "b"], ["b"])
    (lack,) = job.watch.failures("mirrored").values()
    assert lack.startswith("a check of topic a for tombstones")
    assert lack.endswith("no Read")
    job.denied = set()
    job.follow(1)
    assert (job.watch.failures("mirrored"), read_checks(job.files)["a"].keys) == ({}, 1)


def test_tombstones_that_stay_for_ever_are_never_missed(job):
    job.follow(3, tombstone_ms="-1")
    assert job.compared == []
