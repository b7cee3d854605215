"""What the product does differently on macOS, whose behaviour each test puts in place."""

import errno
import fcntl
import os
import selectors
import socket
import sys
from types import SimpleNamespace

import pytest
from packaging.tags import mac_platforms

from hatch_build import has_re2_wheel
from odradek.broker.assembly.administration import _LocalAdmin
from odradek.controller.zk.embedded.storage.frames import write_durably
from odradek.controller.zk.kazoo.threads import OneSessionThreads
from odradek.network.addresses import check_wildcard, create_server
from odradek.network.protocol.errors import ApiError
from odradek.network.server.reactor import response_writer
from odradek.platform.disk import full_sync


@pytest.mark.parametrize("failure", [None, errno.ENOTSUP, errno.EIO])
def test_a_sync_empties_the_drives_cache_and_hides_no_failure(monkeypatch, tmp_path, failure):
    commands = []

    def control(_, command):
        commands.append(command)
        if failure:
            raise OSError(failure, os.strerror(failure))

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    with (tmp_path / "file").open("w") as file:
        if failure == errno.EIO:
            with pytest.raises(OSError, match="Input/output"):
                full_sync(file.fileno())
        else:
            full_sync(file.fileno())
    assert commands == [51]


def test_the_embedded_zookeeper_empties_the_drives_cache(monkeypatch, tmp_path):
    synced = []
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", lambda fd, _: synced.append(os.fstat(fd).st_ino))
    write_durably(tmp_path / "snapshot", b"data")
    assert synced == [(tmp_path / "snapshot").stat().st_ino, tmp_path.stat().st_ino]


def test_the_zookeeper_client_waits_without_poll(monkeypatch):
    monkeypatch.delattr(selectors, "PollSelector", raising=False)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.send(b"x")
        assert OneSessionThreads(None, None).select([ours], [], [], 30) == ([ours], [], [])


def test_a_port_that_is_held_on_the_wildcard_address_is_not_taken(monkeypatch):
    def bind(_, address):
        if address == ("", 9092):
            raise OSError(errno.EADDRINUSE, "in use")
        assert address[0] == ""

    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(socket.socket, "bind", bind)
    check_wildcard(9093, socket.AF_INET)
    with pytest.raises(OSError, match="port 9092 is held on the wildcard address"):
        create_server(socket.AF_INET, ("127.0.0.1", 9092))


def test_a_peer_that_has_gone_is_noticed_without_poll(monkeypatch):
    monkeypatch.setattr(response_writer, "_HUNG_UP", None)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        assert not response_writer.has_hung_up(ours.fileno())
        theirs.close()
        assert response_writer.has_hung_up(ours.fileno())


def test_a_topic_in_another_letter_case_is_refused_where_the_file_system_ignores_it(tmp_path):
    zk = SimpleNamespace(topic_names=lambda: ["orders"], topic_marked_for_deletion=lambda _: False)
    zk.topic_exists = lambda _: False
    admin = _LocalAdmin([str(tmp_path)], zk, chance=None, validate_topic_config=lambda _: None)
    admin.validate_new_topic("Orders", {0: [0]}, {})
    (tmp_path / "META.PROPERTIES").touch()
    admin.validate_new_topic("Prices", {0: [0]}, {})
    with pytest.raises(ApiError, match="'Orders' collides with existing topic 'orders'"):
        admin.validate_new_topic("Orders", {0: [0]}, {})


@pytest.mark.parametrize(
    ("platforms", "expected"),
    [
        (["manylinux_2_36_aarch64", "manylinux_2_28_aarch64", "linux_aarch64"], True),
        (["musllinux_1_2_x86_64", "linux_x86_64"], False),
        (list(mac_platforms((12, 0), "arm64")), False),
        (list(mac_platforms((15, 0), "arm64")), True),
    ],
)
def test_re2_is_required_only_where_it_has_a_wheel(platforms, expected):
    assert has_re2_wheel(platforms, is_free_threaded=False) == expected
