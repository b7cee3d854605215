"""A cgroup's limits are found in both versions, and the cleaner's default buffer fits into them."""

import os

import pytest

from odradek.broker.assembly import settings
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.platform.limits import memory_limit, usable_cores

MIB = 1 << 20


def root_with(root, cgroup, files):
    for name, text in {"proc/self/cgroup": cgroup, **{f"sys/fs/cgroup/{k}": v for k, v in files.items()}}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{text}\n")
    return root


@pytest.mark.parametrize(
    ("cgroup", "files", "cores"),
    [
        ("0::/", {"cpu.max": "max 100000"}, 8),
        ("0::/", {"cpu.max": "50000 100000"}, 1),
        ("0::/", {"cpu.max": "1600000 100000"}, 8),
        ("0::/a/b", {"a/b/cpu.max": "max 100000", "a/cpu.max": "350000 100000"}, 3),
        ("2:cpu,cpuacct:/docker/x", {"cpu/cpu.cfs_quota_us": "200000", "cpu/cpu.cfs_period_us": "100000"}, 2),
        ("2:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 8),
    ],
)
def test_auto_respects_the_affinity_and_the_quota(tmp_path, monkeypatch, cgroup, files, cores):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)), raising=False)
    assert usable_cores(root_with(tmp_path, cgroup, files)) == cores


@pytest.mark.parametrize(
    ("cgroup", "files", "limit"),
    [
        ("0::/", {"memory.max": "max"}, None),
        ("0::/a/b", {"a/b/memory.max": "300", "a/memory.max": "200"}, 200),
        ("4:memory:/docker/x\n0::/", {"memory/memory.limit_in_bytes": "100"}, 100),
    ],
)
def test_the_lowest_limit_of_memory_counts(tmp_path, cgroup, files, limit):
    assert memory_limit(root_with(tmp_path, cgroup, files)) == limit


@pytest.mark.parametrize(
    ("limit", "given", "buffer"),
    [
        (None, {}, 128 * MIB),
        (4096 * MIB, {}, 128 * MIB),
        (128 * MIB, {}, 8 * MIB),
        (128 * MIB, {"log.cleaner.threads": "16"}, 16 * MIB),
        (128 * MIB, {"log.cleaner.dedupe.buffer.size": str(128 * MIB)}, 128 * MIB),
    ],
)
def test_the_cleaners_default_buffer_fits_the_limit(monkeypatch, limit, given, buffer):
    monkeypatch.setattr(settings, "memory_limit", lambda: limit)
    cleaner = settings.cleaner_config(KafkaConfig({"zookeeper.connect": "unused", **given}))
    cleaner.check()
    assert cleaner.dedupe_buffer_size == buffer
