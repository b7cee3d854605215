"""What the Java ZooKeeper server writes: snapshots, transaction logs and multiRead responses."""

import zlib
from operator import attrgetter

from odradek.controller.zk.embedded.java.replay import Replay
from odradek.controller.zk.embedded.java.snapshot import Snapshot, read_snapshot
from odradek.controller.zk.embedded.java.transaction_log import read_log
from odradek.controller.zk.embedded.protocol import codes
from odradek.controller.zk.embedded.state import acls
from odradek.controller.zk.embedded.state.tree import Node
from odradek.controller.zk.kazoo.multi_read import MultiRead
from tests.fuzz.parsers.log_files import written
from tests.fuzz.parsers.wire import jute_fields, leaves

_STAT = attrgetter("czxid", "mzxid", "ctime", "mtime", "version", "cversion", "aversion", "owner", "pzxid")
_TRANSACTIONS = {
    codes.CREATE: "sbAfi",
    codes.CREATE_CONTAINER: "sbAi",
    codes.CREATE_TTL: "sbAil",
    codes.DELETE: "s",
    codes.SET_DATA: "sbi",
    codes.SET_ACL: "sAi",
    codes.CREATE_SESSION: "i",
    codes.CLOSE_SESSION: "S",
    codes.ERROR: "i",
}


def snapshot(draw):
    draw.rate /= 3
    sessions = draw.randrange(3)
    data = b"ZKSN" + draw.fixed(2, 4) + bytes(8) + draw.fixed(sessions, 4) + jute_fields(draw, "li" * sessions)
    data += draw.fixed(1, 4) + draw.fixed(1, 8) + jute_fields(draw, "A")
    for path in (b"", b"/a", b"/a/b")[: draw.randint(1, 3)]:
        data += draw.sized(path) + draw.sized(draw.pick(None, draw.blob())) + draw.fixed(draw.pick(1, -1), 8)
        data += jute_fields(draw, "lllliiill")
    data += draw.sized(b"/")
    return draw.damaged(data + draw.fixed(zlib.adler32(data), 8) + draw.sized(b"/"))


def read_tree(data):
    with written("snapshot.0", data) as path:
        found = read_snapshot(path)
    nodes = {path: (node.data, leaves(node.acl), _STAT(node)) for path, node in found.nodes.items()}
    return {str(session): timeout for session, timeout in found.sessions.items()}, nodes


def transaction_log(draw):
    draw.rate /= 3
    data = b"ZKLG" + draw.fixed(2, 4) + bytes(8)
    for zxid in range(1, draw.randint(1, 5)):
        kind = draw.choice(list(_TRANSACTIONS))
        body = jute_fields(draw, _TRANSACTIONS[kind])
        if draw.random() < 0.2:
            kind, body = codes.MULTI, draw.fixed(1, 4) + draw.fixed(kind, 4) + draw.sized(body)
        entry = jute_fields(draw, "li") + draw.fixed(zxid, 8) + draw.fixed(99, 8) + draw.fixed(kind, 4) + body
        data += draw.fixed(zlib.adler32(entry), 8) + draw.sized(entry) + b"B"
    return draw.damaged(data) + bytes(draw.pick(0, 300))


def read_transactions(data):
    """The headers. The bodies are decoded and applied, but the resulting tree is not compared."""
    replay = Replay(Snapshot({}, {"/": Node(b"", acls.OPEN, 0, 0, 0)}), 0)
    with written("log.1", data) as path:
        entries = list(read_log(path, 1))
    for entry in entries:
        replay.apply(entry)
    return [entry[:4] for entry in entries]


def multi_read(draw):
    results = draw.several(lambda: draw.pick((codes.GET_DATA, "blllliiiliil"), (codes.ERROR, "i")))
    body = b"".join(draw.fixed(kind, 4) + bytes(5) + jute_fields(draw, layout) for kind, layout in results)
    return draw.damaged(body + b"\xff\xff\xff\xff\1\xff\xff\xff\xff")


def read_multi_read(data):
    return MultiRead(()).deserialize(data, 0)
