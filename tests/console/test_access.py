"""On two brokers with an authorizer, pages say which ACLs apply, what they hide, and which session has ended."""

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from odradek.network.protocol.messages import alter_client_quotas as quotas
from tests.console.running import console_of
from tests.console.steps import button, commit
from tests.console.test_login import ALLOW, DENY, GROUP, LITERAL, PREFIXED, READ, TOPIC, add_acls, logged_in
from tests.console.test_outcomes import lose_response
from tests.console.test_schemas import check_keys_that_are_times
from tests.console.test_sessions import ADMIN, expect_login, log_out
from tests.console.visit import Visit
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.commands import run
from tests.support.registry import running_registry
from tests.support.sasl import USERS, sasl_settings


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    directory, (registry_port, *ports) = tmp_path_factory.mktemp("access"), free_ports(7)
    settings = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "offsets.topic.num.partitions": "1",
        "odradek.console.schema.registry.url": f"http://{HOST}:{registry_port}",
    }
    own = {n: sasl_settings(ports[n], ports[2 + n], **{"odradek.http.port": str(ports[4 + n])}) for n in range(2)}
    made = Cluster(["odradek"] * 2, directory, f"{zookeeper}/console-access", settings, own)
    for broker, port in zip(made.brokers, ports, strict=False):
        broker.port, broker.address = port, f"{HOST}:{port}"
    try:
        made.start()
        commit(made, "billing", {made.create_topic("orders"): 0})
        add_acls(
            made,
            ("User:exact", ALLOW, READ, TOPIC, "orders", LITERAL),
            ("User:wildcard", ALLOW, READ, TOPIC, "*", LITERAL),
            ("User:prefix", DENY, READ, TOPIC, "ord", PREFIXED),
            ("User:group", ALLOW, READ, GROUP, "*", LITERAL),
            ("User:longer", ALLOW, READ, TOPIC, "orders-eu", PREFIXED),
            ("User:shorter", ALLOW, READ, TOPIC, "ord", LITERAL),
            ("User:upper", ALLOW, READ, TOPIC, "Orders", LITERAL),
        )
        with running_registry(made.bootstrap, directory / "registry", port=registry_port):
            yield made
    finally:
        made.kill()


def principals(*names):
    return [f"User:{name}" for name in names]


def test_a_topic_links_to_the_acls_that_the_command_matches(visit, cluster):
    listed = run("acls", "list", "--topic", "orders", "--pattern", "match", "-b", cluster.bootstrap).out
    wanted = sorted({word for word in listed.split() if word.startswith("User:")})
    assert wanted == principals("exact", "prefix", "wildcard")
    page = logged_in(visit, *ADMIN)
    visit.open("/topics/orders").get_by_role("link", name="ACLs").click()
    expect(page.locator(".tbody .name")).to_have_text(wanted)
    page.get_by_label("Filter ACLs").fill("deny ")
    expect(page.locator(".tbody .name")).to_have_text(principals("prefix"))
    visit.open("/groups/billing").get_by_role("link", name="ACLs").click()
    expect(page.locator(".tbody .name")).to_have_text(principals("group"))


def test_the_text_filter_says_which_acls_it_leaves_out(visit):
    page = logged_in(visit, *ADMIN)
    visit.open("/acls").get_by_label("Filter ACLs").fill("orders")
    expect(page.locator(".note")).to_contain_text("it leaves out 3 ACLs")
    page.get_by_role("link", name="Show all that apply to it").click()
    expect(page.locator(".tbody .name")).to_have_text(principals("exact", "group", "prefix", "wildcard"))
    page.get_by_label("Applies to resource").fill("ordinary ")
    expect(page.locator(".tbody .name")).to_have_text(principals("group", "prefix", "wildcard"))


def test_a_new_acl_and_a_new_quota_appear(visit, cluster):
    page = logged_in(visit, *ADMIN)
    visit.open("/acls?q=User:late")
    add_acls(cluster, ("User:late", ALLOW, READ, TOPIC, "late", LITERAL))
    expect(page.locator(".tbody .name")).to_have_text(principals("late"))
    visit.open("/quotas")
    entry = quotas.EntryDataRequest(
        entity=[quotas.EntityData(entity_type="client-id", entity_name="late")],
        ops=[quotas.OpData(key="producer_byte_rate", value=1024.0)],
    )
    assert wire.call(cluster.brokers[0], quotas.AlterClientQuotasRequest(entries=[entry]), 1).entries[0].error_code == 0
    expect(page.locator(".tbody .name")).to_have_text(["late"])


def test_an_empty_list_says_that_it_may_hide_something(visit):
    page = logged_in(visit, "alice", USERS["alice"])
    for view in ("groups", "topics", "partitions", "transactions"):
        expect(visit.open(f"/{view}").locator(".empty strong")).to_contain_text("that you may see")
    expect(page.locator("main")).not_to_contain_text("yet")


def test_a_logout_says_that_it_ends_one_brokers_session(visit, cluster):
    page = logged_in(visit, *ADMIN)
    logged_in(Visit(page, console_of(cluster, 1)), *ADMIN)
    log_out(page)
    expect(page.locator(".note")).to_contain_text("You have logged out of broker 1. This applies only to this broker")
    page.go_back()
    expect(page.get_by_text("Served by broker 0")).to_be_visible()
    page.goto(console_of(cluster, 1))
    expect_login(page)


def test_a_logout_without_a_response_does_not_claim_that_the_session_goes_on(visit):
    page = logged_in(visit, *ADMIN)
    lose_response(page, "logout")
    button(page, "Log out").click()
    expect(page.locator("#said")).to_contain_text("Outcome unknown")
    expect_login(page)


def test_keys_with_an_id_that_the_registry_lacks_are_plain_bytes(visit, cluster):
    logged_in(visit, *ADMIN)
    check_keys_that_are_times(visit, cluster)
