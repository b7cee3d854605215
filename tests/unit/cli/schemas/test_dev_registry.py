"""Which registry and login a command chooses from the files of a secured dev cluster."""

import os
import shutil
from dataclasses import replace

import pytest

from odradek.cli.schemas import command as subject
from odradek.client.errors import CommandError
from odradek.dev.discovery.registry_note import IDLE, RegistryNote, registry_directory
from odradek.dev.discovery.running import RunningCluster, noted
from odradek.dev.security.settings import prepare
from odradek.spark_jobs.jobs import table
from odradek.spark_jobs.tables.columns import decoding
from tests.support.cluster import CLOCK
from tests.support.commands import run

SERVERS, URL = "127.0.0.1:1,127.0.0.1:2", "https://127.0.0.1:3"
TABLE = ["spark", "table", "t", "--format=delta", "--topics=t", "--decode"]


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    security = prepare("SASL_SSL", tmp_path, 2, SERVERS, CLOCK)
    registry_directory(tmp_path).mkdir()
    RegistryNote(7, URL, None, IDLE).write(tmp_path)
    note = RunningCluster(7, SERVERS, "", client_config=str(security.files("admin").java), directory=str(tmp_path))
    with noted(note):
        yield note, security


@pytest.fixture
def chosen(monkeypatch):
    """The clients that commands open, each with `no_proxy` at that time. The command ends before any request."""
    clients = []

    def keep(registry, *_):
        clients.append((registry, os.environ.get("no_proxy")))
        raise CommandError("chosen")

    monkeypatch.setattr(subject, "admin_of", keep)
    monkeypatch.setattr(decoding, "RegistryValues", keep)
    monkeypatch.setattr(table, "with_jars", lambda *_: pytest.fail("Spark would start"))
    return clients


@pytest.mark.parametrize(
    ("arguments", "environment", "user"),
    [
        (["schemas", "list"], {"ODRADEK_REGISTRY_PASSWORD": "of another registry"}, "admin"),
        (["schemas", "list", "--registry-user=bob"], {}, "bob"),
        (["schemas", "list"], {"ODRADEK_COMMAND_CONFIG": "security/alice.properties"}, "alice"),
        (TABLE, {}, "admin"),
        ([*TABLE, "-b", "localhost:2", "--command-config=security/bob.properties"], {}, "bob"),
        ([*TABLE, "-b", "localhost:2"], {}, None),
    ],
)
def test_the_login_is_that_of_the_command(cluster, chosen, arguments, environment, user):
    proxies = {"https_proxy": "127.0.0.1:4", "no_proxy": "other"}
    done = run(*arguments, environment=environment | proxies)
    assert "chosen" in done.err
    ((registry, no_proxy),), security = chosen, cluster[1]
    assert (registry.url, registry.user, registry.password) == (URL, user, security.passwords.get(user))
    assert (registry.ca_pem, no_proxy) == (security.authority.read_text(), "other,127.0.0.1")


@pytest.mark.parametrize("arguments", [["schemas", "list"], TABLE, ["consume", "t", "--decode=value"]])
def test_another_cluster_never_gets_the_registry_of_the_dev_cluster(cluster, chosen, arguments):
    done = run(*arguments, environment={"ODRADEK_BOOTSTRAP_SERVERS": "127.0.0.1:1,127.0.0.1:5"})
    assert (done.code, "needs --schema-registry" in done.err, chosen) == (2, True, [])


@pytest.mark.parametrize("arguments", [["schemas", "list"], TABLE, ["consume", "t", "--decode=value"]])
def test_a_dev_cluster_without_a_registry_says_how_to_get_one(cluster, chosen, tmp_path, arguments):
    shutil.rmtree(registry_directory(tmp_path))
    done = run(*arguments)
    assert (done.code, chosen) == (2, [])
    assert "has no schema registry: start it with the `schemas` extra installed and without --no-registry" in done.err


def test_several_dev_clusters_need_a_choice(cluster, chosen):
    with noted(replace(cluster[0], pid=8, bootstrap="127.0.0.1:6")):
        assert "several dev clusters" in run("schemas", "list").err
        assert "chosen" in run("schemas", "list", environment={"ODRADEK_BOOTSTRAP_SERVERS": SERVERS}).err
