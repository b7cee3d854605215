"""Decides which store of a data directory is valid, and imports the Java server's.

| Java store | embedded store                    | embedded server | Java server |
|------------|-----------------------------------|-----------------|-------------|
| no         | yes                               | starts          | refuses     |
| yes        | no                                | imports         | starts      |
| yes        | imported from exactly these files | starts          | refuses     |
| yes        | any other                         | refuses         | refuses     |

An import writes a receipt, then one snapshot. The snapshot's rename commits it: before that there is no embedded store.
"""

from __future__ import annotations

import hashlib
import itertools
import json
import re
import shlex
import struct
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from odradek.controller.zk.embedded.java.replay import Replay
from odradek.controller.zk.embedded.java.snapshot import read_snapshot
from odradek.controller.zk.embedded.java.transaction_log import read_log
from odradek.controller.zk.embedded.protocol.jute import JuteError
from odradek.controller.zk.embedded.state.machine import Limits, Machine
from odradek.controller.zk.embedded.state.sessions import Sessions
from odradek.controller.zk.embedded.storage import snapshots
from odradek.controller.zk.embedded.storage.frames import StoreError, write_durably
from odradek.controller.zk.embedded.storage.store import FileStore

# Where `--java` keeps the files, where the official image keeps the logs, and the layout of ZooKeeper's own dataDir.
_FOLDERS = ("data/version-2", "datalog/version-2", "version-2")
_MAX_CLUSTER_IDS = 3
RECEIPT = "imported.json"
_ACL_SCHEMES = ("world", "digest", "ip")


class JavaStore:
    """The snapshots and transaction logs below a data directory, oldest first. `folders` is empty if there are none."""

    def __init__(self, directory: Path) -> None:
        """List the store's files. Raises OSError: a folder that cannot be listed must not pass for an empty one."""
        self._directory = directory
        folders = [directory / name for name in _FOLDERS]
        paths = [path for folder in folders if folder.is_dir() for path in folder.iterdir()]
        self._snapshots = _numbered(paths, "snapshot")
        self._logs = _numbered(paths, "log")
        self.folders = sorted({path.parent for _, path in self._snapshots + self._logs})

    def fingerprint(self) -> str:
        """Return a hash of the files' names and contents, which survives a copy of the directory. Raises OSError."""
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
    """Whether transactions are missing between two zxids.

    The low 32 bits of a zxid start again at 1 after each election of an ensemble.
    """
    return following > zxid + 1 and following & 0xFFFFFFFF > 1


class _Receipt(NamedTuple):
    fingerprint: str
    zxid: int
    sessions: list[int]


def import_if_needed(directory: Path, log: Callable[[str], None]) -> dict[int, bytes]:
    """Prepare a directory, whose lock the caller holds, for the embedded server. Raises StoreError and OSError.

    Returns the passwords of the imported sessions, with which their clients reconnect.
    """
    java = JavaStore(directory)
    receipt = _committed_receipt(directory)
    if java.folders:
        if not _embedded_files(directory):
            receipt = _import(java, directory, log)
        elif receipt is None or receipt.fingerprint != java.fingerprint():
            problem = f"{directory} has two ZooKeeper stores"
            if receipt is not None:
                problem += ", and the Java server's has changed since it was imported"
            raise StoreError(explain(problem, directory, java, _embedded_files(directory)))
    return {session_id: _java_password(session_id) for session_id in receipt.sessions} if receipt else {}


def check_no_embedded_store(directory: Path) -> None:
    """Raise StoreError if the directory has an embedded store, which the Java server would ignore.

    Call it before the Java server starts. It also raises OSError.
    """
    if not (embedded := _embedded_files(directory)):
        return
    problem = f"{directory} has a store of the embedded ZooKeeper, which the Java server cannot read"
    java = JavaStore(directory)
    if not java.folders:
        raise StoreError(f"{problem}. Start without --java to use this data, or choose another --data-dir.")
    with FileStore(directory):
        raise StoreError(explain(problem, directory, java, embedded))


def _embedded_files(directory: Path) -> list[str]:
    """Shell patterns that match the embedded store; empty if there is none."""
    patterns = [f"{kind}.*" for kind in ("log", "snapshot") if snapshots.files(directory, kind)]
    return [*patterns, RECEIPT] if patterns and (directory / RECEIPT).exists() else patterns


def _import(java: JavaStore, directory: Path, log: Callable[[str], None]) -> _Receipt:
    fingerprint = java.fingerprint()
    try:
        machine = java.recover(log)
        _check_acls(machine)
    except StoreError as error:
        raise StoreError(
            f"cannot import the Java ZooKeeper's data: {error}. Its files are unchanged. "
            "Restore damaged or missing files from a backup, or keep using the Java server (--java)."
        ) from error
    if JavaStore(directory).fingerprint() != fingerprint:
        raise StoreError(f"{java.folders[0]} changed during the import. Stop the Java server and start again.")
    receipt = _Receipt(fingerprint, machine.zxid, list(machine.sessions.live))
    write_durably(directory / RECEIPT, json.dumps(receipt._asdict()).encode())
    snapshots.write_snapshot(directory, machine)
    log(f"imported {java.folders[0]} ({summary(machine)}); the original is unchanged and no longer used")
    return receipt


def _check_acls(machine: Machine) -> None:
    """Raise StoreError for an ACL that no client of the embedded server could match, such as one of SASL or TLS."""
    for path, node in machine.tree.nodes.items():
        for acl in node.acl:
            if acl.scheme not in _ACL_SCHEMES:
                raise StoreError(f"the embedded server does not support the {acl.scheme} ACL of znode {path or '/'}")


def _committed_receipt(directory: Path) -> _Receipt | None:
    """Return the receipt of a completed import, or None. A damaged receipt proves no import."""
    try:
        fields = json.loads((directory / RECEIPT).read_bytes())
        receipt = _Receipt(fields["fingerprint"], int(fields["zxid"]), list(map(int, fields["sessions"])))
    except (FileNotFoundError, ValueError, KeyError, TypeError):
        return None
    return receipt if any(zxid >= receipt.zxid for zxid, _ in snapshots.files(directory, "snapshot")) else None


def _java_password(session_id: int) -> bytes:
    """Compute the password that the Java server gave to a session.

    ZooKeeper stores no passwords: each is 16 bytes of java.util.Random, seeded with the id and a constant.
    """
    multiplier = 0x5DEECE66D
    state = session_id ^ 0xB3415C00 ^ multiplier
    words = []
    for _ in range(4):
        state = (state * multiplier + 11) % (1 << 48)
        words.append(state >> 16)
    return struct.pack("<4I", *words)


def explain(problem: str, directory: Path, java: JavaStore, embedded_files: list[str]) -> str:
    """The error message for a directory with two stores: the content of each, and the command that selects it.

    The caller holds the directory's lock. The commands delete and overwrite nothing.
    """

    def embedded() -> Machine:
        return snapshots.recover(directory, Sessions(1, b""), Limits(), 0, snapshots.files(directory, "log"))

    backup = _unused(directory / "embedded")
    patterns = " ".join(f"{shlex.quote(str(directory))}/{pattern}" for pattern in embedded_files)
    moves = " && ".join(f"mv {shlex.quote(str(folder))} {_unused(folder)}" for folder in java.folders)
    return (
        f"{problem}.\n"
        f"  Java store: {_describe(lambda: java.recover(lambda warning: None))}\n"
        f"  embedded store: {_describe(embedded)}\n"
        "Keep the one with your topics and the cluster.id of the brokers' meta.properties.\n"
        "To keep the Java store, run this and start again:\n"
        f"  mkdir {backup} && mv {patterns} {backup}\n"
        "To keep the embedded store, run this and start without --java:\n"
        f"  {moves}"
    )


def summary(machine: Machine) -> str:
    """The facts by which an operator recognizes a store, over all chroots."""
    nodes = machine.tree.nodes
    topics = sum(node.child_count for path, node in nodes.items() if path.endswith("/brokers/topics"))
    payloads = b"".join(node.data or b"" for path, node in nodes.items() if path.endswith("/cluster/id"))
    ids = b" ".join(re.findall(rb'"id":\s*"([\w-]+)"', payloads)[:_MAX_CLUSTER_IDS]).decode() or "none"
    return f"{topics} topics, cluster id {ids}, {machine.tree.count_below('/')} znodes, last zxid {machine.zxid:#x}"


def _describe(recover: Callable[[], Machine]) -> str:
    try:
        return summary(recover())
    except (StoreError, OSError) as error:
        return f"unreadable ({error})"


def _unused(path: Path) -> str:
    """A free name beside `path`, quoted for the shell."""
    names = (path.with_name(f"{path.name}.unused-{number}") for number in itertools.count(1))
    return shlex.quote(str(next(name for name in names if not name.exists())))
