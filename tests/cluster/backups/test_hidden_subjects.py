"""Subjects that the registry hides from the login count as hidden topics do, in a backup and in a move."""

from unittest import mock

import pytest

import odradek
from odradek.cli.schemas.registry_options import PASSWORD_VARIABLE, SOURCE_PASSWORD_VARIABLE
from odradek.schemas.registry.admin import Hidden, RegistryAdmin
from tests.support import commands
from tests.support.polling import eventually

OF_ORDERS = "the registry's login may not describe its subjects"


@pytest.fixture(scope="module")
def secured():
    with odradek.Cluster(security="SASL_PLAINTEXT", schema_registry=True) as cluster:
        yield cluster


@pytest.fixture
def target():
    with odradek.Cluster(schema_registry=True) as cluster:
        yield cluster


class Shop:
    """The brokers' login is a super user, and the registry's is carol, who may describe only what she is granted."""

    def __init__(self, cluster, directory):
        self.cluster, self.place, self.file = cluster, directory / "backup", directory / "admin.properties"
        self.file.write_text("".join(f"{key}={value}\n" for key, value in cluster.client_config.items()))
        self.registry = RegistryAdmin(cluster.schema_registry.url, "admin", cluster.client_config["sasl.password"])

    def run(self, *words, code=0, stdin=b""):
        done = commands.run(*map(str, words), "-F", str(self.file), stdin=stdin)
        assert done.code == code, done.err
        return done

    def grant(self, name):
        self.run("acls", "add", "--principal", "User:carol", "--operation", "describe", "--topic", name)
        carol = RegistryAdmin(self.registry.url, "carol", "secret")
        eventually(lambda: carol.may_describe(f"{name}-value"), "the end of the registry's session")

    def create(self, *options, code=0):
        login = "--schema-registry", self.registry.url, "--registry-user", "carol"
        return self.run("backup", "create", self.place, *login, *options, code=code)


@pytest.fixture
def shop(secured, tmp_path, monkeypatch):
    for variable in (PASSWORD_VARIABLE, SOURCE_PASSWORD_VARIABLE):
        monkeypatch.setenv(variable, "secret")
    shop = Shop(secured, tmp_path)
    shop.run("users", "set", "carol", "--password-file", "-", stdin=b"secret")
    secured.create_topic("orders")
    secured.produce("orders", "a")
    yield shop
    secured.reset()
    eventually(lambda: not RegistryAdmin(shop.registry.url, "carol", "secret").may_describe("orders-value"))


@pytest.mark.parametrize("tells", [True, False], ids=["Odradek's registry", "another registry"])
def test_a_topic_whose_subjects_are_hidden_keeps_the_run_from_being_whole(shop, tells):
    shop.registry.register("orders-value", {"schema": '"string"'})
    with mock.patch.object(RegistryAdmin, "hidden", RegistryAdmin.hidden if tells else lambda _: Hidden()):
        for selection in ([], ["--topic", "orders"]):
            assert f"topic orders: {OF_ORDERS}" in shop.create(*selection, code=1).err
        shop.create("--exclude", "orders")
        shop.create("--no-schemas")
        shop.grant("orders")
        assert "warning" not in shop.create().err


def test_a_hidden_subject_of_no_topic_is_missed_too_and_keeps_its_id(shop, target):
    schema_id = shop.registry.register("com.shop.Order", {"schema": '"string"'})
    shop.grant("orders")
    assert "may not describe 1 subject; grant that" in shop.create(code=1).err
    assert "only their ids are reserved" in shop.create("--topic", "orders").err
    words = "--topic", "orders", "--allow-risky", "--schema-registry", target.schema_registry.url
    done = commands.run("backup", "restore", str(shop.place), *words, "-b", target.bootstrap_servers)
    assert done.code == 0, done.err
    assert RegistryAdmin(target.schema_registry.url).register("refunds-value", {"schema": '"int"'}) > schema_id


def test_a_topic_whose_subjects_are_hidden_does_not_move(shop, target):
    schema_id = shop.registry.register("orders-value", {"schema": '"string"'})
    source = (
        "--from-command-config",
        str(shop.file),
        "--from-registry",
        shop.registry.url,
        "--from-registry-user",
        "carol",
    )
    words = (
        "migrate",
        "--from",
        shop.cluster.bootstrap_servers,
        *source,
        "--finish",
        "--allow-risky",
        "--quiet-ms",
        "50",
    )
    words += "-b", target.bootstrap_servers, "--schema-registry", target.schema_registry.url
    refused = commands.run(*words)
    assert (refused.code, OF_ORDERS in refused.err) == (1, True), refused
    shop.grant("orders")
    assert commands.run(*words).code == 0
    assert RegistryAdmin(target.schema_registry.url).version("orders-value", 1).id == schema_id
