"""The components of a started broker, and the order in which they stop, also after a failed start."""

import inspect

import pytest

from benchmarks.request_path import running_broker, start_embedded
from odradek.broker.assembly import stopping
from odradek.broker.assembly.coordinators import start
from odradek.broker.requests.context import BrokerContext

SETTINGS = {
    "odradek.request.hold.max.ms": "1000",
    "controlled.shutdown.enable": "false",
    "odradek.http.port": "0",
    "odradek.initial.features": "kafka4",
    "odradek.client.telemetry.enable": "true",
    "odradek.log.message.downconversion.process": "false",
    "delegation.token.secret.key": "secret",
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
}
STOP_ORDER = [
    "drains",
    "socket server",
    "audit log",
    "membership",
    "isolation",
    "background scheduler",
    "group config listener",
    "client metrics listener",
    "token listener",
    "config listener",
    "quotas",
    "held requests",
    "authorizer",
    "transaction coordinator",
    "group coordinator",
    "share group look-ups",
    "share coordinator",
    "topic administration",
    "record of the stop",
    "log directory failures",
    "replica manager",
    "controller channel",
    "feature listener",
    "space gauges",
    "log manager",
    "deletion check",
    "controller",
    "ZooKeeper client",
    "note of the session",
    "HTTP server",
    "console",
    "group lag",
]


@pytest.fixture
def zookeeper(tmp_path):
    server = start_embedded(tmp_path)
    yield server.connect
    server.stop()


@pytest.fixture
def stopped(monkeypatch):
    names, stop_quietly = [], stopping.stop_quietly

    def record(name, stop):
        names.append(name)
        stop_quietly(name, stop)

    monkeypatch.setattr(stopping, "stop_quietly", record)
    return names


def test_a_running_broker_has_every_component_and_stops_them_in_order(tmp_path, zookeeper, stopped):
    declared = list(inspect.get_annotations(BrokerContext))
    assert len(declared) == len(set(declared))
    with running_broker(tmp_path, zookeeper, SETTINGS) as (server, _):
        assert [name for name in declared if getattr(server.context, name, None) is None] == []
    assert stopped == STOP_ORDER


def test_a_subsystem_that_fails_halfway_is_stopped_with_all_before_it(tmp_path, zookeeper, stopped, monkeypatch):
    def fail(*_):
        raise OSError("no transactions")

    monkeypatch.setattr(start, "Transactions", fail)
    with pytest.raises(OSError, match="no transactions"), running_broker(tmp_path, zookeeper, SETTINGS):
        pass
    assert stopped == STOP_ORDER[STOP_ORDER.index("group coordinator") :]
