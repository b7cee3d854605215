"""A request with many writes reports no success for any that its broker's expired ZooKeeper session has prevented."""

import itertools
import threading

import pytest

from odradek.broker.security.acl.bindings import ALLOW, Entry, Pattern, encode_entries
from odradek.broker.security.acl.store import path_of
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.session import SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.unit.broker.admin.test_many_topics import SETTINGS, TOPIC, alter, create, topic
from tests.unit.broker.in_process import in_process_broker

READ, LITERAL, ANY = 3, 3, 1


@pytest.fixture
def broker(tmp_path, chroot):
    with in_process_broker(tmp_path, chroot, SETTINGS) as started:
        started.create("first")
        yield started


def add_acls(broker, names):
    rule = {"principal": f"User:{names[0]}", "host": "*", "operation": READ, "permission_type": ALLOW}
    acls = [AclCreation(resource_type=TOPIC, resource_name=it, resource_pattern_type=LITERAL, **rule) for it in names]
    return [each.error_code for each in broker.call(CreateAclsRequest(creations=acls), 3).results]


def remove_acls(broker, names):
    """Remove the ACLs by one filter, whose code counts for each."""
    anything = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), ANY)
    wanted = DeleteAclsFilter(
        principal_filter=f"User:{names[0]}", resource_name_filter=None, host_filter=None, **anything
    )
    (result,) = broker.call(DeleteAclsRequest(filters=[wanted]), 3).filter_results
    return [result.error_code] * len(names)


def has_acl(zk, name):
    return zk.exists(path_of(Pattern(TOPIC, name)))


def add_topics(broker, names):
    return create(broker, list(map(topic, names)))


def delete_topics(broker, names):
    responses = broker.call(DeleteTopicsRequest(topic_names=names, timeout_ms=60_000), 5).responses
    return [each.error_code for each in responses]


CASES = {  # the preparation, the request, and whether ZooKeeper shows its effect
    "CreateAcls": (None, add_acls, has_acl),
    "DeleteAcls": (add_acls, remove_acls, lambda zk, name: not has_acl(zk, name)),
    "CreateTopics": (None, add_topics, lambda zk, name: zk.topic_exists(name)),
    "DeleteTopics": (
        add_topics,
        delete_topics,
        lambda zk, name: zk.exists(paths.delete_topic(name)) or not zk.topic_exists(name),
    ),
    "AlterConfigs": (
        add_topics,
        lambda broker, names: alter(broker, dict.fromkeys(names, "5000")),
        lambda zk, name: zk.topic_config(name)["retention.ms"] == "5000",
    ),
}


@pytest.mark.parametrize("case", CASES)
def test_whenever_the_session_expires_only_what_is_stored_succeeds(broker, monkeypatch, case):
    (prepare, send, is_done), submit = CASES[case], KazooSession.submit

    for trips in itertools.count():
        names, left = [f"{letter}{trips}" for letter in "ab"], iter(range(trips))
        assert prepare is None or prepare(broker, names) == [0, 0]

        def expiring(session, requests, left=left):
            if "request-handler" in threading.current_thread().name and next(left, None) is None:
                raise SessionExpiredError("planted")
            return submit(session, requests)

        with monkeypatch.context() as patch:
            patch.setattr(KazooSession, "submit", expiring)
            codes = send(broker, names)
        assert all(code or is_done(broker.context.zk, name) for name, code in zip(names, codes, strict=True))
        assert all(ErrorCode.of(code).retriable for code in codes if code)
        if not any(codes):
            break
    assert trips, "the session has never expired"


def test_a_filter_removes_the_acls_that_its_broker_has_yet_to_hear_of(broker):
    zk, entries = broker.context.zk, [Entry("User:late", "*", READ, ALLOW)]
    zk.create_recursive(path_of(Pattern(TOPIC, "late")), encode_entries(entries))
    assert remove_acls(broker, ["late"]) == [0]
    assert not has_acl(zk, "late")
