"""The broker's ZooKeeper client with thousands of watches, unresponsive servers and oversized requests."""

import contextlib
import queue
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from kazoo.exceptions import ConnectionDropped
from kazoo.protocol.states import KazooState

from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.kazoo.size_limit import DEFAULT_MAX_BUFFER
from odradek.controller.zk.kazoo.watches import SetWatches
from odradek.controller.zk.ops import Check, Create, Exists, GetData, Multi, SetData
from odradek.controller.zk.session import DataHandler, RequestTooLargeError, SessionExpiredError
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import ZooKeeperServer
from odradek.timer.polling import wait_until
from tests.support.cluster import CLOCK
from tests.support.ensemble import Ensemble
from tests.support.proxy import Proxy

IN_ORDER = {"randomize_hosts": False}


@pytest.fixture
def open_session():
    with contextlib.ExitStack() as stack:

        def start(connect, **options):
            session = KazooSession(connect, **options)
            session.start()
            stack.callback(session.close)
            return session

        yield start


@pytest.fixture
def proxy(zookeeper):
    with contextlib.closing(Proxy(zookeeper)) as proxy:
        yield proxy


def disconnect(session, proxy):
    proxy.cut()
    assert wait_until(lambda: not session.is_connected, CLOCK, 60_000)


def change(session, paths):
    batches = [paths[start : start + 500] for start in range(0, len(paths), 500)]
    assert all(each.ok for each in session.submit([Multi(tuple(SetData(p, b"x") for p in b)) for b in batches]))


@pytest.mark.both_zookeepers
@pytest.mark.parametrize("interrupted", [False, True])
def test_thousands_of_watches_survive_a_reconnect(zookeeper, chroot, proxy, open_session, monkeypatch, interrupted):
    watcher, writer = open_session(chroot.replace(zookeeper, proxy.address)), open_session(chroot)
    paths = [f"/a-topic-with-a-long-name-{number}" for number in range(3000)]
    assert writer.submit([Multi(tuple(map(Create, paths)))])[0].ok
    fired = queue.Queue()
    for path in paths:
        watcher.register_data_handler(DataHandler(path, on_changed=partial(fired.put, path)))
    watcher.submit([GetData(path) for path in paths])
    session_id, connection, restores = watcher.session_id, watcher._handle._client._connection, []
    submit = connection._submit

    def submit_or_drop(request, *rest):
        if isinstance(request, SetWatches):
            restores.append(request)
            if interrupted and len(restores) == 2:
                raise ConnectionDropped("between two batches of watches")
        submit(request, *rest)

    monkeypatch.setattr(connection, "_submit", submit_or_drop)
    missed, later = paths[::2], paths[1::2]
    disconnect(watcher, proxy)
    change(writer, missed)
    proxy.resume()
    assert sorted(fired.get(timeout=60) for _ in missed) == sorted(missed)
    change(writer, paths)
    assert sorted(fired.get(timeout=60) for _ in later) == sorted(later)
    assert watcher.session_id == session_id
    assert len(restores) > 2


def test_requests_queued_without_a_connection_block_nobody(zookeeper, chroot, proxy, open_session):
    session = open_session(chroot.replace(zookeeper, proxy.address), max_in_flight=2000)
    handle, request = session._handle, Exists("/")
    disconnect(session, proxy)
    pending = [handle.issue(request) for _ in range(2000)]
    proxy.resume()
    assert all(handle.await_response(request, each).ok for each in pending)


def test_close_does_not_wait_for_a_stuck_handler(chroot, open_session):
    session, entered, release = open_session(chroot), threading.Event(), threading.Event()
    session.register_data_handler(DataHandler("/a", on_created=lambda: (entered.set(), release.wait())))
    session.submit([Exists("/a"), Create("/a", ephemeral=True)])
    assert entered.wait(60)
    session.close()
    with pytest.raises(SessionExpiredError):
        session.submit([Exists("/a")])
    assert not open_session(chroot).submit([Exists("/a")])[0].ok
    release.set()


def test_a_server_with_a_full_backlog_does_not_use_up_the_connection_timeout(chroot, open_session):
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, contextlib.ExitStack() as stack:
        for _ in range(4):
            filler = stack.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(full.getsockname())
        connect = f"127.0.0.1:{full.getsockname()[1]},{chroot}"
        session = open_session(connect, session_timeout_ms=8000, client_options=IN_ORDER)
        assert session.submit([Exists("/")])[0].ok


def test_a_connection_that_the_only_server_ignores_does_not_cost_the_session(zookeeper, chroot, proxy, open_session):
    session = open_session(chroot.replace(zookeeper, proxy.address), session_timeout_ms=12_000)
    assert session.submit([Create("/alive", ephemeral=True)])[0].ok
    session_id, began_ms = session.session_id, CLOCK.monotonic_ms()
    disconnect(session, proxy)
    proxy.ignore_next()
    proxy.resume()
    assert session.submit([Exists("/alive")])[0].stat.ephemeral_owner == session_id
    assert CLOCK.monotonic_ms() - began_ms >= 4_000
    assert session.session_id == session_id


class SlowHandshakes(Proxy):
    """It delays the first bytes of each connection, as a server does whose syncs are slow."""

    delay_s = 0.0

    def _pump(self, source, sink):
        time.sleep(self.delay_s)
        super()._pump(source, sink)


@pytest.fixture
def five_addresses(zookeeper):
    """With sessions of 4 s, each has a share of 0.8 s."""
    with contextlib.ExitStack() as stack:
        yield ",".join(stack.enter_context(contextlib.closing(SlowHandshakes(zookeeper))).address for _ in range(5))


def test_a_new_session_gets_more_time_after_each_timeout(five_addresses, open_session, monkeypatch, caplog):
    monkeypatch.setattr(SlowHandshakes, "delay_s", 1.7)
    session = open_session(five_addresses, session_timeout_ms=4000, connection_timeout_ms=15_000)
    assert session.submit([Exists("/")])[0].ok
    assert "accepted 2 connections without opening a session, the last for 1600 ms" in caplog.text


def test_the_time_keeps_growing_across_the_attempts_to_replace_a_session(five_addresses, open_session, monkeypatch):
    session = open_session(five_addresses, session_timeout_ms=4000)
    expired = session.session_id
    monkeypatch.setattr(SlowHandshakes, "delay_s", 1.7)
    session._handle._on_state(KazooState.LOST)
    assert wait_until(lambda: session.session_id not in (0, expired), CLOCK, 30_000)


def test_sessions_on_a_frozen_server_move_to_another_before_they_expire(tmp_path, open_session):
    with Ensemble(tmp_path) as ensemble, ThreadPoolExecutor(12) as pool:
        frozen = (ensemble.leader() + 1) % 3
        connect = ",".join(ensemble.addresses[frozen:] + ensemble.addresses[:frozen])
        sessions = [open_session(connect, client_options=IN_ORDER) for _ in range(8)]
        for number, session in enumerate(sessions):
            assert session.submit([Create(f"/{number}", ephemeral=True)])[0].ok
            assert session._handle._threads.server == ensemble.addresses[frozen]
        owners = [session.session_id for session in sessions]
        ensemble.pause(frozen)
        newcomers = [pool.submit(open_session, connect, client_options=IN_ORDER) for _ in range(12)]

        def moved():
            for busy in sessions[::2]:
                busy._handle.issue(Exists("/"))  # sending is no sign that the server is alive
            return all(s.is_connected and s._handle._threads.server != ensemble.addresses[frozen] for s in sessions)

        assert wait_until(moved, CLOCK, 60_000, 500)
        for session in sessions + [each.result() for each in newcomers]:
            found = session.submit([Exists(f"/{number}") for number in range(8)])
            assert [each.stat.ephemeral_owner for each in found] == owners
        for session in [each.result() for each in newcomers] + sessions:
            session.close()


def write_of_size(session, size):
    return SetData("/big", bytes(size - session._handle.frame_bytes(SetData("/big", b""))))


def check_limit(session, limit):
    session_id, largest = session.session_id, write_of_size(session, limit)
    assert all(each.ok for each in session.submit([Create("/big"), largest]))
    with pytest.raises(RequestTooLargeError, match=f"{limit + 1} bytes for /big.*jute.maxbuffer"):
        session.submit([Exists("/"), write_of_size(session, limit + 1), Exists("/")])
    with pytest.raises(RequestTooLargeError, match="/big"):
        session.submit([Multi((Check("/", -1), largest))])
    assert session.submit([GetData("/big")])[0].data == largest.data
    assert session.session_id == session_id


@pytest.mark.both_zookeepers
def test_a_write_above_the_default_limit_fails_and_the_session_continues(chroot, open_session):
    check_limit(open_session(chroot), DEFAULT_MAX_BUFFER)


@pytest.mark.parametrize("limit", [100_000, 3_000_000])
def test_the_limit_is_the_one_that_the_server_has(tmp_path, monkeypatch, open_session, limit):
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"-Djute.maxbuffer={limit}")
    server = ZooKeeperServer(tmp_path, free_ports(1)[0])
    try:
        server.wait_until_ready(CLOCK, 120_000)
        session = open_session(server.connect)
        check_limit(session, limit)

        # A large write that is lost for another reason is retried.
        connection, drops = session._handle._client._connection, [ConnectionDropped("an election")]
        submit = connection._submit

        def drop_once(request, *rest):
            if drops and hasattr(request, "data"):
                raise drops.pop()
            submit(request, *rest)

        monkeypatch.setattr(connection, "_submit", drop_once)
        assert session.submit([write_of_size(session, limit)])[0].ok
        assert not drops
    finally:
        server.stop()
