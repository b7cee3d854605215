"""Applies the Java server's transactions to its snapshot.

The snapshot is fuzzy: it was written while the tree changed, so it contains an arbitrary part of the transactions after
its zxid. Transactions carry absolute values and can be applied again. A create therefore replaces a znode that exists,
a change to a missing znode is skipped (its delete follows), and the znodes form a tree only after the last transaction.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import ClassVar

from odradek.controller.zk.embedded.java.snapshot import Snapshot
from odradek.controller.zk.embedded.java.transaction_log import Entry
from odradek.controller.zk.embedded.protocol import codes
from odradek.controller.zk.embedded.protocol.decoding import decode_acls
from odradek.controller.zk.embedded.protocol.jute import JuteError, Reader
from odradek.controller.zk.embedded.state.tree import CONTAINER, MAX_TTL_MS, Node, Tree, is_session, ttl_owner
from odradek.controller.zk.embedded.storage.frames import StoreError

_DIGEST_BYTES = 12


class Replay:
    """The state after transaction `zxid`. Takes ownership of the snapshot."""

    def __init__(self, snapshot: Snapshot, zxid: int) -> None:
        self.zxid = zxid
        self.sessions = snapshot.sessions
        self._nodes = snapshot.nodes
        self._paths_by_owner: defaultdict[int, set[str]] = defaultdict(set)
        for path, node in self._nodes.items():
            self._paths_by_owner[node.owner].add(path)

    def apply(self, entry: Entry) -> None:
        """Apply one logged transaction. Raises JuteError if it cannot be decoded."""
        parts = [entry]
        if entry.kind == codes.MULTI:
            body = entry.body
            parts = body.vector(lambda: entry._replace(kind=body.int32(), body=Reader(body.buffer() or b"")))
        # A failed multi is logged with the operations before the error, none of which took effect.
        if all(part.kind != codes.ERROR for part in parts):
            for part in parts:
                if part.kind not in self._HANDLERS:
                    raise JuteError(f"unknown transaction type {part.kind}")
                self._HANDLERS[part.kind](self, part)
        self.zxid = entry.zxid

    def tree(self) -> Tree:
        """Return the resulting tree.

        Raises StoreError if the log ended before it had made the snapshot consistent.
        """
        for path, node in self._nodes.items():
            if max(node.mzxid, node.pzxid) > self.zxid or not node.acl or self._parent(path) is None:
                raise StoreError(f"znode {path} needs transactions after zxid {self.zxid:#x}, which are missing")
            if not path.startswith("/"):
                raise StoreError(f"invalid znode path {path!r}")
        return Tree.restored(sorted(self._nodes.items()))

    def _parent(self, path: str) -> Node | None:
        return self._nodes.get(path.rpartition("/")[0] or "/")

    def _create(self, entry: Entry) -> None:
        body = entry.body
        path, data, acl = body.text(), body.buffer(), decode_acls(body)
        if entry.kind == codes.CREATE_CONTAINER:
            owner, cversion = CONTAINER, body.int32()
        elif entry.kind == codes.CREATE_TTL:
            cversion, owner = body.int32(), ttl_owner(body.int64() & MAX_TTL_MS)
        else:
            owner, cversion = entry.session_id if body.boolean() else 0, body.int32()
        self._discard(path)
        self._nodes[path] = Node(data, acl, owner, entry.zxid, entry.wall_ms)
        self._paths_by_owner[owner].add(path)
        if (parent := self._parent(path)) and cversion > parent.cversion:
            parent.cversion, parent.pzxid = cversion, entry.zxid

    def _delete(self, entry: Entry) -> None:
        self._remove(entry.body.text(), entry.zxid)

    def _remove(self, path: str, zxid: int) -> None:
        self._discard(path)
        if parent := self._parent(path):
            parent.pzxid = max(parent.pzxid, zxid)

    def _discard(self, path: str) -> None:
        if node := self._nodes.pop(path, None):
            self._paths_by_owner[node.owner].discard(path)

    def _set_data(self, entry: Entry) -> None:
        if node := self._nodes.get(entry.body.text()):
            node.data, node.version = entry.body.buffer(), entry.body.int32()
            node.mzxid, node.mtime = entry.zxid, entry.wall_ms

    def _set_acl(self, entry: Entry) -> None:
        if node := self._nodes.get(entry.body.text()):
            node.acl, node.aversion = decode_acls(entry.body), entry.body.int32()

    def _create_session(self, entry: Entry) -> None:
        self.sessions[entry.session_id] = entry.body.int32()

    def _close_session(self, entry: Entry) -> None:
        self.sessions.pop(entry.session_id, None)
        listed = _listed_ephemerals(entry.body)
        if is_session(entry.session_id):
            for path in self._paths_by_owner[entry.session_id].union(listed):
                self._remove(path, entry.zxid)
            del self._paths_by_owner[entry.session_id]

    _HANDLERS: ClassVar[dict[int, Callable[[Replay, Entry], None]]] = {
        codes.CREATE: _create,
        codes.CREATE2: _create,
        codes.CREATE_CONTAINER: _create,
        codes.CREATE_TTL: _create,
        codes.DELETE: _delete,
        codes.DELETE_CONTAINER: _delete,
        codes.SET_DATA: _set_data,
        codes.RECONFIG: _set_data,
        codes.SET_ACL: _set_acl,
        codes.CHECK: lambda replay, entry: None,
        codes.CREATE_SESSION: _create_session,
        codes.CLOSE_SESSION: _close_session,
    }


def _listed_ephemerals(body: Reader) -> list[str]:
    """The ephemeral znodes that a closed session's transaction lists, including those that the snapshot already lacks.

    There is no list before ZooKeeper 3.6 or with `zookeeper.closeSessionTxn.enabled=false`, and the optional digest
    then comes first. It begins with its version, 2; a list of the same size has exactly one path.
    """
    if body.remaining() == _DIGEST_BYTES:
        return [body.text()] if body.int32() == 1 else []
    return body.texts() if body.remaining() else []
