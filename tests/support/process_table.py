"""What Linux tells of a process, and which processes a cluster has."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path


def _stat(pid):
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def parent_of(pid):
    return int(_stat(pid)[1])


def is_alive(pid):
    """A zombie is not."""
    with contextlib.suppress(OSError):
        return _stat(pid)[0] != "Z"
    return False


def command_of(pid):
    return Path(f"/proc/{pid}/cmdline").read_text().replace("\0", " ").strip()


def is_forked(pid):
    return " _template " in command_of(pid)


def descendants(pid):
    """Zombies are included."""
    parents = {}
    for each in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            parents[int(each)] = parent_of(each)
    found = [pid]
    for ancestor in found:
        found += [each for each, parent in parents.items() if parent == ancestor]
    return found[1:]


def descriptors_of(pid):
    """What each descriptor is, by its number."""
    found = {}
    for each in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            found[int(each.name)] = os.readlink(each)
    return found


def server_of(log_file):
    """The process that writes this log."""
    for each in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.readlink(f"/proc/{each}/fd/2") == str(log_file) and os.getsid(int(each)) == int(each):
                return int(each)
    raise AssertionError(f"no process writes {log_file}")
