"""An ACL for a subnet is in force after `migrate` and `backup restore`, or the command changes nothing."""

import contextlib

import pytest

from odradek.client.admin.acls import list_acls
from odradek.dev.ports import free_ports
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from tests.support import wire
from tests.support.backups import backup
from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.moves import Move, administer
from tests.support.releases import CLOSING_RELEASE, run_from, source_of
from tests.support.sasl import USERS, logged_in, sasl_settings

SECURED = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS"}


@contextlib.contextmanager
def secured(directory, zookeeper, source=None):
    cluster = Cluster(["odradek"], directory, f"{zookeeper}/{wire.fresh_name('subnets')}", SECURED)
    (broker,) = cluster.brokers
    broker.settings |= sasl_settings(broker.port, *free_ports(1))
    if source:
        run_from(broker, source)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


@pytest.fixture(scope="module")
def old(zookeeper, tmp_path_factory):
    """Everybody may read `secret`, but Alice not from here, and Bob not from elsewhere."""
    with secured(tmp_path_factory.mktemp("old"), zookeeper) as cluster:
        assert not wire.produce(cluster.brokers[0], cluster.create_topic("secret"), wire.batch([b"v"])).error_code
        administer(cluster, "acls add --principal User:* --operation read --topic secret")
        for user, subnet in (("alice", "127.0.0.0/8"), ("bob", "10.0.0.0/8")):
            denial = f"--principal User:{user} --deny --operation all --topic secret --host {subnet}"
            administer(cluster, f"acls add {denial}")
        yield cluster


@pytest.fixture(params=["migrate", "restore"])
def copy_to(request, old, tmp_path):
    if request.param == "migrate":
        return lambda new, *options: Move(old, new).run(*(options or ["--finish"]))
    backup(old.bootstrap, "create", tmp_path / "backup")
    return lambda new, *options: run("backup", "restore", str(tmp_path / "backup"), "-b", new.bootstrap, *options)


def sees(cluster, user, topic):
    request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False)
    login = {"username": user, "password": USERS[user]}
    with contextlib.closing(logged_in(cluster.brokers[0], "PLAIN", login)) as connection:
        return connection.call(request, 9).topics[0].error_code == ErrorCode.NONE


def test_the_target_denies_the_subnet(copy_to, zookeeper, tmp_path):
    with secured(tmp_path / "new", zookeeper) as new:
        done = copy_to(new)
        assert done.code == 0, done
        assert [sees(new, user, "secret") for user in ("alice", "bob")] == [False, True]


def test_a_target_that_would_ignore_it_gets_nothing(copy_to, zookeeper, tmp_path):
    with secured(tmp_path / "new", zookeeper, source_of(CLOSING_RELEASE, tmp_path / "source")) as new:
        for done in (copy_to(new, "--dry-run"), copy_to(new)):
            assert (done.code, "would ignore the ACL for the subnet" in done.err) == (1, True), done
        with new.client() as client:
            assert (dict(client.metadata().topics), list_acls(client.call_any)) == ({}, set())
