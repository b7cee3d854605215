"""Each command that reads a cluster works, or names the API that the release lacks."""

import pytest
from packaging.version import Version

from tests.reference.sources.filled import create, ok
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.transactions import transactional_producer

pytestmark = pytest.mark.system

WORKING = {
    "acls list": "User:reader",
    "api-versions": "Fetch",
    "bench consume --topic orders --messages 3": "",
    "brokers list": "127.0.0.1",
    "brokers rebalance --dry-run": "",
    "cluster cluster-id": "",
    "cluster describe": "127.0.0.1",
    "cluster health": "",
    "configs describe --topic orders": "retention.ms",
    "configs describe --topic orders --all": "cleanup.policy",
    "configs describe --entity-type brokers --all": "log.dirs",
    "consume orders --from-beginning --exit-at-end": "third",
    "consume orders --from-beginning --exit-at-end --read-committed": "third",
    "consume orders --from-beginning --max 3 --group fresh": "third",
    "consume orders --last 1 --exit-at-end": "third",
    "consume orders --since 2020-01-01T00:00:00Z --exit-at-end": "first",
    "consume held --from-beginning --exit-at-end --read-committed": "",
    "copy orders copied --from-beginning": "",
    "delete-records orders:0:1 --dry-run": "orders",
    "features list": "",
    "get-offsets --topic orders": "3",
    "get-offsets --topic orders --time earliest": "orders",
    "groups describe readers": "orders",
    "groups describe readers --members": "",
    "groups describe readers --state": "Empty",
    "groups list": "readers",
    "groups list --state": "Empty",
    "groups reset-offsets readers --all-topics --to-earliest --dry-run": "orders",
    "log-dirs": "data",
    "log-dirs --replicas": "orders",
    "reassign list": "",
    "reassign generate --topic orders": "Proposed",
    "topics describe orders": "retention.ms",
    "topics list": "orders",
}
"""What each prints."""
LATER = {
    "configs describe --entity-type users": ("2.6", "DescribeClientQuotas"),
    "groups list --in-state Empty": ("2.6", "ListGroups"),
    "transactions describe holder": ("3.0", "DescribeTransactions"),
    "transactions find-hanging": ("3.0", "ListTransactions"),
    "transactions list": ("3.0", "ListTransactions"),
    "users list": ("2.7", "DescribeUserScramCredentials"),
}
"""The first release on which each works, and the API that it needs."""


@pytest.fixture(scope="module")
def cluster(source):
    create(source, "--config", "retention.ms=86400000", name="orders")
    create(source, name="copied")
    create(source, name="held")
    ok(source, "produce", "orders", stdin=b"first\nsecond\nthird\n")
    ok(source, "consume", "orders", "--from-beginning", "--max", "2", "--group", "readers")
    ok(source, "acls", "add", "--principal", "User:reader", "--operation", "read", "--topic", "orders")
    eventually(lambda: "User:reader" in ok(source, "acls", "list").out)
    producer = transactional_producer(source.bootstrap, "holder")
    producer.begin_transaction()
    producer.produce("held", b"open")
    assert producer.flush(30) == 0
    yield source
    producer.abort_transaction(30)


@pytest.mark.parametrize("command", WORKING)
def test_a_command_works(cluster, command):
    assert WORKING[command] in ok(cluster, *command.split()).out


@pytest.mark.parametrize("command", LATER)
def test_a_command_works_or_names_the_missing_api(cluster, command):
    first, api = LATER[command]
    done = run(*command.split(), "-b", cluster.bootstrap)
    if cluster.release >= Version(first):
        assert done.code == 0, done.err
    else:
        assert (done.code, api in done.err, "SASL" in done.err) == (1, True, False), done.err


def test_an_export_agrees_with_its_cluster(cluster, tmp_path):
    ok(cluster, "export", tmp_path / "cluster.yaml")
    assert "{topic: orders, operations: [read]}" in (tmp_path / "cluster.yaml").read_text()
    assert "agrees" in ok(cluster, "apply", tmp_path / "cluster.yaml", "--dry-run").out
