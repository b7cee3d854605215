"""A cluster of both kinds on a ZooKeeper that knows who is who: znodes are for the brokers' principal."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.exceptions import ConnectionDropped, NoAuthError

from odradek.broker.monitoring.metrics import MetricsRegistry
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.ops import SetData
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import ZooKeeperServer
from tests.support.cluster import CLOCK, Cluster
from tests.support.crashes import LONG_SESSION, restart_quickly
from tests.support.platforms import linux_only
from tests.support.sasl import PLAIN_MODULE
from tests.support.zookeeper import zookeeper_client

MODULE = "org.apache.zookeeper.server.auth.DigestLoginModule"
LOGIN = "-Djava.security.auth.login.config="


def jaas(file: Path, context: str, module: str = MODULE, **options: str) -> Path:
    text = " ".join(f'{name}="{value}"' for name, value in options.items())
    file.write_text(f"{context} {{ {module} required {text}; }};\n")
    return file


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("zookeeper-login")


@pytest.fixture(scope="module")
def secured(directory: Path) -> Iterator[str]:
    """The address of a ZooKeeper with one user."""
    file = jaas(directory / "server.conf", "Server", user_odradek="between us")
    with pytest.MonkeyPatch.context() as patch:
        provider = "-Dzookeeper.authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
        patch.setenv("JAVA_TOOL_OPTIONS", f"{LOGIN}{file} {provider}")
        data = directory / "zookeeper"
        data.mkdir()
        server = ZooKeeperServer(data, free_ports(1)[0])
        try:
            server.wait_until_ready(CLOCK)
            patch.delenv("JAVA_TOOL_OPTIONS")
            yield server.connect
        finally:
            server.stop()


def log_in_by(cluster: Cluster, file: Path) -> None:
    for broker in cluster.brokers:
        name = "JAVA_TOOL_OPTIONS" if broker.kind == "kafka" else "KAFKA_OPTS"
        broker.environment[name] = f"{LOGIN}{file}"


@pytest.mark.parametrize("module", [MODULE, PLAIN_MODULE], ids=["digest", "plain"])
def test_both_kinds_share_znodes_that_nobody_else_may_change(secured: str, tmp_path: Path, module: str) -> None:
    file = jaas(tmp_path / "client.conf", "Client", module, username="odradek", password="between us")
    secured = f"{secured}/{tmp_path.name}"
    cluster = Cluster(["odradek", "kafka"], tmp_path, secured, {"zookeeper.set.acl": "true"})
    log_in_by(cluster, file)
    try:
        cluster.start()
        topic = cluster.create_topic(partitions=4, replication_factor=2)
        cluster.wait_topic(topic, 4)
        with zookeeper_client(secured) as stranger:
            assert stranger.get(f"/brokers/topics/{topic}")[0]
            for path in (f"/brokers/topics/{topic}", "/controller", "/brokers/ids/0", "/config/topics"):
                with pytest.raises(NoAuthError):
                    stranger.set(path, b"{}")
            with pytest.raises(NoAuthError):
                stranger.get("/config/users")
            # The two brokers' own znodes, one made by each kind, have the same ACLs.
            ours, theirs = (stranger.get_acls(f"/brokers/ids/{number}")[0] for number in (0, 1))
            assert ours == theirs
            assert {(each.id.scheme, each.id.id) for each in ours} == {("sasl", "odradek"), ("world", "anyone")}
    finally:
        cluster.kill()


@pytest.mark.parametrize(
    ("password", "said"),
    [("guessed", "Authentication"), (None, "zookeeper.set.acl is true, but no ZooKeeper authentication is configured")],
)
def test_a_broker_that_cannot_log_in_does_not_start(
    secured: str, tmp_path: Path, password: str | None, said: str
) -> None:
    settings = {"zookeeper.set.acl": "true", "zookeeper.connection.timeout.ms": "5000"}
    cluster = Cluster(["odradek"], tmp_path, f"{secured}/{tmp_path.name}", settings)
    if password is not None:
        log_in_by(cluster, jaas(tmp_path / "client.conf", "Client", username="odradek", password=password))
    (broker,) = cluster.brokers
    broker.fail_to_start()
    lines = [line for line in broker.log_tail().splitlines() if "could not be started" in line]
    assert len(lines) == 1, broker.log_tail()
    assert said.lower() in lines[0].lower()
    assert "guessed" not in broker.log_tail()


def test_a_connection_lost_during_a_repeated_login_does_not_end_the_session(secured, monkeypatch):
    login = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": "odradek", "password": "between us"}}
    metrics = MetricsRegistry()
    session = KazooSession(f"{secured}/interrupted", secure_acls=True, client_options=login, metrics=metrics)
    session.start()
    try:
        assert metrics.value("kafka.server", "SessionExpireListener", "ZooKeeperSaslAuthenticationsPerSec") == 1
        session_id, connection = session.session_id, session._handle._client._connection
        read_header = connection._read_header
        drops = [ConnectionDropped("during the login"), ConnectionDropped("the first connection")]

        def read_or_drop(timeout):
            if drops:
                raise drops.pop()
            return read_header(timeout)

        monkeypatch.setattr(connection, "_read_header", read_or_drop)
        assert session.submit([SetData("/", b"needs the login")])[0].ok
        assert (session.session_id, drops) == (session_id, [])
    finally:
        session.close()


@linux_only("the boot id")
def test_a_restart_ends_the_dead_session(secured: str, tmp_path: Path) -> None:
    cluster = Cluster(["odradek"], tmp_path, f"{secured}/restart", {**LONG_SESSION, "zookeeper.set.acl": "true"})
    log_in_by(cluster, jaas(tmp_path / "client.conf", "Client", username="odradek", password="between us"))
    try:
        cluster.start()
        restart_quickly(cluster, *cluster.brokers)
    finally:
        cluster.kill()
