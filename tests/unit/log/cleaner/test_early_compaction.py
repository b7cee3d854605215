"""Which logs roll before their time."""

from types import SimpleNamespace

import pytest

from odradek.log.cleaner.early import EarlyCompaction
from odradek.log.cleaner.threads import CleanerConfig
from odradek.log.config import LogConfig
from odradek.log.topic_partition import TopicPartition
from tests.unit.log.harness import append
from tests.unit.log.management.manager_harness import Broker, crash, new

RESERVE = 640_000


@pytest.mark.parametrize(("free", "rolled"), [(RESERVE, set()), (RESERVE - 1, {"offsets", "shares"})])
def test_only_busy_logs_of_coordinators_on_a_full_disk(tmp_path, monkeypatch, free, rolled):
    broker = Broker(tmp_path, config=LogConfig(), cleaner_config=CleanerConfig(threads=0))
    broker.topic_configs |= {topic: {"cleanup.policy": "compact"} for topic in ("offsets", "quiet", "orders")}
    manager = broker.start()
    sizes = {"offsets": 20_000, "shares": 20_000, "quiet": 100, "orders": 20_000}
    logs, disks = {topic: new(manager, TopicPartition(topic, 0)) for topic in sizes}, manager.env.disks
    for topic, log in logs.items():
        append(log, bytes(sizes[topic]), key=b"k")
        log.offsets.update_high_watermark(1)
    monkeypatch.setattr("os.statvfs", lambda _: SimpleNamespace(f_frsize=1, f_blocks=1 << 30, f_bavail=free))
    disks.coordinators_topics = frozenset({"offsets", "shares", "quiet"})
    disks.reserves.watch([disks[str(tmp_path)]], RESERVE)

    EarlyCompaction(manager.all_logs, manager.env, manager.cleaner).look_soon()
    broker.tick(1_000)
    assert {topic for topic, log in logs.items() if len(log.segments) > 1} == rolled
    assert {each.topic for each in manager.cleaner.manager.requested} == rolled - {"shares"}
    crash(manager)
