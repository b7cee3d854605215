"""`odradek cluster health` checks each ZooKeeper server that it is told of."""

import json
import socket

import pytest

from odradek.cli.cluster import zookeeper_health
from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import EmbeddedZooKeeper
from tests.site.test_site import commands_in
from tests.support.certificates import Authority
from tests.support.cluster import CLOCK, HOST, ROOT, running_cluster
from tests.support.commands import run
from tests.support.ensemble import Ensemble
from tests.support.polling import eventually
from tests.support.zookeeper_tls import TlsZooKeeper


@pytest.fixture(scope="module")
def embedded(tmp_path_factory):
    directory = tmp_path_factory.mktemp("embedded")
    server = EmbeddedZooKeeper(directory / "data", free_ports(1)[0], directory / "log")
    try:
        server.wait_until_ready(CLOCK)
        yield server
    finally:
        server.stop()


@pytest.fixture(scope="module")
def cluster(embedded, tmp_path_factory):
    with running_cluster(["odradek"], tmp_path_factory.mktemp("cluster"), embedded.connect, {}) as made:
        yield made


def health(cluster, code, *options):
    limits = ["--disk-warning", "101", "--disk-critical", "101"]
    done = run("cluster", "health", "-b", cluster.bootstrap, *limits, *map(str, options))
    assert done.code == code, done
    assert "Traceback" not in done.err
    return done.out + done.err


def test_an_ensemble_loses_its_servers_and_regains_them(embedded, tmp_path):
    with Ensemble(tmp_path) as ensemble, running_cluster(["odradek"], tmp_path, ensemble.connect, {}) as cluster:
        assert run("topics", "create", "orders", "-b", cluster.bootstrap).code == 0
        option, names, leader = f"--zookeeper={ensemble.connect}", ensemble.addresses, ensemble.leader()
        first, second = {0, 1, 2} - {leader}
        assert f"3 of 3 servers serving, leader {names[leader]}" in health(cluster, 0, option, "--wait-ms", 60_000)
        assert f"{embedded.connect} is standalone" in health(cluster, 1, f"{option},{embedded.connect}")

        ensemble.pause(first)
        assert f"WARNING: ZooKeeper server {names[first]} does not respond: timed out" in health(cluster, 1, option)
        ensemble.kill(first)
        assert "2 of 3 servers serving" in health(cluster, 1, option, "--wait-ms", 1000)
        assert "ZooKeeper" not in health(cluster, 0)

        ensemble.kill(second)
        eventually(lambda: ensemble.mode(leader) is None)
        assert f"{names[leader]} is running, but outside the quorum" in health(
            cluster, 2, option, "--request-timeout-ms", 3000
        )
        assert "ZooKeeper probably has no quorum" in health(cluster, 3, "--request-timeout-ms", 3000)

        ensemble.start(first)
        ensemble.start(second)
        assert "3 of 3 servers serving" in health(cluster, 0, option, "--wait-ms", 120_000)


def test_the_embedded_server(cluster, embedded):
    name = f"localhost:{embedded.port}"
    found = json.loads(health(cluster, 0, "--zookeeper", f" {name}, {name}/kafka", "--json"))
    assert found["zookeeper"] == [{"server": name, "mode": "standalone", "problem": None}]


def test_the_command_of_the_manual(cluster, embedded, tmp_path):
    (tmp_path / "0.properties").write_text(f"zookeeper.connect={embedded.connect}\n")
    [command] = commands_in(ROOT / "docs" / "monitoring" / "health.md")
    options = command.removeprefix("odradek cluster health").replace("/etc/odradek", str(tmp_path)).split()
    assert "1 of 1 server serving" in health(cluster, 0, *options)


def test_a_server_that_requires_a_certificate_and_a_login(cluster, tmp_path, request):
    authority, file = Authority(), tmp_path / "server.properties"
    strict = {"sessionRequireClientSASLAuth": "true", "4lw_commands_whitelist": "mntr"}
    strict["authProvider_sasl"] = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    server = TlsZooKeeper(tmp_path / "server", authority, **strict)
    request.addfinalizer(server.stop)
    file.write_text(
        f"zookeeper.connect={server.secure}\nzookeeper.set.acl=true\nzookeeper.ssl.client.enable=true\n"
        "zookeeper.ssl.enabled.protocols=TLSv1.2,TLSv1.3\n"
        f"zookeeper.ssl.keystore.location={authority.issue('broker').pem_file(tmp_path / 'own.pem')}\n"
        f"zookeeper.ssl.truststore.location={authority.pem_file(tmp_path / 'ca.pem')}\n"
    )
    assert "1 of 1 server serving" in health(cluster, 0, "--zookeeper-config", file, "--wait-ms", 60_000)
    assert "0 of 1 server serving" in health(cluster, 2, "--zookeeper", server.secure)
    Authority("Other CA").pem_file(tmp_path / "ca.pem")
    assert "certificate verify failed" in health(cluster, 2, "--zookeeper-config", file)
    (tmp_path / "ca.pem").unlink()
    assert "ca.pem" in health(cluster, 3, "--zookeeper-config", file)


@pytest.mark.parametrize("connect", ["", ",", f"{{}},{HOST}:port"])
def test_a_wrong_list_is_not_healthy(cluster, embedded, connect):
    assert "cannot check ZooKeeper" in health(cluster, 3, "--zookeeper", connect.format(embedded.connect))


def test_the_servers_are_named_although_no_broker_responds(embedded):
    with socket.socket() as held:
        held.bind((HOST, 0))
        closed = f"{HOST}:{held.getsockname()[1]}"
        line = ["cluster", "health", "-b", closed, "--request-timeout-ms", "500", "--zookeeper"]
        assert run(*line, embedded.connect).code == 3
        done = run(*line, closed)
    assert done.code == 2
    assert f"ZooKeeper server {closed} does not respond" in done.err


def test_one_name_for_all_servers(monkeypatch):
    modes = {"127.0.0.1": "leader", "127.0.0.2": "observer", "127.0.0.3": "read-only"}
    resolved = [(socket.AF_INET6, 0, 0, "", ("::1", 0)), *((socket.AF_INET, 0, 0, "", (each, 0)) for each in modes)]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: resolved)
    monkeypatch.setattr(zookeeper_health.Ensemble, "_srvr", lambda _, host, address, port: f"Mode: {modes[address]}\n")
    ensemble = zookeeper_health.Ensemble.of("zookeeper.example", None)
    assert [each.problem for each in ensemble.look()] == [None, None, "is read-only, outside the quorum"]
    modes["127.0.0.3"] = "leader"
    assert [bool(each.problem) for each in ensemble.look()] == [True, False, True]
