"""Kafka 4 stores ACLs that a cluster with ZooKeeper cannot. A move and a restore judge them in their plans."""

import pytest

from odradek.client.admin.acls import DENY, PREFIXED, AclRule, acl_filter, create_acls, delete_acls, list_acls
from tests.reference import kraft
from tests.reference.sources.conftest import ALONE, AUTHORIZED
from tests.reference.sources.filled import create, ok, write
from tests.reference.sources.test_copies import seen
from tests.support.commands import run
from tests.support.polling import eventually

STORABLE = AclRule("User:alice", "group", "team.billing é", "read")
GRANTS = [
    *(STORABLE._replace(name=name) for name in ("team/billing", "..", "team-\N{ROCKET}", "two\nlines")),
    STORABLE._replace(name="team/", pattern=PREFIXED),
    STORABLE._replace(resource="transactional-id", operation="two-phase-commit"),
]


@pytest.fixture
def kafka4(tmp_path):
    settings = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with kraft.running_kraft(tmp_path / "source", ALONE | AUTHORIZED | settings) as cluster:
        yield cluster


def add(cluster, *rules):
    with cluster.client() as client:
        assert not any(code for code, _ in create_acls(client, rules))
        eventually(lambda: list_acls(client.call_any) >= set(rules))


def acls_of(cluster):
    with cluster.client() as client:
        return list_acls(client.call_any)


@pytest.mark.parametrize("command", ["migrate", "restore"])
def test_a_grant_is_left_out_and_named_and_a_deny_needs_a_confirmation(kafka4, target, tmp_path, command):
    def copy(*options):
        if command == "migrate":
            return run("migrate", "--from", kafka4.bootstrap, "-b", target.bootstrap, *options or ["--finish"])
        ok(kafka4, "backup", "create", tmp_path / "backup")
        return run("backup", "restore", str(tmp_path / "backup"), "-b", target.bootstrap, *options)

    write(kafka4, topic := create(kafka4), 3)
    add(kafka4, STORABLE, *GRANTS, deny := GRANTS[0]._replace(principal="User:eve", permission=DENY))
    refused = copy()
    assert (refused.code, "deny read on group team/billing" in refused.err, acls_of(target)) == (1, True, set())
    assert "may have access on the target" in copy("--dry-run").out
    with kafka4.client() as client:
        delete_acls(client.call_any, [acl_filter(*deny)])
    eventually(lambda: deny not in acls_of(kafka4))
    done = copy()
    assert (done.code, done.err.count("this ACL is left out")) == (0, len(GRANTS)), done
    assert (acls_of(target), seen(target, topic)) == ({STORABLE}, seen(kafka4, topic))
