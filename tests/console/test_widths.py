"""Every screen can be read on a phone, on a tablet, and in half of a laptop's screen."""

import re

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from odradek.network.protocol.messages import alter_client_quotas as quotas
from tests.console.running import console_of
from tests.console.steps import begun, commit, consumer, write
from tests.console.test_login import ALLOW, PREFIXED, READ, TOPIC, add_acls, logged_in
from tests.console.test_sessions import ADMIN
from tests.console.visit import LAPTOP, PHONE, Visit
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.registry import Rest, avro, running_registry
from tests.support.sasl import sasl_settings

NAME = "payments.settlement.europe-west"
WRITERS = [f"com.example.payments.settlement.reconciliation.writer-{number}" for number in (1, 2)]
# Each route, with the addresses of its screens that have tables, or of those that have none.
TABLES = {
    "/": ["/"],
    "/brokers/:id": ["/brokers/0"],
    "/topics": ["/topics"],
    "/topics/:name": [f"/topics/{NAME}?tab={tab}" for tab in ("records", "partitions", "consumers", "configs")],
    "/partitions": ["/partitions"],
    "/groups": ["/groups"],
    "/groups/:id": [f"/groups/{NAME}"],
    "/clients": ["/clients", "/clients?by=users"],
    "/transactions": ["/transactions"],
    "/transactions/:id": [f"/transactions/{NAME}"],
    "/records": [f"/records?topic={NAME}", f"/records?topic={NAME}&record=0-0"],
    "/schemas": ["/schemas"],
    "/acls": ["/acls"],
    "/quotas": ["/quotas"],
}
OTHERS = {
    "/schemas/:name": [f"/schemas/{NAME}-value"],
    "/internals": ["/internals"],
    "/internals/:tab": [f"/internals/{tab}" for tab in ("waiting", "controller", "replication")],
}
_FAULTS = """async () => {
    await new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
    const all = (selector) => [...document.querySelectorAll(selector)].filter((each) => each.checkVisibility());
    const right = (each) => each.getBoundingClientRect().right;
    const named = (fault, found) => found.map((each) => `${fault}: ${each.textContent.slice(0, 60)}`);
    const isCut = (each) => each.clientWidth && each.scrollWidth > each.clientWidth + 1;
    return [
        ...named("narrow", all(".td:has(.name, .member)").filter((each) => each.clientWidth < 70)),
        ...named("narrow", all(".td").filter((each) => each.clientWidth < 30)),
        ...named("outside", all(".td, .th").filter((each) => right(each) > right(each.closest(".table")))),
        ...named("cut", all("html, main, .rail nav, .td:has(.name), .td .second").filter(isCut)),
        ...named("low", all(".tbody").filter((each) => each.clientHeight < 36)),
    ];
}"""


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    directory, (registry_port, port, sasl_port, http_port) = tmp_path_factory.mktemp("widths"), free_ports(4)
    settings = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1",
        "odradek.console.write": "true",
        "odradek.console.schema.registry.url": f"http://{HOST}:{registry_port}",
    }
    own = {0: sasl_settings(port, sasl_port, **{"odradek.http.port": str(http_port)})}
    made = Cluster(["odradek"], directory, f"{zookeeper}/console-widths", settings, own)
    (broker,) = made.brokers
    broker.port, broker.address = port, f"{HOST}:{port}"
    try:
        made.start()
        write(made, made.create_topic(NAME, partitions=2), [b'{"id": 1}'] * 3, keys=[b"order-1"] * 3)
        commit(made, NAME, {NAME: 1})
        begun(made, NAME, NAME)
        add_acls(made, ("User:settlement-service", ALLOW, READ, TOPIC, NAME, PREFIXED))
        entry = quotas.EntryDataRequest(
            entity=[quotas.EntityData(entity_type="client-id", entity_name=NAME)],
            ops=[quotas.OpData(key="producer_byte_rate", value=1024.0)],
        )
        wire.call(broker, quotas.AlterClientQuotasRequest(entries=[entry]), 1)
        with (
            running_registry(made.bootstrap, directory / "registry", port=registry_port) as registry,
            consumer(made, NAME) as member,
        ):
            Rest(registry.url).register(f"{NAME}-value", avro("Order", "id"))
            member.subscribe([NAME])
            eventually(lambda: (member.poll(0.1), member.assignment())[1])
            yield made
    finally:
        made.kill()


def test_all_screens_are_listed():
    routes = re.findall(r'^route\("(.+?)"', (ROOT / "broker/console/static/app.js").read_text(), re.MULTILINE)
    assert set(routes) == TABLES.keys() | OTHERS.keys()


@pytest.mark.parametrize("size", [PHONE, (768, 1024), (844, 390), (960, 800), LAPTOP], ids=lambda size: size[0])
def test_no_screen_hides_a_column_a_name_or_a_link(browser, cluster, size):
    faults = {}
    with Visit.of(browser, console_of(cluster), size) as visit:
        page = logged_in(visit, *ADMIN)
        for route, addresses in (TABLES | OTHERS).items():
            for address in addresses:
                visit.open(address)
                if route in TABLES:
                    page.locator(".td").first.wait_for(state="attached")
                faults[address] = sorted(set(page.evaluate(_FAULTS)))
    assert {address: found for address, found in faults.items() if found} == {}


def test_a_phone_tells_long_client_ids_apart(browser, cluster):
    for name in WRITERS:
        with wire.connected(cluster.brokers[0], name) as connection:
            connection.call(wire.produce_request(NAME, wire.batch([b"x"])), wire.PRODUCE_VERSION)
    with Visit.of(browser, console_of(cluster), PHONE) as visit:
        page = logged_in(visit, *ADMIN)
        expect(visit.open("/clients?q=writer-").locator(".tbody .row")).to_have_count(2)
        assert sorted(page.locator(".second").all_inner_texts()) == [f"{name} from {HOST}" for name in WRITERS]
        assert page.evaluate(_FAULTS) == []


def test_columns_go_and_return_with_the_windows_width(visit):
    page = logged_in(visit, *ADMIN)
    headers = visit.open("/acls").get_by_role("columnheader")
    page.set_viewport_size({"width": 900, "height": 800})
    expect(headers).to_have_count(2)
    expect(page.get_by_text("Topic, prefixed")).to_be_visible()
    page.set_viewport_size({"width": 1280, "height": 800})
    expect(headers).to_have_count(7)


def test_a_menu_or_a_tab_that_builds_its_view_again_keeps_the_focus(visit):
    page = logged_in(visit, *ADMIN)
    menu = visit.open("/clients").get_by_label("Which rows")
    menu.focus()
    for key, columns in (("ArrowDown", 6), ("ArrowUp", 9)):
        page.keyboard.press(key)
        expect(page.get_by_role("columnheader")).to_have_count(columns)
        expect(menu).to_be_focused()
    tab = visit.open(f"/topics/{NAME}").get_by_role("link", name="Consumers")
    tab.press("Enter")
    expect(tab).to_have_attribute("aria-current", "page")
    expect(tab).to_be_focused()
