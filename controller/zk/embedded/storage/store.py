"""The store: a transaction log, snapshots, and the lock of their directory."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from types import TracebackType
from typing import IO

from odradek.controller.zk.embedded.state.machine import Limits, Machine
from odradek.controller.zk.embedded.state.sessions import Sessions
from odradek.controller.zk.embedded.state.transactions import Transaction
from odradek.controller.zk.embedded.storage import snapshots, transaction_codec
from odradek.controller.zk.embedded.storage.frames import StoreError, frame, sync_directory, write_durably
from odradek.controller.zk.embedded.storage.snapshots import LOG_MAGIC, file_name, files
from odradek.platform.chance import Chance
from odradek.platform.disk import full_sync, sync_content
from odradek.platform.files import locks

# A log of this size is closed, and a process of its own makes a snapshot of what is before it.
LOG_BYTES = 64 << 20
# Every start begins a log; at a start with more of them than this a snapshot is made too.
_MAX_LOGS = 20
_RECOVERIES = 5


class FileStore:
    """One data directory, held by one server at a time."""

    def __init__(self, directory: Path, log_bytes: int = LOG_BYTES) -> None:
        """Create and lock the directory.

        Raises StoreError if another server has it, OSError if it can't be written.
        """
        self.directory = directory.absolute()
        self._log_bytes = log_bytes
        self._pending: list[bytes] = []
        self._last_zxid = 0
        self._written = 0
        self._file: IO[bytes] | None = None
        self._compaction: subprocess.Popen[bytes] | None = None
        self.directory.mkdir(parents=True, exist_ok=True)
        self._lock = (self.directory / "lock").open("w")
        try:
            locks.flock(self._lock, locks.LOCK_EX | locks.LOCK_NB)
        except OSError as error:
            self._lock.close()
            raise StoreError(f"another server uses the data directory {self.directory}") from error

    def __enter__(self) -> FileStore:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._file is not None:
            self._file.close()
        if self._compaction is not None:
            self._compaction.wait()
        self._lock.close()

    def secret(self, chance: Chance) -> bytes:
        """What passwords of sessions are made of; the same after a restart, so that clients come back."""
        path = self.directory / "secret"
        if not path.exists():
            write_durably(path, chance.randbytes(16))
        return path.read_bytes()

    def recover(self, sessions: Sessions, limits: Limits, monotonic_ms: int) -> Machine:
        """The state as it was, every acknowledged transaction in it. Raises StoreError."""
        for _ in range(_RECOVERIES):
            logs = files(self.directory, "log")
            try:
                size = sum(path.stat().st_size for _, path in logs)
                machine = snapshots.recover(self.directory, sessions, limits, monotonic_ms, logs)
                break
            except FileNotFoundError:
                # The compaction of a server that was killed has just put these files into a snapshot.
                sessions.live.clear()
        else:
            raise StoreError(f"the files in {self.directory} kept changing while they were being loaded")
        self._last_zxid = machine.zxid
        self._open(machine.zxid + 1)
        if size > self._log_bytes or len(logs) > _MAX_LOGS:
            self._compact()
        return machine

    # -- on the loop

    def append(self, transaction: Transaction) -> None:
        self._pending.append(transaction_codec.encode(transaction))
        self._last_zxid = transaction.zxid

    def has_pending(self) -> bool:
        return bool(self._pending)

    def take(self) -> bytes:
        """Return the pending transactions as one frame, and begin a new log if the old one is full."""
        data = frame(b"".join(self._pending))
        if self._written > self._log_bytes:
            first = self._last_zxid - len(self._pending) + 1
            self._open(first)
            self._compact()
        self._pending.clear()
        return data

    # -- on the disk's thread

    def write(self, data: bytes) -> None:
        assert self._file is not None
        _write_all(self._file, data)
        sync_content(self._file.fileno())
        self._written += len(data)

    # -- files

    def _open(self, first_zxid: int) -> None:
        if self._file is not None:
            self._file.close()
        path = self.directory / file_name("log", first_zxid)
        self._file = path.open("ab", buffering=0)
        if self._file.tell() == 0:
            _write_all(self._file, LOG_MAGIC)
            full_sync(self._file.fileno())
            sync_directory(self.directory)
        self._written = self._file.tell()

    def _compact(self) -> None:
        """Start the process that writes a snapshot, unless one is running. A later one does what is left."""
        if self._compaction is not None:
            code = self._compaction.poll()
            if code is None:
                return
            if code:
                text = f"zookeeper: the last snapshot failed with exit code {code}; its logs are kept"
                print(text, file=sys.stderr, flush=True)
        environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
        command = [sys.executable, "-P", "-m", "odradek.controller.zk.embedded.storage.compaction", str(self.directory)]
        self._compaction = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL)


def _write_all(file: IO[bytes], data: bytes) -> None:
    """Write all of `data`, or raise OSError. An unbuffered write may take only a part if the disk is nearly full."""
    left = memoryview(data)
    while left:
        left = left[file.write(left) :]
