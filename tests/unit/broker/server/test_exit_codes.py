"""Whether a service manager restarts a broker does not depend on the words in a message, which include paths."""

import errno
import socket

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.server.exit_codes import exit_code
from odradek.broker.server.start_failures import explain
from odradek.log.directory.identity import LogDirLayoutError, check_distinct
from odradek.network.server.config import ListenerConfig
from odradek.network.server.reactor.acceptor import bind

RESTARTS, ENDS = 1, 2


@pytest.fixture(autouse=True)
def config(monkeypatch, tmp_path):
    monkeypatch.setenv("ODRADEK_EXIT_CODES", "service")
    return KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "log.dirs": str(tmp_path)})


def code_for(*log_dirs):
    with pytest.raises(LogDirLayoutError) as raised:
        check_distinct(list(map(str, log_dirs)))
    return exit_code(raised.value)


def test_a_missing_disk_may_come_but_nested_directories_stay(tmp_path):
    assert code_for(tmp_path, tmp_path / "which does not exist") == ENDS
    (tmp_path / "orders-0").symlink_to(tmp_path / "unmounted")
    assert code_for(tmp_path) == RESTARTS


def test_a_forbidden_file_is_no_forbidden_port(config):
    error = PermissionError(errno.EACCES, "Permission denied", "/mnt/cannot bind/data")
    assert exit_code(error, config) == RESTARTS
    assert "correct log.dirs" in explain(error, config)


def test_a_forbidden_port_needs_an_operator(config, monkeypatch):
    def refuse(*_):
        raise OSError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(socket.socket, "bind", refuse)  # root may bind every port
    with pytest.raises(PermissionError) as raised:
        bind(ListenerConfig("PLAINTEXT", "127.0.0.1", 92, config.listeners[0].security_protocol), 1, -1)
    assert exit_code(raised.value, config) == ENDS
    assert "use a port of 1024 or higher" in explain(raised.value, config)
