"""Checks that a broker watches each call on a log directory, holds only traced locks during it, and that its event
loop checks no records.

The start and the stop are exempt: no request waits for them. So are the methods of an open file or mapping, which
cannot be patched; the call that opens one is checked.
"""

from __future__ import annotations

import builtins
import io
import mmap
import os
import sys
import traceback
from collections.abc import Callable
from functools import partial, update_wrapper
from types import FrameType
from typing import Any

from odradek.log.integrity.segment_check import SegmentCheck
from odradek.log.segments.batch_scan import BatchScan
from odradek.log.segments.header_checks import check_batches
from odradek.platform.disk import path_of, watched, watched_read
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.runtime import Task
from tests.simulation.real.server import NETWORK_THREAD
from tests.simulation.real.substitutes import PRODUCT, product_modules
from tests.simulation.real.threads import TracedLock

LOOP_EXCEPTIONS = {
    "LogSegment._search": "a search that finds its offset missing walks the headers of two index intervals",
    "LogSource.read": "a share fetch repeats the read that reader threads have made twice in vain",
}
"""The functions below which an event loop may check records, and why."""
_OS_CALLS = (
    "access", "close", "fdatasync", "fstat", "fstatvfs", "fsync", "ftruncate", "link", "listdir", "lstat", "mkdir",
    "open", "posix_fadvise", "posix_fallocate", "pread", "preadv", "pwrite", "pwritev", "read", "readlink", "remove",
    "rename", "replace", "rmdir", "scandir", "stat", "statvfs", "truncate", "unlink", "utime", "write", "writev",
)  # fmt: skip
_WATCHERS = (watched.__code__, watched_read.__code__)
_FRAMES = 15

Guard = Callable[[Task, FrameType, Any], None]
"""Takes the calling thread and frame, and the first argument."""


class DiskRules:
    """Make it after other patches of `os`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        calls = [(os, name) for name in _OS_CALLS if hasattr(os, name)]
        for owner, name in (*calls, (builtins, "open"), (io, "open"), (mmap, "mmap")):
            self._guard(owner, name, partial(self._on_call, name))
        for module in product_modules():
            if vars(module).get("check_batches") is check_batches:
                self._guard(module, "check_batches", self._on_check)
        for owner in (SegmentCheck, BatchScan):
            self._guard(owner, "__init__", self._on_check)

    def _guard(self, owner: Any, name: str, guard: Guard) -> None:
        function, runtime = getattr(owner, name), self._cluster.runtime

        def guarded(*arguments: Any, **named: Any) -> Any:
            task = runtime.current
            if arguments and task is not None and hasattr(task.process, "broker") and task.process.broker.serving:
                guard(task, sys._getframe(1), arguments[0])
            return function(*arguments, **named)

        self._cluster.patch(owner, name, update_wrapper(guarded, function, updated=()))

    def _on_call(self, name: str, task: Task, frame: FrameType, file: Any) -> None:
        if frame.f_code in _WATCHERS:
            if (untraced := set(task.held) - TracedLock.names) and self._is_in_log_dir(task, path_of(file)):
                self._broken(Invariant.WATCHED_CALLS, frame, f"{name} is called under the untraced {sorted(untraced)}")
            return
        modules = (each.f_globals.get("__name__", "") for each, _ in traceback.walk_stack(frame))
        if next(each for each in modules if each.startswith(("tests.", *PRODUCT))).startswith("tests."):
            return  # the simulation's own call, perhaps through a library
        if not any(each.f_code in _WATCHERS for each, _ in traceback.walk_stack(frame)):
            path = path_of(file)
            if self._is_in_log_dir(task, path):
                self._broken(Invariant.WATCHED_CALLS, frame, f"{name} of {self._cluster.shown(path)} is not watched")

    def _is_in_log_dir(self, task: Task, path: str) -> bool:
        return any(f"{path}/".startswith(f"{each}/") for each in task.process.broker.log_dirs)

    def _on_check(self, task: Task, frame: FrameType, _: object) -> None:
        callers = (each.f_code.co_qualname for each, _ in traceback.walk_stack(frame))
        if task.name == NETWORK_THREAD and LOOP_EXCEPTIONS.keys().isdisjoint(callers):
            self._broken(Invariant.LOOP_CHECKS, frame, f"the event loop of {task.process.name} checks records")

    def _broken(self, rule: Invariant, frame: FrameType, what: str) -> None:
        where = "".join(traceback.format_stack(frame, _FRAMES))
        self._cluster.runtime.fail(InvariantBroken(rule, f"{what}\n{where}"))
