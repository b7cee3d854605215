"""Reads a snapshot of the Java server.

Layout, in jute: file header, sessions, ACLs by number, znodes, the path "/", then one to three trailers. Each trailer
ends with the Adler-32 of all bytes before it and the string "/".
"""

from __future__ import annotations

import zlib
from dataclasses import dataclass
from pathlib import Path

from odradek.controller.zk.embedded.protocol.decoding import decode_acls
from odradek.controller.zk.embedded.protocol.jute import JuteError, Reader, long_bytes, text_bytes
from odradek.controller.zk.embedded.state import acls
from odradek.controller.zk.embedded.state.tree import Node
from odradek.controller.zk.embedded.storage.frames import StoreError
from odradek.controller.zk.embedded.storage.transaction_codec import decode_stat

_MAGIC = b"ZKSN\0\0\0\2"
_HEADER_BYTES = 16
_SEAL_BYTES = 13
_CHUNK_BYTES = 1 << 20
_OPEN_ACL_NUMBER = -1


@dataclass(slots=True)
class Snapshot:
    """Session timeouts in milliseconds by session id, and znodes by path.

    ACLs are written before the znodes, so a znode that changed in between can have an empty ACL here. The log has it.
    """

    sessions: dict[int, int]
    nodes: dict[str, Node]


def read_snapshot(path: Path) -> Snapshot:
    """Read the sessions and znodes of a snapshot file.

    Raises StoreError if the file is compressed, incomplete or damaged, and OSError.
    """
    if path.suffix in (".gz", ".snappy"):
        raise StoreError(
            f"{path} is compressed, which is not supported; start and stop once with --java to write a plain snapshot"
        )
    _verify(path)
    reader = Reader(path.read_bytes(), _HEADER_BYTES)
    nodes = {}
    try:
        sessions = dict(reader.vector(lambda: (reader.int64(), reader.int32())))
        numbered = dict(reader.vector(lambda: (reader.int64(), decode_acls(reader)))) | {_OPEN_ACL_NUMBER: acls.OPEN}
        while (name := reader.text()) != "/":
            node = nodes[name or "/"] = Node(reader.buffer(), numbered.get(reader.int64(), ()), 0, 0, 0)
            decode_stat(reader, node)
    except JuteError as error:
        raise StoreError(f"{path} is damaged: {error}") from error
    if "/" not in nodes:
        raise StoreError(f"{path} is damaged: it has no root znode")
    return Snapshot(sessions, nodes)


def _verify(path: Path) -> None:
    """Check a snapshot's header and checksum in constant memory, before any length in the file is trusted."""
    with path.open("rb") as file:
        if file.read(len(_MAGIC)) != _MAGIC:
            raise StoreError(f"{path} is damaged: it has no header of a version 2 snapshot")
        checksum = zlib.adler32(_MAGIC)
        end = path.stat().st_size - _SEAL_BYTES
        for position in range(len(_MAGIC), end, _CHUNK_BYTES):
            checksum = zlib.adler32(file.read(min(_CHUNK_BYTES, end - position)), checksum)
        if file.read(_SEAL_BYTES) != long_bytes(checksum) + text_bytes("/"):
            raise StoreError(f"{path} is damaged or incomplete: wrong checksum")
