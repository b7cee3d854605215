"""Under an authorizer: nothing without a login, and then what that user may see and do."""

from __future__ import annotations

import http.client
import json
from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, TopicPartition
from playwright.sync_api import Browser, Page, expect

from odradek.dev.ports import free_ports
from odradek.network.protocol.messages import alter_client_quotas as quotas
from odradek.network.protocol.messages.create_acls import AclCreation
from tests.console.content import HARM
from tests.console.test_changes import refusal
from tests.console.test_views import rows
from tests.console.visit import Visit
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.sasl import USERS, sasl_settings

TOPIC, GROUP, CLUSTER = 2, 3, 4
DESCRIBE, READ, ANY_HOST, ALLOW, LITERAL = 8, 3, "*", 3, 3
DENY, PREFIXED = 2, 4


@pytest.fixture(scope="module")
def guarded(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A broker with a plain listener for itself, which the console must not use, and one to log in on."""
    port, sasl_port, http_port = free_ports(3)
    settings = sasl_settings(
        port,
        sasl_port,
        **{
            "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin",
            "odradek.http.port": str(http_port),
            "odradek.console.write": "true",
            "offsets.topic.num.partitions": "1",
        },
    )
    directory = tmp_path_factory.mktemp("guarded")
    cluster = Cluster(["odradek"], directory, f"{zookeeper}/console-login", settings)
    (broker,) = cluster.brokers
    broker.port, broker.address = port, f"{HOST}:{port}"
    try:
        cluster.start()
        for name in ("seen", "hidden"):
            cluster.create_topic(name)
        creations = [
            AclCreation(
                resource_type=TOPIC,
                resource_name="seen",
                resource_pattern_type=LITERAL,
                principal="User:alice",
                host=ANY_HOST,
                operation=READ,
                permission_type=ALLOW,
            )
        ]
        cluster.create_acls(*creations)
        yield cluster
    finally:
        cluster.kill()


@pytest.fixture
def guarded_visit(browser: Browser, guarded: Cluster) -> Iterator[Visit]:
    console = f"http://{HOST}:{guarded.brokers[0].settings['odradek.http.port']}/console/"
    with Visit.of(browser, console) as visit:
        yield visit


def log_in(visit: Visit, name: str, password: str) -> Page:
    page = visit.page
    page.goto(f"{visit.console}#/topics")
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Log in").click()
    return page


def test_nothing_is_told_without_a_login(guarded: Cluster) -> None:
    connection = http.client.HTTPConnection(HOST, int(guarded.brokers[0].settings["odradek.http.port"]), timeout=30)
    for question in (
        "overview", "topics", "partitions", "sizes", "groups", "transactions", "internals", "broker?id=0", "acls",
        "quotas", "clients", "consumers?topic=seen",
    ):  # fmt: skip
        connection.request("GET", f"/console/api/{question}")
        answer = connection.getresponse()
        assert (answer.status, json.loads(answer.read())["error"]) == (401, "login"), question
    for question in ("records", "create-topic", "produce-record", "export-records", "resend-record"):
        connection.request("POST", f"/console/api/{question}", json.dumps({"topic": "seen"}))
        answer = connection.getresponse()
        assert (answer.status, json.loads(answer.read())["error"]) == (401, "login"), question
    connection.request("GET", "/console/api/session")
    assert json.loads(connection.getresponse().read()) == {"needs_login": True, "user": None, "in": False}
    connection.close()


def test_a_wrong_password_is_told_and_the_right_one_lets_in(guarded_visit: Visit) -> None:
    page = log_in(guarded_visit, "alice", "wrong")
    expect(page.get_by_text("Incorrect user name or password.")).to_be_visible()
    expect(page.get_by_label("Password")).to_have_value("")
    page.get_by_label("Password").fill(USERS["alice"])
    page.get_by_role("button", name="Log in").click()
    page.wait_for_selector('body[data-shown="/topics"]', state="attached")


def test_a_user_sees_only_what_he_may(guarded_visit: Visit) -> None:
    page = log_in(guarded_visit, "alice", USERS["alice"])
    page.wait_for_selector('body[data-shown="/topics"]', state="attached")
    assert [row[0] for row in rows(page, "Topics")] == ["seen"]
    guarded_visit.page.goto(f"{guarded_visit.console}#/topics/hidden")
    expect(page.get_by_text("You are not authorized to describe this topic.")).to_be_visible()
    guarded_visit.open("/records?topic=hidden")
    expect(page.get_by_text("Nothing to show")).to_be_visible()
    guarded_visit.open("/internals")
    expect(page.get_by_text("internals requires Describe on the cluster")).to_be_visible()
    expect(page.get_by_text("alice")).to_be_visible()
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("button", name="Log in")).to_be_visible()


def test_a_user_changes_only_what_he_may(guarded_visit: Visit) -> None:
    page = log_in(guarded_visit, "alice", USERS["alice"])
    page.get_by_role("button", name="Create topic").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("not-mine")
    dialog.get_by_role("button", name="Create").click()
    expect(dialog.get_by_text("TOPIC_AUTHORIZATION_FAILED")).to_be_visible()


def test_a_record_is_sent_again_under_the_users_own_acls(guarded_visit: Visit, guarded: Cluster) -> None:
    broker = guarded.brokers[0]
    offset = wire.produce(broker, "seen", wire.batch([b"once"])).base_offset
    logged_in(guarded_visit, "alice", USERS["alice"])
    page = guarded_visit.open(f"/records?topic=seen&record=0-{offset}")
    page.get_by_role("button", name="Send again").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Send").click()
    expect(dialog.get_by_text("TOPIC_AUTHORIZATION_FAILED")).to_be_visible()
    assert wire.fetch(broker, "seen", offset).high_watermark == offset + 1


def test_who_may_everything_sees_everything(guarded_visit: Visit) -> None:
    page = log_in(guarded_visit, "admin", "admin-secret")
    page.wait_for_selector('body[data-shown="/topics"]', state="attached")
    assert {row[0] for row in rows(page, "Topics")} >= {"seen", "hidden"}
    guarded_visit.open("/internals")
    page.wait_for_selector("body[data-sample]", state="attached")
    cookie = next(each for each in page.context.cookies() if each["name"].startswith("odradek-console"))
    assert cookie["httpOnly"]
    assert cookie["sameSite"] == "Strict"
    assert cookie["path"] == "/console"
    assert page.evaluate("() => document.cookie") == ""


def logged_in(visit: Visit, name: str, password: str) -> Page:
    page = log_in(visit, name, password)
    page.wait_for_selector('body[data-shown="/topics"]', state="attached")
    return page


def add_acls(cluster: Cluster, *acls: tuple[str, int, int, int, str, int]) -> None:
    """Each is principal, permission, operation, resource type, resource name, pattern type."""
    fields = ("principal", "permission_type", "operation", "resource_type", "resource_name", "resource_pattern_type")
    creations = [AclCreation(host=ANY_HOST, **dict(zip(fields, acl, strict=True))) for acl in acls]
    cluster.create_acls(*creations)


@pytest.mark.parametrize(
    ("user", "password", "outcome"),
    [("alice", USERS["alice"], "TOPIC_AUTHORIZATION_FAILED"), ("admin", "admin-secret", "partition 0 at offset {}.")],
)
def test_a_record_is_produced_as_the_user(
    guarded_visit: Visit, guarded: Cluster, user: str, password: str, outcome: str
) -> None:
    outcome = outcome.format(wire.fetch(guarded.brokers[0], "seen", 0).high_watermark)
    page = logged_in(guarded_visit, user, password)
    guarded_visit.open("/topics/seen")
    page.get_by_role("button", name="Produce record").click()
    page.get_by_role("dialog").get_by_role("button", name="Produce").click()
    expect(page.get_by_text(outcome)).to_be_visible()


def test_a_topics_page_asks_once_for_records_that_are_denied(guarded_visit: Visit, guarded: Cluster) -> None:
    topic = guarded.create_topic("unread")
    add_acls(guarded, ("User:bob", ALLOW, DESCRIBE, TOPIC, topic, LITERAL))
    wire.produce(guarded.brokers[0], topic, wire.batch([b"secret"]))
    page, asked = logged_in(guarded_visit, "bob", USERS["bob"]), []
    page.on("request", lambda request: asked.append(request.url))
    guarded_visit.open(f"/topics/{topic}")
    expect(page.get_by_text("You are not authorized to read this topic")).to_be_visible()
    asked.clear()
    for _ in range(2):
        page.wait_for_event("response", lambda response: "/api/topic?" in response.url)
    assert [url for url in asked if "/api/records" in url] == []


def test_emptying_and_deleting_need_the_users_rights(guarded_visit: Visit, guarded: Cluster) -> None:
    add_acls(guarded, ("User:alice", ALLOW, DESCRIBE, GROUP, "kept", LITERAL))
    consumer = Consumer({"bootstrap.servers": guarded.bootstrap, "group.id": "kept"})
    consumer.commit(offsets=[TopicPartition("hidden", 0, 0)], asynchronous=False)
    consumer.close()
    page = logged_in(guarded_visit, "alice", USERS["alice"])
    guarded_visit.open("/topics/seen")
    assert "TOPIC_AUTHORIZATION_FAILED" in refusal(page, "Empty topic", "seen")
    guarded_visit.open("/groups/kept")
    assert "GROUP_AUTHORIZATION_FAILED" in refusal(page, "Delete group", "kept")


def test_acls_quotas_and_consumers_need_the_users_rights(guarded_visit: Visit, guarded: Cluster) -> None:
    add_acls(guarded, ("User:alice", ALLOW, DESCRIBE, GROUP, "hers", LITERAL))
    for group in ("hers", "theirs"):
        consumer = Consumer({"bootstrap.servers": guarded.bootstrap, "group.id": group})
        consumer.commit(offsets=[TopicPartition("seen", 0, 0)], asynchronous=False)
        consumer.close()
    page = logged_in(guarded_visit, "alice", USERS["alice"])
    guarded_visit.open("/acls")
    expect(page.get_by_text("Listing ACLs requires Describe on the cluster.")).to_be_visible()
    guarded_visit.open("/quotas")
    expect(page.get_by_text("Listing quotas requires DescribeConfigs on the cluster.")).to_be_visible()
    guarded_visit.open("/topics/seen?tab=consumers")
    assert [row[0] for row in rows(page, "Consumers")] == ["hers"]
    expect(page.locator(".throughput .stat").last).to_contain_text("needs Describe on the cluster")


def test_thousands_of_acls_are_listed_and_filtered(guarded_visit: Visit, guarded: Cluster) -> None:
    many = [(f"User:app-{number:04}", ALLOW, READ, TOPIC, f"team-{number % 20}.", PREFIXED) for number in range(3000)]
    add_acls(guarded, *many, (f"User:{HARM}", DENY, DESCRIBE, GROUP, "*", LITERAL))
    page = logged_in(guarded_visit, "admin", "admin-secret")
    guarded_visit.open("/acls?q=app-")
    expect(page.locator(".tfoot")).to_contain_text("3,000 of 3,00")
    assert page.locator(".tbody .row").count() < 40
    page.get_by_role("searchbox").fill("team-19 app-2999")
    expect(page.locator(".tbody .row")).to_have_count(1)
    assert page.locator(".tbody .td").all_inner_texts() == [
        "User:app-2999", "●\nAllow", "Read", "Topic", "team-19.", "prefixed", "*",
    ]  # fmt: skip
    guarded_visit.open("/acls?kind=Group&q=deny")
    expect(page.locator(".tbody .name")).to_have_text([f"User:{HARM}"])


def test_quotas_are_listed_with_their_units(guarded_visit: Visit, guarded: Cluster) -> None:
    entries = [
        quotas.EntryDataRequest(
            entity=[quotas.EntityData(entity_type=kind, entity_name=name) for kind, name in entity.items()],
            ops=[quotas.OpData(key=key, value=value)],
        )
        for entity, key, value in (
            ({"user": "bob", "client-id": None}, "producer_byte_rate", 1024 * 1024),
            ({"client-id": HARM}, "request_percentage", 12.5),
            ({"ip": "192.0.2.1"}, "connection_creation_rate", 20),
        )
    ]
    results = wire.call(guarded.brokers[0], quotas.AlterClientQuotasRequest(entries=entries), 1).entries
    assert {result.error_code for result in results} == {0}
    page = logged_in(guarded_visit, "admin", "admin-secret")
    guarded_visit.open("/quotas")
    assert page.locator(".tbody .td").all_inner_texts() == [
        "IP 192.0.2.1", "connection_creation_rate", "20 connections/s",
        f"client id {HARM}", "request_percentage", "12.5 %",
        "user bob, default client id", "producer_byte_rate", "1.0 MiB/s",
    ]  # fmt: skip
