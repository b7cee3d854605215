"""The import of a Java server's data, compared with what the Java server recovers after kill -9 under load.

ODRADEK_ZOOKEEPER_IMPORTS=N runs N seeds.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import shutil

import pytest

from odradek.controller.zk.embedded.java.migration import JavaStore
from odradek.controller.zk.embedded.java.snapshot import read_snapshot
from odradek.controller.zk.embedded.protocol import codes
from odradek.controller.zk.embedded.protocol.jute import buffer_bytes, int_bytes, text_bytes
from odradek.controller.zk.embedded.state import acls
from odradek.controller.zk.embedded.storage.frames import StoreError
from odradek.controller.zk.embedded.storage.transaction_codec import encode_node
from tests.support import zookeeper_wire as wire
from tests.support.cluster import CLOCK
from tests.support.releases import checksums
from tests.support.zookeeper_wire import WireClient
from tests.zookeeper.conftest import java_zookeeper

SEEDS = range(int(os.environ.get("ODRADEK_ZOOKEEPER_IMPORTS", "1")))
SESSION_MS = 60_000
NEVER_MS = 3_600_000
BATCH = 200
# Request type, flags and TTL: persistent, ephemeral, both sequential, container, two with a TTL.
CREATES = [
    *[(kind, flags, None) for kind in (codes.CREATE, codes.CREATE2) for flags in (0, 0, 1, 2, 2, 3)],
    (codes.CREATE_CONTAINER, 4, None),
    (codes.CREATE_TTL, 5, 1),
    (codes.CREATE_TTL, 6, NEVER_MS),
]


@contextlib.contextmanager
def java(directory, *options, reap_ms=NEVER_MS):
    """A Java server, killed at the end."""
    server = java_zookeeper(directory, f"-Dznode.container.checkIntervalMs={reap_ms}", *options)
    try:
        server.wait_until_ready(CLOCK, 120_000)
        yield server.connect
    finally:
        server.process.kill()


def random_write(rng, in_multi=False):
    """Few names, so that znodes are deleted and created again while a snapshot is being written."""
    path = f"/{rng.randrange(12)}" + "".join(f"/{rng.choice('abé')}" for _ in range(rng.randrange(4)))
    data = rng.choice([None, b"", bytes(9), rng.randbytes(rng.randrange(200))])
    other = rng.choice([(1, "ip", "127.0.0.1"), (31, "digest", acls.digest_of(f"user{rng.randrange(9999)}:x"))])
    acl = rng.choice([wire.OPEN_ACL, (*wire.OPEN_ACL, other)])
    choice = rng.randrange(8 if in_multi else 11)
    if choice < 4:
        kind, flags, ttl = rng.choice(CREATES)
        if flags in codes.SEQUENTIAL_FLAGS:
            path = path[: path.find("/", 1) + 1] + "s" if path.count("/") > 1 else path
        return kind, wire.create_bytes(path, data, flags, acl, ttl)
    if choice < 7:
        return rng.choice([codes.DELETE, codes.CHECK if in_multi else codes.DELETE]), wire.path_version(path, -1)
    if choice == 7:
        return codes.SET_DATA, wire.set_bytes(path, data, -1)
    if choice == 8:
        return codes.SET_ACL, text_bytes(path) + wire.acl_bytes(acl) + int_bytes(-1)
    return codes.MULTI, wire.multi_bytes([random_write(rng, True) for _ in range(rng.randint(1, 3))])


def load(address, rng, rounds):
    """Returns the live sessions' clients, with writes in flight."""
    clients = [WireClient(address, SESSION_MS) for _ in range(3)]
    pending = []
    for _ in range(rounds):
        for client, xid in pending:
            client.answer(xid)
        clients.append(WireClient(address, SESSION_MS))
        pending = [(client, client.send(*random_write(rng))) for _ in range(BATCH) for client in clients[1:]]
        clients.pop(0).close()
    for _ in range(BATCH):
        clients[0].send(*random_write(rng))
    return clients


def dump(clients):
    """Data, stat, ACL and children of every znode. The clients take turns, which keeps their sessions alive."""
    tree, queue = {}, ["/"]
    turns = itertools.cycle(clients)
    while queue:
        client = next(turns)
        paths, queue = queue[:BATCH], queue[BATCH:]
        xids = [
            (
                client.send(codes.GET_DATA, wire.read_bytes(path)),
                client.send(codes.GET_ACL, text_bytes(path)),
                client.send(codes.GET_CHILDREN, wire.read_bytes(path)),
            )
            for path in paths
        ]
        for path, three in zip(paths, xids, strict=True):
            data, acl, children = (client.answer(xid)[2] for xid in three)
            names = sorted(children.texts())
            entries = [(acl.int32(), acl.text(), acl.text()) for _ in range(acl.int32())]
            tree[path] = (data.buffer(), wire.read_stat(data), entries, names)
            queue += [f"{path.rstrip('/')}/{name}" for name in names]
    return tree


def observe(address, sessions):
    """Reconnect the sessions. Returns the tree, new sequential names, and the znode count after sessions close."""
    clients = [WireClient(address, SESSION_MS, session) for session in sessions]
    assert [(client.session_id, client.password) for client in clients] == sessions
    first = clients[0]
    tree = dump(clients)
    responses = [first.call(codes.CREATE, wire.create_bytes(f"/{number}/s", b"", 2)) for number in range(12)]
    created = [(zxid, error or body.text()) for zxid, error, body in responses]
    for client in clients[1:]:
        client.close()
    size = first.call(codes.GET_ALL_CHILDREN_NUMBER, buffer_bytes(b"/"))[2].int32()
    first.close()
    return tree, created, size


def zxid_of(path):
    return int(path.suffix[1:], 16)


def recovered(directory):
    machine = JavaStore(directory).recover(print)
    return machine.zxid, set(machine.sessions.live), {encode_node(*item) for item in machine.tree.nodes.items()}


@pytest.mark.parametrize("seed", SEEDS)
def test_the_imported_tree_is_the_java_servers(tmp_path, start, seed):
    original, copy = tmp_path / "original", tmp_path / "copy"
    with java(original, "-Dzookeeper.snapCount=3000", "-Dzookeeper.preAllocSize=256", reap_ms=200) as address:
        clients = load(address, random.Random(seed), 32)
    sessions = [(client.session_id, client.password) for client in clients]
    for client in clients:
        client.close(session=False)
    shutil.copytree(original, copy)
    before = checksums(original / "data")

    # Every snapshot leads to the same state. Only the empty first one remains, so the reference replays all history.
    state, fuzzy = recovered(copy), 0
    for snapshot in sorted(copy.glob("data/version-2/snapshot.*"), key=zxid_of)[:0:-1]:
        with contextlib.suppress(StoreError):  # the kill may have interrupted the newest
            fuzzy += any(node.mzxid > zxid_of(snapshot) for node in read_snapshot(snapshot).nodes.values())
        snapshot.unlink()
        assert recovered(copy) == state, snapshot
    assert fuzzy
    with java(copy) as address:
        expected_tree, *expected = observe(address, sessions)

    server = start("--data-dir", str(original), "--reap-interval-ms", str(NEVER_MS))
    server.process.kill()
    server.start()
    tree, *found = observe(server.connect, sessions)
    assert len(tree) > 2_000
    assert tree.keys() == expected_tree.keys()
    for path, node in tree.items():
        assert node == expected_tree[path], path
    assert found == expected
    assert checksums(original / "data") == before
    print(f"{len(tree)} znodes, {state[0]} transactions, {fuzzy} fuzzy snapshots")


def create(address, path, acl=wire.OPEN_ACL):
    with contextlib.closing(WireClient(address)) as client:
        assert client.call(codes.CREATE, wire.create_bytes(path, b"kept", 0, acl))[1] == codes.OK


@pytest.mark.parametrize("digests", ["true", "false"])
@pytest.mark.parametrize("lists", ["true", "false"])
def test_closed_sessions_with_and_without_lists_and_digests(tmp_path, lists, digests):
    """A list of one path of four bytes has the size of a digest."""
    options = f"-Dzookeeper.closeSessionTxn.enabled={lists}", f"-Dzookeeper.digest.enabled={digests}"
    with java(tmp_path, *options) as address:
        for paths in ([], ["/one"], ["/a", "/b"]):
            with contextlib.closing(WireClient(address)) as client:
                for path in paths:
                    assert client.call(codes.CREATE, wire.create_bytes(path, b"", 1))[1] == codes.OK
        create(address, "/kept")
    machine = JavaStore(tmp_path).recover(print)
    assert machine.tree.nodes.keys() & {"/one", "/a", "/b", "/kept"} == {"/kept"}


@pytest.mark.parametrize("method", ["gz", "snappy"])
def test_compressed_snapshots_are_refused_with_a_remedy_that_works(tmp_path, method):
    with java(tmp_path, f"-Dzookeeper.snapshot.compression.method={method}") as address:
        create(address, "/before")
    with pytest.raises(StoreError, match=r"is compressed.*start and stop once with --java"):
        JavaStore(tmp_path).recover(print)
    with java(tmp_path) as address:
        create(address, "/after")
    nodes = JavaStore(tmp_path).recover(print).tree.nodes
    assert nodes["/before"].data == nodes["/after"].data == b"kept"
