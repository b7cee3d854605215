"""Finds the Java server's files in a data directory and recovers the state from them."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from pathlib import Path

from odradek.controller.zk.embedded.java.replay import Replay
from odradek.controller.zk.embedded.java.snapshot import read_snapshot
from odradek.controller.zk.embedded.java.transaction_log import read_log
from odradek.controller.zk.embedded.protocol.jute import JuteError
from odradek.controller.zk.embedded.state.machine import Machine
from odradek.controller.zk.embedded.state.sessions import Sessions
from odradek.controller.zk.embedded.storage.frames import StoreError

# Where `--java` keeps the files, where the official image keeps the logs, and the layout of ZooKeeper's own dataDir.
_FOLDERS = ("data/version-2", "datalog/version-2", "version-2")


class JavaStore:
    """The snapshots and transaction logs below a data directory, oldest first. `folders` is empty if there are none."""

    def __init__(self, directory: Path) -> None:
        """Raises OSError: a folder that cannot be listed must not pass for an empty one."""
        self._directory = directory
        folders = [directory / name for name in _FOLDERS]
        paths = [path for folder in folders if folder.is_dir() for path in folder.iterdir()]
        self._snapshots = _numbered(paths, "snapshot")
        self._logs = _numbered(paths, "log")
        self.folders = sorted({path.parent for _, path in self._snapshots + self._logs})

    def fingerprint(self) -> str:
        """Of names and contents, so that it survives a copy of the directory. Raises OSError."""
        digest = hashlib.sha256()
        for _, path in self._snapshots + self._logs:
            with path.open("rb") as file:
                digest.update(path.name.encode() + hashlib.file_digest(file, "sha256").digest())
        return digest.hexdigest()

    def recover(self, warn: Callable[[str], None]) -> Machine:
        """The newest intact snapshot and every transaction after it. Raises StoreError and OSError."""
        self._check_layout()
        skipped: list[str] = []
        for zxid, path in reversed(self._snapshots):
            try:
                replay = Replay(read_snapshot(path), zxid)
                break
            except StoreError as error:
                skipped.append(str(error))
        else:
            raise StoreError(skipped[0] if skipped else f"{self.folders[0]} has transaction logs but no snapshot")
        try:
            self._replay_logs(replay)
        except StoreError as error:
            raise StoreError("; ".join([*skipped[:1], str(error)])) from error
        if skipped:
            warn(f"used {path.name} and the transaction log, because {skipped[0]}")
        sessions = Sessions(1, b"")
        for session_id, timeout_ms in replay.sessions.items():
            sessions.add(session_id, timeout_ms, 0)
        return Machine(sessions, tree=replay.tree(), zxid=replay.zxid)

    def _check_layout(self) -> None:
        if any(len({path.parent for _, path in files}) > 1 for files in (self._snapshots, self._logs)):
            raise StoreError(
                f"{' and '.join(map(str, self.folders))} belong to different servers; move one out of the data "
                "directory"
            )
        # `--java` writes zoo.cfg and never uses a separate dataLogDir; its first log begins with the first client.
        if not self._logs and (self._snapshots[-1][0] or not (self._directory / "zoo.cfg").exists()):
            raise StoreError(f"{self.folders[0]} has no transaction log; copy the files of dataLogDir into it")

    def _replay_logs(self, replay: Replay) -> None:
        start = max((zxid for zxid, _ in self._logs if zxid <= replay.zxid + 1), default=0)
        for first_zxid, path in self._logs:
            if first_zxid < start:
                continue
            if _is_gap(replay.zxid, first_zxid):
                raise StoreError(f"the transactions between zxid {replay.zxid:#x} and {path} are missing")
            for entry in read_log(path, first_zxid):
                try:
                    if entry.zxid > replay.zxid:
                        replay.apply(entry)
                except JuteError as error:
                    raise StoreError(f"{path} is damaged at zxid {entry.zxid:#x}: {error}") from error
        newest_zxid, newest = self._snapshots[-1]
        if _is_gap(replay.zxid, newest_zxid + 1):
            raise StoreError(f"the transactions between zxid {replay.zxid:#x} and {newest} are missing")


def _numbered(paths: list[Path], kind: str) -> list[tuple[int, Path]]:
    name = re.compile(rf"{kind}\.([0-7]?[0-9a-f]{{1,15}})(\.gz|\.snappy)?")
    return sorted((int(match[1], 16), path) for path in paths if (match := name.fullmatch(path.name)))


def _is_gap(zxid: int, following: int) -> bool:
    """The low 32 bits of a zxid start again at 1 after each election of an ensemble."""
    return following > zxid + 1 and following & 0xFFFFFFFF > 1
