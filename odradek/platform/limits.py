"""The cores and the memory that this process may use, as its container or its systemd unit limits them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def usable_cores(root: Path = Path("/")) -> int:
    """The whole cores that the CPU affinity and the cgroup's quota allow, and at least one."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    quotas = _limits(root, "cpu", ["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"])
    return max(1, min([cores, *(quota // period for quota, period in quotas)]))


def memory_limit(root: Path = Path("/")) -> int | None:
    """The bytes at which the kernel ends a process of this cgroup. Without a limit, it is None or a huge number."""
    return min((limit for (limit,) in _limits(root, "memory", ["memory.max"], ["memory.limit_in_bytes"])), default=None)


def _limits(root: Path, controller: str, files_v2: list[str], files_v1: list[str]) -> Iterator[list[int]]:
    """The numbers in these files, for this process's cgroup and each of its ancestors that has a limit.

    A container sees its own cgroup at the mount's root.
    """
    try:
        lines = os.fsdecode((root / "proc/self/cgroup").read_bytes()).splitlines()
    except OSError:
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if not controllers:
            mount, files = root / "sys/fs/cgroup", files_v2
        elif controller in controllers.split(","):
            mount, files = root / "sys/fs/cgroup" / controller, files_v1
        else:
            continue
        own = Path(path.lstrip("/"))
        for group in (own, *own.parents):
            with suppress(OSError, ValueError):  # without a limit, version 2 has "max", and version 1 may have -1
                numbers = [int(word) for name in files for word in (mount / group / name).read_text().split()]
                if numbers and numbers[0] > 0:
                    yield numbers
