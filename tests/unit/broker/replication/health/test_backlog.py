"""How often a leader measures what its nearly full followers have yet to copy."""

from types import SimpleNamespace

from odradek.broker.replication.health.full_disks import Backlog
from odradek.log.directory.watch import DiskWatch
from odradek.network.protocol.replica_tags import DiskNotice
from odradek.timer.clock import ManualClock


def test_a_turn_that_exceeds_a_share_does_not_visit_all_partitions_for_each_batch():
    clock, visits = ManualClock(), []
    partitions = SimpleNamespace(leaders=lambda: visits.append(1) or [])
    partitions.availability = SimpleNamespace(disks=DiskWatch(clock))
    backlog = Backlog(partitions, SimpleNamespace(snapshot=SimpleNamespace(brokers=[1, 2, 3])), clock)
    backlog.take_notice(2, DiskNotice(tightest_directory="/data", file_system="other", spare_bytes=4_000))

    assert [backlog.overtaxed(1_001) for _ in range(100)] == [{2: "/data"}] * 100
    assert (backlog.overtaxed(1_000), len(visits)) == ({}, 1)
    clock.advance(100)
    assert (backlog.overtaxed(1_001), len(visits)) == ({2: "/data"}, 2)
