"""Which `odradek dev` clusters of this user run: each notes its addresses in a file of the user's state directory.

A note holds as long as its writer lives: the writer keeps the file locked, and the system lets go of the lock when the
process ends, however it ends. Who finds a note without a lock removes it, and the temporary directory that it names.

A cluster is asked to stop by a file beside its note, not by a signal: a process id may by now be another process's.
"""

from __future__ import annotations

import contextlib
import json
import os
import tempfile
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

from odradek.platform.files import OPENER, discard_tree, fs, locks
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

TEMPORARY_PREFIX = "odradek-dev-"
_MAX_BYTES = 65_536
_FAILURE_LOG = "last-failure.log"


@dataclass(frozen=True)
class RunningCluster:
    """What a note says. ``temporary`` is the directory that goes with the cluster, empty when its data is kept;
    ``client_config`` a file that says how to log in, empty for plain text."""

    pid: int
    bootstrap: str
    zookeeper: str
    temporary: str = ""
    client_config: str = ""
    directory: str = ""
    zookeeper_log: str = ""
    console: str = ""
    detached: bool = False

    @property
    def ports(self) -> list[int]:
        """The brokers' ports, by broker id."""
        return [int(address.rpartition(":")[2]) for address in self.bootstrap.split(",")]


def notes_directory() -> Path:
    """Return the directory of the notes: ``odradek/dev`` below ``$XDG_STATE_HOME``, or else ``~/.local/state``."""
    state = os.environ.get("XDG_STATE_HOME", "")
    base = Path(state) if os.path.isabs(state) else Path.home() / ".local" / "state"
    return base / "odradek" / "dev"


def log_file(pid: int) -> Path:
    """The output of a detached `odradek dev` itself."""
    return notes_directory() / f"{pid}.log"


def close_log(pid: int, *, failed: bool) -> None:
    """Remove that file, or keep it as the `failure_log`."""
    with contextlib.suppress(OSError):
        if failed:
            log_file(pid).replace(notes_directory() / _FAILURE_LOG)
        else:
            fs.unlink(log_file(pid))
            (notes_directory() / _FAILURE_LOG).unlink()


def failure_log() -> Path | None:
    """The output of the detached cluster that ended last, if it failed while it was running."""
    with contextlib.suppress(OSError, RuntimeError):
        if (path := notes_directory() / _FAILURE_LOG).exists():
            return path
    return None


def is_asked_to_stop(pid: int) -> bool:
    """Whether `stop_cluster` waits for the cluster of this process."""
    with contextlib.suppress(OSError, RuntimeError):
        return _stop_file(pid).exists()
    return False


def stop_cluster(cluster: RunningCluster, clock: Clock, timeout_ms: int) -> bool:
    """Ask a cluster to stop, and wait until all of it has. False if the time is over; the request then remains."""
    try:
        note = open(notes_directory() / f"{cluster.pid}.json", opener=OPENER)  # noqa: SIM115 (see below)
    except FileNotFoundError:
        return True
    with note:
        _stop_file(cluster.pid).touch()
        if not wait_until(lambda: not _is_locked(note.fileno()), clock, timeout_ms):
            return False
    _stop_file(cluster.pid).unlink(missing_ok=True)
    return True


def _stop_file(pid: int) -> Path:
    return notes_directory() / f"{pid}.stop"


@contextlib.contextmanager
def noted(cluster: RunningCluster) -> Iterator[None]:
    """The note of a cluster that runs while the block does. A state directory that can't be written costs only the
    note."""
    try:
        directory = notes_directory()
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        path = directory / f"{cluster.pid}.json"
        _stop_file(cluster.pid).unlink(missing_ok=True)  # for an earlier process with this id
        # Written and locked under another name, so that nobody sees a note that is not locked yet.
        fresh = directory / f".{cluster.pid}.new"
        file = open(fresh, "w", opener=OPENER)  # noqa: SIM115 (for as long as the block)
        locks.flock(file, locks.LOCK_EX)
        json.dump(asdict(cluster), file)
        file.flush()
        fs.rename(fresh, path)
    except (OSError, RuntimeError):  # RuntimeError: no home directory
        yield
        return
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            fs.unlink(path)
            _stop_file(cluster.pid).unlink(missing_ok=True)
        file.close()


def running_clusters() -> list[RunningCluster]:
    """Clusters whose `odradek dev` lives, the newest first. Stale notes are removed on the way."""
    found = []
    try:
        paths = sorted(notes_directory().glob("*.json"), key=_age, reverse=True)
    except (OSError, RuntimeError):
        return []
    for path in paths:
        with contextlib.suppress(OSError, ValueError, TypeError), open(path, opener=OPENER) as file:
            cluster = RunningCluster(**json.loads(file.read(_MAX_BYTES)))
            if _is_locked(file.fileno()):
                found.append(cluster)
                continue
            fs.unlink(path)
            _remove_temporary(cluster.temporary)
            for suffix in (".log", ".stop"):
                path.with_suffix(suffix).unlink(missing_ok=True)
    return found


def _age(path: Path) -> float:
    with contextlib.suppress(OSError):
        return path.stat().st_mtime
    return 0.0


def _is_locked(fd: int) -> bool:
    """Whether the owner of a note still runs. The probe is a shared lock, so that no probe sees another as owner."""
    try:
        locks.flock(fd, locks.LOCK_SH | locks.LOCK_NB)
    except BlockingIOError:
        return True
    return False


def _remove_temporary(name: str) -> None:
    """Remove a temporary directory, but only one that `odradek dev` makes, since others might have written the note."""
    path = Path(name)
    if name and path.parent == Path(tempfile.gettempdir()) and path.name.startswith(TEMPORARY_PREFIX):
        discard_tree(path)
