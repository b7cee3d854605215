"""The registry of `odradek dev`, of `Cluster` and of the pytest fixture."""

import json
import os
import signal
import socket
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from odradek import Cluster, ClusterError
from odradek.log.files.properties_text import parse_properties
from tests.cluster.test_pytest_plugin import run_pytest
from tests.support.commands import run
from tests.support.dev_command import processes_below
from tests.support.polling import eventually
from tests.support.registry import Rest, avro

SMALL = ["--brokers=1", "--port=0", "--override=transaction.state.log.num.partitions=1"]
ORDER = json.dumps(avro("Order", "id"))


@pytest.fixture(autouse=True)
def alone(tmp_path, monkeypatch):
    """No other cluster is seen, and none of the test's survives it."""
    for name in ("XDG_STATE_HOME", "XDG_CONFIG_HOME", "TMPDIR"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.chdir(tmp_path)
    Path("order.avsc").write_text(ORDER)
    yield
    assert run("dev", "stop", "--all").code == 0
    assert registries(tmp_path) == []


def dev(*arguments):
    done = run("dev", "--detach", *SMALL, *arguments)
    assert done.code == 0, done.err
    return done


def status():
    (found,) = run("dev", "status", "--json").json
    return found


def registries(directory):
    return [pid for pid, command in processes_below(directory).items() if "--listener-fd" in command]


def broker_settings():
    return parse_properties((Path(status()["directory"]) / "broker-0" / "server.properties").read_text())


def test_it_starts_on_demand_restarts_and_keeps_its_schemas(tmp_path):
    started = dev("--data-dir=data", "--restart")
    url = status()["schema_registry"]
    assert "registry" not in started.out.splitlines()[0]
    assert f"schema registry: {url}\n" in started.out
    assert broker_settings()["odradek.console.schema.registry.url"] == url
    assert (run("topics", "list").out, registries(tmp_path), status()["registry_state"]) == ("", [], "idle")

    assert run("produce", "orders", "--value-schema-file=order.avsc", stdin=b'{"id": 7}\n').code == 0
    assert status()["registry_state"] == "running"
    assert "registry | " in run("dev", "logs").out
    plain = run("consume", "orders", "--from-beginning", "-e")
    assert (plain.out, "registry" in plain.err) == ("\0\0\0\0\1\x0e\n", False)
    elsewhere = run("schemas", "list", environment={"ODRADEK_BOOTSTRAP_SERVERS": "127.0.0.1:1"})
    assert (elsewhere.code, "needs --schema-registry" in elsewhere.err) == (2, True)

    os.kill(*registries(tmp_path), signal.SIGKILL)
    assert run("schemas", "list").out == "orders-value\n"
    assert (status()["schema_registry"], run("dev", "stop").code) == (url, 0)
    dev("--data-dir=data")
    assert run("consume", "orders", "--from-beginning", "-e", "--decode=value").out == '{"id": 7}\n'
    assert run("dev", "stop").code == 0
    assert "registry" not in dev("--data-dir=data", "--no-registry").out
    assert (status()["schema_registry"], run("schemas", "list").code) == (None, 2)


def test_a_taken_port_and_a_failed_start_leave_the_brokers_running():
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        started = dev(f"--registry-port={port}", "--topic=_schemas")  # not compacted, so the registry refuses it
    url = status()["schema_registry"]
    assert f"--registry-port {port} is not available" in started.err
    assert started.out.splitlines()[0].endswith(f" schema.registry.url={url}")
    with pytest.raises(ConnectionError):
        Rest(url).get("/subjects")
    eventually(lambda: "the brokers keep running" in run("dev", "logs").out)
    assert "cleanup.policy" in run("dev", "logs").out
    assert (status()["registry_state"], status()["brokers_up"]) == ("down", 1)
    assert "has exited" in run("schemas", "list").err


def test_without_the_extra_one_line_says_how_to_get_it(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text("import sys\nsys.modules['aiohttp'] = None\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    assert dev().out.count("pip install '.[schemas]'") == 1
    assert (status()["schema_registry"], "odradek.console.schema.registry.url" in broker_settings()) == (None, False)
    with pytest.raises(ClusterError, match="needs the `schemas` extra"):
        Cluster(schema_registry=True).start()


def test_with_secure_each_user_may_do_what_the_acls_say():
    ready = dev("--secure", "--containers=127.0.0.2", "--registry-port=0").out.splitlines()[0]
    addresses = dict(each.split("=") for each in ready.split()[1:])
    files = Path(status()["directory"]) / "security"
    for name in ("schema.registry.url", "container.schema.registry.url"):
        assert Rest(addresses[name], authority=files / "ca.pem").call("GET", "/subjects").status == 401
    produce = ["produce", "orders", "--value-schema-file=order.avsc", "-F"]
    assert "User 'bob' needs Write" in run(*produce, str(files / "bob.properties")).err
    assert run(*produce, str(files / "alice.properties"), stdin=b"{}\n").code == 0
    assert run("schemas", "list", "--registry-user=bob").out == "orders-value\n"
    assert "User 'alice' needs Delete" in run("schemas", "delete", "orders-value", "--registry-user=alice").err
    erase = ["produce", "_schemas", "--key-separator=|", "--null-marker=NULL", "-F", str(files / "alice.properties")]
    refused = run(*erase, stdin=b'{"keytype":"SCHEMA","subject":"orders-value","version":1,"magic":1}|NULL\n')
    assert (refused.code, "authoriz" in refused.err.lower()) == (1, True), refused.err
    assert run("schemas", "delete", "orders-value").code == 0
    assert run("consume", "orders", "--from-beginning", "-e", "--decode=value").out == '{"id": 0}\n'

    console = {key.rpartition("registry.")[2]: value for key, value in broker_settings().items()}
    reader = Rest(console["url"], login=(console["user"], console["password"]), authority=console["ca.location"])
    assert json.loads(reader.get("/schemas/ids/1")["schema"]) == json.loads(ORDER)


def test_reset_empties_the_registry_of_a_cluster():
    config = {"transaction.state.log.num.partitions": 1}
    with Cluster(config=config, schema_registry=True, security="SASL_SSL") as cluster:
        registry = cluster.schema_registry
        for name in ("First", "Second"):
            with SchemaRegistryClient(registry.client_config_of("alice")) as client:
                assert client.get_subjects() == []
                assert client.register_schema("orders-value", Schema(json.dumps(avro(name)))) == 1
            cluster.reset()
        assert cluster.start_schema_registry().url == registry.url


FIXTURE_TESTS = """
import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

@pytest.fixture(scope="module")
def client(schema_registry):
    return SchemaRegistryClient(schema_registry.client_config)

@pytest.mark.parametrize(
    "name", ["a", pytest.param("b", marks=pytest.mark.kafka(security="SASL_PLAINTEXT")), "c"]
)
def test_it_belongs_to_the_cluster(client, schema_registry, kafka, name):
    assert ("basic.auth.user.info" in schema_registry.client_config) == (name == "b")
    assert client.register_schema(name, Schema('"int"')) == 1
    assert any(f'"subject":"{name}"'.encode() in each.key for each in kafka.consume("_schemas"))
    assert ("b" in client.get_subjects()) == (name == "b")
"""


@pytest.mark.long
@pytest.mark.parametrize("arguments", [(), ("-n", "2")])
def test_the_fixture_follows_markers_and_is_shared_by_workers(tmp_path, arguments):
    assert "3 passed" in run_pytest(tmp_path, FIXTURE_TESTS, *arguments)
