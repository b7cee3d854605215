"""A command whose response was lost says that its outcome is unknown, if its retry can report something else."""

import json

import pytest

from odradek import Cluster
from tests.support.commands import run

UNKNOWN = "outcome is unknown"
ACL = "--principal User:shop --operation read --topic secrets"
USER = "users set shop --password-file -"
GROUP = "groups reset-offsets shop --topic orders --to-earliest --execute"


@pytest.fixture(scope="module")
def cluster():
    acls = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS"}
    with Cluster(brokers=1, config=acls) as started:
        started.create_topic("orders")
        yield started


def odradek(cluster, line):
    return run(*line.split(), "-b", cluster.bootstrap_servers, stdin=b"secret\n")


def with_lost_response(cluster, api, line, **fault):
    with cluster.inject(api, **{"disconnect": True, "applied": True} | fault):
        return odradek(cluster, line)


@pytest.mark.parametrize(
    ("before", "api", "line", "code", "report"),
    [
        ("", "CreateTopics", "topics create new", 1, "TOPIC_ALREADY_EXISTS"),
        ("", "CreateTopics", "topics create wanted --if-not-exists", 0, ""),
        ("topics create small --partitions 1", "CreatePartitions", "topics alter small --partitions 2", 1, "INVALID_"),
        ("topics create old", "DeleteTopics", "topics delete old --if-exists", 0, ""),
        (f"acls add {ACL}", "DeleteAcls", f"acls remove {ACL} --force", 0, "unknown how many were removed"),
        (USER, "AlterUserScramCredentials", "users delete shop", 1, "RESOURCE_NOT_FOUND"),
        (GROUP, "DeleteGroups", "groups delete shop", 1, "GROUP_ID_NOT_FOUND"),
        ("", "ElectLeaders", "elect-leaders --all", 0, "No further election"),
        ("", "DeleteRecords", "delete-records orders:0:-1", 0, "orders"),
        ("", "DeleteRecords", "log give-up orders:0", 0, "may lack offsets"),
    ],
)
def test_a_report_that_the_retry_can_change(cluster, before, api, line, code, report):
    if before:
        assert (done := odradek(cluster, before)).code == 0, done
    done = with_lost_response(cluster, api, line, times=2)
    assert (done.code, done.err.count(UNKNOWN), report in done.out + done.err) == (code, 1, True), done


@pytest.mark.parametrize(
    ("api", "line"),
    [
        ("Metadata", "topics list"),
        ("CreateAcls", f"acls add {ACL}"),
        ("AlterUserScramCredentials", USER),
        ("IncrementalAlterConfigs", "topics alter orders --config retention.ms=100000"),
        ("DeleteRecords", "delete-records orders:0:0"),
    ],
)
def test_a_harmless_retry_is_silent(cluster, api, line):
    done = with_lost_response(cluster, api, line)
    assert (done.code, done.err) == (0, "")


def test_a_lost_request_is_still_carried_out(cluster):
    done = with_lost_response(cluster, "CreateTopics", "topics create late --json", applied=False)
    assert (done.code, json.loads(done.out)) == (0, [{"topic": "late", "created": True}])


def test_no_response_comes_in_time(cluster):
    line = "topics create slow --request-timeout-ms 3000"
    done = with_lost_response(cluster, "CreateTopics", line, disconnect=False, delay=10, times=None)
    assert (done.code, UNKNOWN in done.err) == (1, True), done
