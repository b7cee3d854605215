"""Extra blocks that are not preallocated. `tests/faults/test_preallocations.py` has those of XFS."""

from odradek.log.config import LogConfig
from odradek.log.management.preallocations import Preallocations
from odradek.log.topic_partition import TopicPartition
from tests.unit.log.harness import append
from tests.unit.log.management.manager_harness import Broker, crash, new


def test_a_futile_release_ends_early_since_the_sampler_waits_for_it(tmp_path, monkeypatch):
    manager, truncated = Broker(tmp_path, config=LogConfig()).start(), []
    log = new(manager, TopicPartition("orders", 0))
    for _ in range(30):
        append(log, b"v")
        log.roll()
    monkeypatch.setattr("odradek.log.management.preallocations._excess", lambda _: 1 << 20)
    monkeypatch.setattr("os.truncate", lambda path, _: truncated.append(path))
    preallocations = Preallocations(lambda: [log], log.parent_dir)
    assert preallocations.measure() >= 30 << 20
    preallocations.release()
    assert (len(truncated), preallocations.measure()) == (8, 0)
    crash(manager)
