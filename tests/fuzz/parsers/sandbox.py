"""Calls a parser in a child process, under a memory cap and a CPU-time cap, with bounds checks in compiled loops."""

import os
import pickle
import resource
import signal
import subprocess
import sys
import traceback
from pathlib import Path
from typing import Any, NamedTuple

MEMORY_BYTES = 192 * 2**20
"""Address space that one call may add. Only Linux enforces it."""
CPU_SECONDS = 5
ACCEPTED, REJECTED, CRASHED = "accepted", "rejected", "crashed"


class Outcome(NamedTuple):
    kind: str
    value: Any


class Sandbox:
    """One child at a time; a dead one is replaced at the next call."""

    def __init__(self):
        self._child = None

    def call(self, function, data, errors=(), cpu_seconds=CPU_SECONDS):
        """The outcome of `function(data)`. Only `errors` count as rejection; any other exception is a crash."""
        if self._child is None:
            self._child = subprocess.Popen(
                [sys.executable, "-W", "ignore", "-m", __name__],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                cwd=Path(__file__).parents[3],
                # Arrow's default allocator reserves more address space than the cap.
                env={**os.environ, "ARROW_DEFAULT_MEMORY_POOL": "system"},
            )
        pickle.dump((function, data, errors, cpu_seconds), self._child.stdin)
        self._child.stdin.flush()
        try:
            return Outcome(*pickle.load(self._child.stdout))
        except (EOFError, pickle.UnpicklingError):
            status = self._child.wait()
        self.close()
        if status == -signal.SIGPROF:
            return Outcome(CRASHED, "CPU-time cap exceeded")
        return Outcome(CRASHED, signal.Signals(-status).name if status < 0 else f"exit status {status}")

    def close(self):
        if self._child is not None:
            self._child.kill()
            self._child.communicate()
            self._child = None


def _capped(function, data, errors, cpu_seconds):
    limits = resource.getrlimit(resource.RLIMIT_AS)
    if sys.platform == "linux":
        used = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
        resource.setrlimit(resource.RLIMIT_AS, (used + MEMORY_BYTES, limits[1]))
    # SIGPROF has no handler, so it also ends a loop in machine code.
    signal.setitimer(signal.ITIMER_PROF, cpu_seconds)
    try:
        try:
            return ACCEPTED, function(data)
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)
            resource.setrlimit(resource.RLIMIT_AS, limits)
    except errors as error:
        return REJECTED, f"{type(error).__name__}: {error}"
    except MemoryError:
        return CRASHED, "memory cap exceeded"
    except Exception:
        return CRASHED, traceback.format_exc(limit=-1)


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    while sys.stdin.buffer.peek(1):
        pickle.dump(_capped(*pickle.load(sys.stdin.buffer)), sys.stdout.buffer)
        sys.stdout.buffer.flush()
