"""What each administrative request leaves in the audit log, and what leaves nothing."""

import contextlib
import inspect
import json
import logging
import threading
from collections import Counter
from unittest.mock import patch

import pytest

from benchmarks.request_path import HOST
from odradek.broker.requests.registry import HANDLERS, api
from odradek.client.admin.origins import write_origins
from odradek.client.admin.users import new_password
from odradek.client.groups.share_offsets import set_start_offsets
from odradek.client.transaction import Transaction
from odradek.controller.topics.admin import AdminZkClient
from odradek.controller.zk.session import SessionExpiredError
from odradek.dev.ports import free_ports
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import commit_offsets
from odradek.network.protocol.api import API
from odradek.network.protocol.audit_tags import BY_OPERATOR
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages import alter_configs as replacing
from odradek.network.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.create_delegation_token import CreateDelegationTokenRequest
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from odradek.network.protocol.messages.expire_delegation_token import ExpireDelegationTokenRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.protocol.messages.renew_delegation_token import RenewDelegationTokenRequest
from odradek.network.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.network.protocol.origin_tags import Filling, Opened
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.reporting.audit import AUDIT_LOGGER, AuditLog
from tests.support import wire
from tests.support.acl_matrix import ASKS
from tests.support.cluster import CLOCK
from tests.support.commands import run
from tests.support.kafka4_requests import commit_request
from tests.support.polling import eventually
from tests.support.sasl import USERS, logged_in, sasl_settings
from tests.unit.broker.in_process import KAFKA4, in_process_broker

SENDER = ("principal", "address", "client_id")


@pytest.fixture(scope="module")
def broker(zookeeper, tmp_path_factory):
    directory, (port, sasl_port) = tmp_path_factory.mktemp("audit"), free_ports(2)
    settings = {
        **KAFKA4,
        **{name: value.encode().decode("unicode_escape") for name, value in sasl_settings(port, sasl_port).items()},
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS",
        "log.dirs": f"{directory / 'a'},{directory / 'b'}",
        "password.encoder.secret": "encoder",
        "transaction.state.log.num.partitions": "1",
        "transaction.state.log.replication.factor": "1",
        "transaction.state.log.min.isr": "1",
    }
    with in_process_broker(directory, f"{zookeeper}/audit", settings) as started:
        started.port, started.settings = port, settings
        started.create("first")
        with client_of(started) as client:
            client.coordinator("group"), client.coordinator("id", 1)
        yield started


@pytest.fixture
def lines(broker, caplog):
    """A function that returns the fields of the lines since its last call; those of the sender only on request."""
    caplog.set_level(logging.INFO, AUDIT_LOGGER)

    def taken(with_sender=False):
        assert not [each for each in caplog.records if each.name == "broker.requests.checks.audit"]
        found = [each.fields for each in caplog.records if each.name == AUDIT_LOGGER]
        caplog.clear()
        return [{name: value for name, value in each.items() if with_sender or name not in SENDER} for each in found]

    return taken


def client_of(broker):
    return ClusterClient(f"{HOST}:{broker.port}", "test", CLOCK)


def odradek(broker, *arguments, stdin=b"", fails=False):
    done = run(*arguments, "--bootstrap-server", f"{HOST}:{broker.port}", stdin=stdin)
    assert fails is None or bool(done.code) == fails, done
    return done


def twice(broker, *arguments, stdin=b""):
    odradek(broker, *arguments, stdin=stdin)
    odradek(broker, *arguments, stdin=stdin, fails=None)


def as_user(broker, name):
    return logged_in(broker, "PLAIN", {"username": name, "password": USERS[name]}, "tool")


def line(action, resource, name, error="NONE", **details):
    return {"action": action, "resource": resource, "name": name, **details, "error": error}


def test_an_api_cannot_leave_out_its_declaration():
    assert inspect.signature(api).parameters["audit"].default is inspect.Parameter.empty


def test_every_api_with_a_name_of_a_change_is_audited(broker):
    changing = ("Alter", "IncrementalAlter", "Create", "Delete", "Elect", "Expire", "Renew", "Update", "OffsetDelete")
    silent = {row.name for row in HANDLERS.values() if row.name.startswith(changing) and row.audit is None}
    assert silent == {"AlterPartition", "UpdateMetadata", "DeleteShareGroupState"}  # between brokers


def test_the_life_of_a_topic(broker, lines):
    assert broker.try_create("life", validate_only=True).error_code == 0
    twice(broker, "topics", "create", "life", "--partitions", "2", "--config", "retention.ms=99999999")
    twice(broker, "topics", "alter", "life", "--partitions", "3")
    for _ in range(2):
        broker.call(DeleteTopicsRequest(topic_names=["life"], timeout_ms=20_000), 5)
    assert lines() == [
        line("create", "topic", "life", partitions=2, replicas=1, configs={"retention.ms": "99999999"}),
        line("add-partitions", "topic", "life", partitions=3),
        line("delete", "topic", "life"),
    ]


def test_a_topic_that_is_deleted_by_its_id_is_named_also_in_a_refusal(broker, lines):
    request = DeleteTopicsRequest(
        topics=[DeleteTopicState(name=None, topic_id=broker.create("by-id"))], timeout_ms=9_000
    )
    lines()
    with as_user(broker, "alice") as connection:
        connection.call(request, 6)
    broker.call(request, 6)
    assert [(each["principal"], each["name"], each["error"]) for each in lines(with_sender=True)] == [
        ("User:alice", "by-id", "TOPIC_AUTHORIZATION_FAILED"),
        ("User:ANONYMOUS", "by-id", "NONE"),
    ]


def test_an_automatic_creation_has_one_line(broker, lines):
    for _ in range(3):
        broker.call(MetadataRequest(topics=[MetadataRequestTopic(name="typo")], allow_auto_topic_creation=True), 9)
    sender = {"principal": "User:ANONYMOUS", "address": HOST, "client_id": "contract"}
    assert lines(with_sender=True) == [sender | line("create", "topic", "typo", automatic=True)]


def test_configs(broker, lines):
    twice(broker, "configs", "set", "--topic", "first", "retention.ms=88888888")
    twice(broker, "configs", "delete", "--topic", "first", "retention.ms")
    config = replacing.AlterableConfig(name="segment.ms", value="77777777")
    resource = replacing.AlterConfigsResource(resource_type=2, resource_name="first", configs=[config])
    for validate_only in (True, False, False):
        broker.call(replacing.AlterConfigsRequest(resources=[resource], validate_only=validate_only), 2)
    assert lines() == [
        line("alter-configs", "topic", "first", set={"retention.ms": "88888888"}),
        line("alter-configs", "topic", "first", delete=["retention.ms"]),
        line("alter-configs", "topic", "first", replace={"segment.ms": "77777777"}),
    ]


def test_a_value_appears_only_if_describe_configs_would_show_it(broker, lines):
    values = {"listener.name.other.ssl.key.password": "s3cret", "plugin.token": "s3cret", "log.cleaner.threads": "2"}
    for kind, name, configs in ((4, "1", values), (2, "first", {"retention.ms": "s3cret"})):
        entries = [replacing.AlterableConfig(name=key, value=value) for key, value in configs.items()]
        resource = replacing.AlterConfigsResource(resource_type=kind, resource_name=name, configs=entries)
        broker.call(replacing.AlterConfigsRequest(resources=[resource]), 2)
    assert lines() == [
        line("alter-configs", "broker", "1", replace=dict.fromkeys(values, "(hidden)") | {"log.cleaner.threads": "2"}),
        line("alter-configs", "topic", "first", "INVALID_CONFIG", replace={"retention.ms": "(hidden)"}),
    ]


def test_turning_the_audit_log_off_is_its_last_line(broker, lines):
    odradek(broker, "configs", "set", "--broker-logger", "1", f"{AUDIT_LOGGER}=ERROR")
    broker.create("unseen")
    assert lines() == [line("alter-configs", "broker-logger", "1", set={AUDIT_LOGGER: "ERROR"})]


def test_acls(broker, lines):
    acl = "--principal", "User:carol", "--operation", "read", "--topic", "first"
    twice(broker, "acls", "add", *acl)
    twice(broker, "acls", "remove", *acl, "--force")
    details = {"type": "Topic", "pattern": "LITERAL", "permission": "Allow", "operation": "Read"}
    assert lines() == [
        line(each, "acl", "first", **details, to="User:carol", host="*") for each in ("create", "delete")
    ]


def test_users_and_quotas(broker, lines):
    request = AlterUserScramCredentialsRequest(upsertions=[new_password("dave", "SCRAM-SHA-512", "s3cret")])
    for _ in range(2):
        broker.call(request, 0)
    twice(broker, "configs", "set", "--user", "dave", "producer_byte_rate=1000")
    twice(broker, "users", "delete", "dave")
    assert lines() == [
        line("alter", "user", "dave", set=["SCRAM-SHA-512"]),
        line("alter", "quota", "user:dave", set={"producer_byte_rate": "1000.0"}),
        line("alter", "user", "dave", delete=["SCRAM-SHA-512"]),
    ]


def test_a_token_is_named_by_its_id(broker, lines):
    with as_user(broker, "alice") as connection:
        token = connection.call(CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1), 3)
        connection.call(RenewDelegationTokenRequest(hmac=token.hmac, renew_period_ms=60_000), 2)
        connection.call(ExpireDelegationTokenRequest(hmac=token.hmac, expiry_time_period_ms=-1), 2)
    found = lines()
    assert all(each.pop("expires_ms") > 0 for each in found)
    assert found == [line(each, "token", token.token_id, owner="User:alice") for each in ("create", "renew", "expire")]


def test_only_a_marked_commit_is_a_reset(broker, lines):
    broker.create("read")
    odradek(broker, "produce", "read", stdin=b"a\nb\nc\n")
    lines()
    with client_of(broker) as client:
        for offset in (1, 2):
            commit_offsets(client, "readers", {("read", 0): (offset, "")})
    odradek(broker, "groups", "reset-offsets", "readers", "--topic", "read", "--to-earliest")
    twice(broker, "groups", "reset-offsets", "readers", "--topic", "read", "--to-latest", "--execute")
    twice(broker, "groups", "delete-offsets", "readers", "--topic", "read")
    odradek(broker, "groups", "reset-offsets", "others", "--topic", "read", "--to-earliest", "--execute")
    twice(broker, "groups", "delete", "others")
    place = {"topic": "read", "partition": 0}
    assert lines() == [
        line("reset-offset", "group", "readers", **place, offset=3, previous=2),
        line("delete-offset", "group", "readers", **place, previous=3),
        line("reset-offset", "group", "others", **place, offset=0),
        line("delete", "group", "others"),
    ]


def test_a_reset_is_seen_between_repeated_commits_and_when_it_is_refused(broker, lines):
    def commit(connection, offset, tags=None):
        request = commit_request("repeats", [broker.context.metadata_cache.topic_id("first")], offset)
        request.unknown_tags = tags
        connection.call(request, 10)

    with wire.connected(broker) as connection:
        for offset in range(12):
            commit(connection, offset, BY_OPERATOR if offset in (7, 8) else None)
    with as_user(broker, "bob") as connection:
        commit(connection, 20)
        commit(connection, 21, BY_OPERATOR)
    assert [(each["offset"], each["error"]) for each in lines()] == [
        (7, "NONE"),
        (8, "NONE"),
        (21, "GROUP_AUTHORIZATION_FAILED"),
    ]


def test_the_offsets_of_a_share_group(broker, lines):
    odradek(broker, "groups", "reset-offsets", "queue", "--share", "--topic", "first", "--to-earliest", "--execute")
    twice(broker, "groups", "delete-offsets", "queue", "--topic", "first")
    assert [each for each in lines() if each["resource"] == "group"] == [
        line("reset-offset", "group", "queue", topic="first", partition=0, offset=0),
        line("delete-offset", "group", "queue", topic="first"),
    ]


def test_the_positions_that_a_standby_brings_are_limited(broker, lines):
    broker.create("followed")
    with client_of(broker) as client:
        write_origins(client, {"followed": Filling(b"s" * 16)})
        for _ in range(8):
            for topic in ("followed", "first"):
                set_start_offsets(client, "standby", {TopicPartition(topic, 0): 0})
    assert Counter(each["topic"] for each in lines() if each["resource"] == "group") == {"followed": 5, "first": 8}


def test_a_request_that_is_refused_as_malformed_does_not_stay(broker, lines):
    with client_of(broker) as client, pytest.raises(ConnectionFailed):
        client.call_any(CreateAclsRequest(creations=[AclCreation(resource_name="payments")]), 500)
    assert (broker.context.audit.unanswered, lines()) == ({}, [])


@pytest.mark.parametrize(
    ("topic", "is_filled", "is_limited"),
    [("purged", False, False), ("app-counts-repartition", False, True), ("purged-copy", True, True)],
)
def test_deletions_of_records_count_if_they_delete_and_only_routine_ones_are_limited(
    broker, lines, topic, is_filled, is_limited
):
    topic_id = broker.create(topic)
    odradek(broker, "produce", topic, stdin=b"x\n" * 20)
    lines()
    with patch.dict(
        broker.context.replica_manager.log_manager.env.marks, {topic: (topic_id, False)} if is_filled else {}
    ):
        for offset in range(1, 8):
            twice(broker, "delete-records", f"{topic}:0:{offset}")
    assert lines() == [
        line("delete-records", "topic", topic, partition=0, before=each, previous=each - 1)
        | ({"limited": True} if is_limited and each == 5 else {})
        for each in range(1, 6 if is_limited else 8)
    ]


def test_transactions_leave_lines_only_when_an_operator_ends_them(broker, lines):
    broker.create("paid")
    lines()
    with client_of(broker) as client:
        for name in ("own", "stuck"):
            transaction = Transaction(client, CLOCK, name, 20_000)
            transaction.begin(60_000)
            transaction.enlist([("paid", 0)])
            if name == "own":
                transaction.end(committed=True)
    wire.wait_for_end(broker, "paid", 1)
    odradek(broker, "transactions", "fence", "--prefix", "stuck")
    assert lines() == [line("fence", "transactional-id", "stuck")]


def test_a_feature_has_a_line_unless_it_has_that_level(broker, lines):
    for level in (1, 0):
        update = FeatureUpdateKey(feature="kafka4", max_version_level=level)
        broker.call(UpdateFeaturesRequest(feature_updates=[update]), 1)
    assert [(each["name"], each["to"], each["error"] != "NONE") for each in lines()] == [("kafka4", 0, True)]


def test_a_filled_topic_has_a_line_for_each_state_and_none_for_its_progress(broker, lines):
    broker.create("copy")
    lines()
    source = b"s" * 16
    with client_of(broker) as client:
        for origin in (Filling(source), Filling(source, complete_ms=5), Opened(source, (0,))):
            write_origins(client, {"copy": origin})
    assert lines() == [
        line("mark", "topic", "copy", state=each) for each in ("is being filled", "is open to producers")
    ]


def test_every_version_of_every_api_is_described_with_and_without_permission(broker, lines):
    broker.create("mine"), broker.create("theirs")
    refused = set()
    for ask in (each for each in ASKS if HANDLERS[each.api].audit is not None):
        spec, broker.context.audit = API[ask.api], AuditLog(CLOCK.monotonic_ms)  # with a new allowance of refusals
        for version in ask.versions or (spec.min_version, spec.max_version):
            request = ask.make(version)
            if getattr(request, "validate_only", False):
                request.validate_only = False
            with contextlib.suppress(ConnectionFailed), as_user(broker, "jürgen") as connection:
                connection.call(request, version)
            refused |= {each["action"] for each in lines() if each["error"].endswith("AUTHORIZATION_FAILED")}
            with contextlib.suppress(ConnectionFailed):
                broker.call(request, version)
            json.dumps(lines(), allow_nan=False)
    assert refused >= {"create", "delete", "add-partitions", "alter-configs", "delete-records", "elect", "move"}


@pytest.mark.parametrize("action", ["create", "add-partitions", "delete"])
def test_an_expired_session_is_an_unknown_outcome_and_no_refusal(broker, lines, action):
    names = [f"expired-{action}-{number}" for number in range(120 if action == "create" else 1)]
    if action != "create":
        broker.create(names[0])
    lines()
    method = {"create": "create_topics", "add-partitions": "add_partitions", "delete": "delete_topics"}[action]

    def expire(_, topics, *__, **___):
        if action == "add-partitions":
            raise SessionExpiredError("expired")
        return dict.fromkeys(names, SessionExpiredError("expired"))

    with patch.object(AdminZkClient, method, expire):
        response = broker.call(*changes_of(names)[action])
    (results,) = (getattr(response, each) for each in ("topics", "results", "responses") if hasattr(response, each))
    assert {each.error_code for each in results} == {ErrorCode.NOT_CONTROLLER}
    assert [(each["name"], each["error"]) for each in lines()] == [(name, "REQUEST_TIMED_OUT") for name in names]


def changes_of(names):
    """The requests that change these topics, with their versions."""
    created = [CreatableTopic(name=name, num_partitions=1, replication_factor=1) for name in names]
    grown = [CreatePartitionsTopic(name=name, count=2, assignments=None) for name in names]
    return {
        "create": (CreateTopicsRequest(topics=created, timeout_ms=60_000), 7),
        "add-partitions": (CreatePartitionsRequest(topics=grown, timeout_ms=60_000), 3),
        "delete": (DeleteTopicsRequest(topic_names=names, timeout_ms=60_000), 5),
    }


def test_a_change_of_topics_has_its_one_line_before_the_controller_has_acted(zookeeper, tmp_path, lines):
    def send(request):
        with contextlib.suppress(ConnectionFailed):
            own.call(*request)

    expected = {"create": {"partitions": 1, "replicas": 1}, "add-partitions": {"partitions": 2}, "delete": {}}
    threads, waits = [], threading.Semaphore(0)
    with in_process_broker(tmp_path, f"{zookeeper}/audit-early") as own:
        eventually(lambda: own.context.is_controller)
        own.context.topic_admin.purgatory.try_complete_else_watch = lambda *_: waits.release()  # none ever ends
        for action, request in changes_of(["late"]).items():
            threads.append(threading.Thread(target=send, args=[request]))
            threads[-1].start()
            assert waits.acquire(timeout=20)
            assert lines() == [line(action, "topic", "late", **expected[action])]
            eventually(lambda action=action: action == "delete" or own.context.metadata_cache.contains_topic("late"))
    for thread in threads:
        thread.join()
    assert lines() == []


def test_a_request_that_still_waits_when_the_broker_stops_has_its_line(zookeeper, tmp_path, lines):
    def delete():
        partitions = [DeleteRecordsPartition(partition_index=0, offset=0)]
        request = DeleteRecordsRequest(topics=[DeleteRecordsTopic(name="late", partitions=partitions)], timeout_ms=9000)
        with contextlib.suppress(ConnectionFailed):
            own.call(request, 2)

    with in_process_broker(tmp_path, f"{zookeeper}/audit-stop") as own:
        own.create("late")
        lines()
        own.context.replica_manager.delete_records = lambda *_: waits.set()  # no follower ever answers
        waits, thread = threading.Event(), threading.Thread(target=delete)
        thread.start()
        assert waits.wait(20)
    thread.join()
    assert lines() == [line("delete-records", "topic", "late", "REQUEST_TIMED_OUT", partition=0, before=0, previous=0)]
