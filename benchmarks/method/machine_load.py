"""Whether other work on the machine disturbed a measurement.

Other work is the CPU time of processes outside this process's tree, plus the time that a hypervisor stole. Kernel
threads are not counted: they write back the benchmark's files and carry its packets.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

BUSY_SHARE = 0.05
"""The share of all cores that other work may use. Above it a figure is invalid."""

_TICKS = os.sysconf("SC_CLK_TCK")
_KERNEL_THREAD = 0x00200000
"""PF_KTHREAD, in the flags of /proc/PID/stat."""


@dataclass(frozen=True)
class Process:
    """One process. `cpu_s` includes the children that it has reaped, so a sum does not drop when one exits."""

    parent: int
    cpu_s: float
    is_kernel: bool = False


@dataclass(frozen=True)
class Reading:
    """Counters in seconds. Only the difference of two readings has a meaning."""

    capacity: float
    """Wall time multiplied by the number of cores."""
    others: float
    """CPU time of user processes outside the benchmark."""
    unlisted: float = 0.0
    """CPU time of the machine that no listed user process accounts for: kernel threads and other containers."""
    steal: float = 0.0
    kernel: Mapping[int, float] = field(default_factory=dict)
    """CPU time by kernel thread. It cannot be a sum, because no parent inherits it when one exits."""


def reading_of(machine: str, processes: Mapping[int, Process], root: int, now: float) -> Reading:
    """`machine` is the text of /proc/stat; the benchmark is the process `root` and its descendants."""
    total, *lines = machine.splitlines()
    user, nice, system, _, _, _, _, steal = (int(field) / _TICKS for field in total.split()[1:9])
    cores = sum(line.startswith("cpu") for line in lines)
    own = {root}
    while more := {pid for pid, each in processes.items() if each.parent in own} - own:
        own |= more
    others = sum(each.cpu_s for pid, each in processes.items() if pid not in own and not each.is_kernel)
    listed = sum(each.cpu_s for each in processes.values() if not each.is_kernel)
    kernel = {pid: each.cpu_s for pid, each in processes.items() if each.is_kernel}
    return Reading(now * cores, others, user + nice + system - listed, steal, kernel)


def process_of(stat: str) -> Process:
    """From the text of /proc/PID/stat."""
    fields = stat.rsplit(") ", 1)[1].split()
    return Process(int(fields[1]), sum(map(int, fields[11:15])) / _TICKS, bool(int(fields[6]) & _KERNEL_THREAD))


def read_machine() -> Reading:
    """The counters of this machine, with this process as the root of the benchmark."""
    processes = {}
    for path in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, IndexError):  # the process has exited
            processes[int(path.name)] = process_of((path / "stat").read_text())
    return reading_of(Path("/proc/stat").read_text(), processes, os.getpid(), time.monotonic())


class LoadMeter:
    """Adds up the other work during all `watching` blocks."""

    def __init__(self, read: Callable[[], Reading] = read_machine) -> None:
        self._read = read
        self._capacity = self._others = self._unlisted = self._steal = 0.0

    @contextmanager
    def watching(self) -> Iterator[None]:
        before = self._read()
        try:
            yield
        finally:
            after = self._read()
            self._capacity += after.capacity - before.capacity
            self._others += after.others - before.others
            kernel = sum(used - before.kernel.get(pid, 0) for pid, used in after.kernel.items())
            self._unlisted += after.unlisted - before.unlisted - kernel
            self._steal += after.steal - before.steal

    @property
    def share(self) -> float:
        """The share of all cores that other work used."""
        if self._capacity <= 0:
            return 0.0
        # `unlisted` falls when processes are charged for interrupts, which the machine's total leaves out.
        return (max(self._others, self._others + self._unlisted, 0) + self._steal) / self._capacity

    @property
    def is_busy(self) -> bool:
        return self.share > BUSY_SHARE
