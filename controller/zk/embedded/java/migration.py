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

import json
import struct
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from odradek.controller.zk.embedded.java import conflicts
from odradek.controller.zk.embedded.java.store import JavaStore
from odradek.controller.zk.embedded.state.machine import Machine
from odradek.controller.zk.embedded.storage import snapshots
from odradek.controller.zk.embedded.storage.frames import StoreError, write_durably
from odradek.controller.zk.embedded.storage.store import FileStore

RECEIPT = "imported.json"
_ACL_SCHEMES = ("world", "digest", "ip")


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
            raise StoreError(conflicts.explain(problem, directory, java, _embedded_files(directory)))
    return {session_id: _java_password(session_id) for session_id in receipt.sessions} if receipt else {}


def check_no_embedded_store(directory: Path) -> None:
    """Before the Java server starts, which would ignore an embedded store. Raises StoreError and OSError."""
    if not (embedded := _embedded_files(directory)):
        return
    problem = f"{directory} has a store of the embedded ZooKeeper, which the Java server cannot read"
    java = JavaStore(directory)
    if not java.folders:
        raise StoreError(f"{problem}. Start without --java to use this data, or choose another --data-dir.")
    with FileStore(directory):
        raise StoreError(conflicts.explain(problem, directory, java, embedded))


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
    log(f"imported {java.folders[0]} ({conflicts.summary(machine)}); the original is unchanged and no longer used")
    return receipt


def _check_acls(machine: Machine) -> None:
    """No client of the embedded server could match an ACL of SASL or TLS."""
    for path, node in machine.tree.nodes.items():
        for acl in node.acl:
            if acl.scheme not in _ACL_SCHEMES:
                raise StoreError(f"the embedded server does not support the {acl.scheme} ACL of znode {path or '/'}")


def _committed_receipt(directory: Path) -> _Receipt | None:
    """None also for a damaged receipt, which proves no import."""
    try:
        fields = json.loads((directory / RECEIPT).read_bytes())
        receipt = _Receipt(fields["fingerprint"], int(fields["zxid"]), list(map(int, fields["sessions"])))
    except (FileNotFoundError, ValueError, KeyError, TypeError):
        return None
    return receipt if any(zxid >= receipt.zxid for zxid, _ in snapshots.files(directory, "snapshot")) else None


def _java_password(session_id: int) -> bytes:
    """ZooKeeper stores no passwords: each is 16 bytes of java.util.Random, seeded with the id and a constant."""
    multiplier = 0x5DEECE66D
    state = session_id ^ 0xB3415C00 ^ multiplier
    words = []
    for _ in range(4):
        state = (state * multiplier + 11) % (1 << 48)
        words.append(state >> 16)
    return struct.pack("<4I", *words)
