"""The audit of segment files, on replicas that have left different segments to the store."""

from pathlib import Path

from odradek.spark_jobs.jobs.reports.replicas import compare_replicas
from tests.support.memory_store import MemoryStore
from tests.unit.log.harness import append
from tests.unit.log.remote.replicas import Replica


def test_only_the_offsets_that_all_disks_have_are_compared(tmp_path):
    store = MemoryStore()
    a = Replica(tmp_path / "a", store).lead(0).write(2).upload().write(2)
    b = Replica(tmp_path / "b", store).follow(a, 2, 4).lead(0)
    assert (a.trim(), b.log.local_log_start_offset) == (2, 0)
    append(a.log, b"one")
    append(b.log, b"other")
    directories = [Path(each.log.directory) for each in (a, b)]
    topic, partition = a.log.topic_partition
    (directories[0].parent / "replication-offset-checkpoint").write_text(f"0\n1\n{topic} {partition} 5\n")
    assert [each.offset for each in compare_replicas(directories)] == [4]
