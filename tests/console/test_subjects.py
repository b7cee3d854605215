"""Subjects, versions, differences and producing with a schema, under an authorizer. The console's registry login is a
super user's, so only the console's own checks keep alice to her ACLs."""

import contextlib
import json
from urllib.parse import urlencode

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import SerializationContext
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from tests.console.content import HARM
from tests.console.running import console_of
from tests.console.test_login import log_in
from tests.console.test_records import shown
from tests.console.test_schemas import BIG
from tests.console.test_views import rows
from tests.console.visit import PHONE, Visit
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.registry import Rest, avro, running_registry
from tests.support.rules_in_force import permissions
from tests.support.sasl import USERS, jaas, sasl_settings
from tests.support.schema_registries import framed

ADMIN = ("admin", "admin-secret")
TOPIC, READ, WRITE, DESCRIBE = 2, 3, 4, 8
ID = {"name": "id", "type": "long", "default": BIG}
PRICE = {"name": "price", "type": "Money"}
NOTE = {"name": "note", "type": "string", "default": "", "doc": HARM}
ODD = f"a/b?c#d%2F {HARM}"
PROTO = 'syntax = "proto3"; message First { string page = 1; } message Second { int64 id = 1; }'


def uses(name, subject):
    return {"references": [{"name": name, "subject": subject, "version": 1}]}


def fill(cluster, registry):
    for topic in ("orders", "notes", "mixed", "readonly"):
        cluster.create_topic(topic)
    rights = [(topic, each) for topic in ("orders", "notes", "mixed") for each in (READ, WRITE)]
    rights += [(topic, DESCRIBE) for topic in ("money", "readonly", "alias", "wrapper")]
    cluster.create_acls(*permissions("alice", *((TOPIC, *each) for each in rights)))
    registry.register("money", avro("Money", "cents"))
    for more in ([], ["count"], [NOTE]):
        registry.register("orders-value", avro("Order", ID, PRICE, *more), **uses("Money", "money"))
    registry.register("orders-key", '"string"')
    registry.register(":.eu:orders-value", avro("European", "classified"))
    registry.register("notes-key", PROTO, schemaType="PROTOBUF")
    registry.register("notes-value", '{"type": "object", "x-rate": 0.12345678901234567890}', schemaType="JSON")
    registry.register("hidden-value", avro("Hidden", "classified"))
    wrapper = avro("Wrapper", {"name": "inner", "type": "Hidden"})
    registry.register("wrapper-value", wrapper, **uses("Hidden", "hidden-value"))
    registry.register(ODD, '"int"', metadata={"properties": {"owner": HARM}})
    registry.ok("PUT", "/config/alias-value", {"alias": "hidden-value"})


@pytest.fixture(scope="module")
def servers(zookeeper, tmp_path_factory):
    port, sasl_port, http_port, registry_port = free_ports(4)
    more = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "odradek.http.port": str(http_port),
        "odradek.console.write": "true",
        "odradek.console.schema.registry.url": f"http://{HOST}:{registry_port}",
        "odradek.console.schema.registry.user": ADMIN[0],
        "odradek.console.schema.registry.password": ADMIN[1],
    }
    directory = tmp_path_factory.mktemp("subjects")
    cluster = Cluster(["odradek"], directory, f"{zookeeper}/console-subjects", sasl_settings(port, sasl_port, **more))
    (broker,) = cluster.brokers
    broker.port, broker.address = port, f"{HOST}:{port}"
    login = jaas("PLAIN", username=ADMIN[0], password=ADMIN[1])
    flags = ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=PLAIN", f"-Xsasl.jaas.config={login}"]
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.kill)
        cluster.start()
        address, options = f"{HOST}:{sasl_port}", {"port": registry_port, "login": ADMIN}
        registry = stack.enter_context(running_registry(address, directory / "registry", *flags, **options))
        fill(cluster, registry)
        yield cluster, registry


@pytest.fixture(scope="module")
def cluster(servers):
    return servers[0]


@pytest.fixture(scope="module")
def registry(servers):
    return servers[1]


def enter(visit, user="alice", password=USERS["alice"]):
    log_in(visit, user, password).wait_for_selector('body[data-shown="/topics"]', state="attached")
    return visit


@pytest.fixture
def alice(visit):
    return enter(visit)


def get(visit, endpoint, **query):
    return visit.page.request.get(f"{visit.console}api/{endpoint}?{urlencode(query)}")


def post(visit, endpoint, **body):
    headers = {"x-odradek-token": get(visit, "session").json()["token"]}
    return visit.page.request.post(f"{visit.console}api/{endpoint}", data=body, headers=headers)


def stored(cluster, topic):
    """The keys and values of a topic."""
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "none", "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings)) as consumer:
        _, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), timeout=30)
        consumer.assign([TopicPartition(topic, 0, 0)])
        return [(each.key(), each.value()) for each in consumer.consume(end, timeout=30)]


def changes(page):
    return [[line[1:].strip() for line in page.locator(f".diff {tag}").all_inner_texts()] for tag in ("del", "ins")]


def test_the_list_has_the_subjects_that_the_registry_would_show_the_user(alice, registry):
    page = alice.page
    page.get_by_role("link", name="Schemas").click()
    expect(page.locator(".tfoot")).to_have_text("6 subjects")
    own = Rest(registry.url, login=("alice", USERS["alice"])).get("/subjects")
    assert sorted(row[0] for row in rows(page, "Subjects")) == sorted(own)
    page.get_by_label("Filter subjects").fill("ORDERS")
    expect(page.locator(".tfoot")).to_have_text("2 of 6 subjects")
    assert rows(page, "Subjects") == [["orders-key", "orders"], ["orders-value", "orders"]]


def test_versions_references_and_differences(alice):
    page = alice.open("/schemas/orders-value")
    expect(page.locator(".stat dd")).to_have_text(["4", "3", "Avro", "BACKWARD"])
    assert json.loads(page.get_by_label("Schema", exact=True).inner_text()) == avro("Order", ID, PRICE, NOTE)
    page.get_by_role("link", name="Differences").click()
    expect(page.get_by_label("Differences from version 2 to 3")).to_be_visible()
    removed, added = changes(page)
    assert removed == ['"name": "count",', '"type": "int",', '"default": 0']
    assert {'"name": "note",', '"type": "string",'} < set(added)
    page.get_by_label("Compare with version").select_option("3")
    expect(page.get_by_text("No differences")).to_be_visible()
    page.get_by_label("Version", exact=True).select_option("1")
    expect(page.get_by_text("No earlier version")).to_be_visible()
    page.get_by_role("link", name="Schema", exact=True).click()
    page.get_by_role("link", name="money, version 1").click()
    expect(page.get_by_label("Schema", exact=True)).to_contain_text('"name": "cents"')
    expect(alice.open("/schemas/orders-value?version=9").locator(".note")).to_contain_text("40402")
    expect(alice.open("/schemas/notes-value").locator("pre")).to_contain_text("0.12345678901234567890")


def test_names_and_schemas_remain_text_and_fit_a_phone(browser, cluster):
    with Visit.of(browser, console_of(cluster), PHONE) as visit:
        page = enter(visit, *ADMIN).open("/schemas")
        page.get_by_role("link", name=ODD).click()
        expect(page.get_by_label("Metadata")).to_contain_text(json.dumps(HARM, ensure_ascii=False))
        expect(page.locator("h1")).to_have_text(ODD)
        assert page.locator("#app img, #app script").count() == 0
        visit.open("/schemas/orders-value?tab=differences")
        assert json.dumps(HARM, ensure_ascii=False) in page.locator(".diff").inner_text()
        assert page.locator("#app img, #app script").count() == 0
        assert page.evaluate("[...document.querySelectorAll('html, main')].every((e) => e.scrollWidth <= innerWidth)")


def test_producing_with_an_avro_schema(alice, cluster, registry):
    page = alice.open("/schemas/orders-value?version=2")
    page.get_by_role("button", name="Produce record").click()
    page.get_by_label("Key format").select_option("schema")
    page.get_by_label("Key", exact=True).fill('"k"')
    value = {"id": BIG, "price": {"cents": 5}, "count": 2}
    for text, problem in (("{", "The value is not valid JSON"), ('{"id": 1}', "The value does not match schema 3")):
        page.get_by_label("Value", exact=True).fill(text)
        page.get_by_role("button", name="Produce", exact=True).click()
        expect(page.locator("dialog .note")).to_contain_text(problem)
    page.get_by_label("Value", exact=True).fill(json.dumps(value))
    page.get_by_role("button", name="Produce", exact=True).click()
    expect(page.locator("#said")).to_have_text("Produced to partition 0 at offset 0.")
    (record,) = stored(cluster, "orders")
    with SchemaRegistryClient({"url": registry.url, "basic.auth.user.info": ":".join(ADMIN)}) as client:
        read = AvroDeserializer(client)
        assert read(record[0], SerializationContext("orders", "key")) == "k"
        assert read(record[1], SerializationContext("orders", "value")) == value
    assert json.loads(shown(alice.open("/records?topic=orders&start=first"))[0][4]) == value


def test_producing_with_protobuf_and_json_schema_keeps_all_digits(alice, cluster, registry):
    page = alice.open("/topics/notes")
    page.get_by_role("button", name="Produce record").click()
    text = f'{{"id":{BIG},"rate":0.12345678901234567890123}}'
    for part, given in (("Key", '{"id": 7}'), ("Value", text)):
        page.get_by_label(f"{part} format").select_option("schema")
        page.get_by_label(part, exact=True).fill(given)
    page.get_by_label("Key message").fill("Second")
    page.get_by_role("button", name="Produce", exact=True).click()
    expect(page.locator("#said")).to_contain_text("Produced")
    key_id, value_id = (registry.get(f"/subjects/notes-{part}/versions/1")["id"] for part in ("key", "value"))
    assert stored(cluster, "notes") == [(framed(key_id, b"\2\2\x08\7"), framed(value_id, text.encode()))]


def test_the_registry_login_of_the_console_gives_the_user_nothing(alice, cluster):
    def produce(subject, topic="mixed", value="{}"):
        return post(alice, "produce-record", topic=topic, value=value, value_format="schema", value_subject=subject)

    hidden = ["hidden-value", "absent-value", "alias-value", ":.eu:orders-value", ":.:hidden-value"]
    responses = [get(alice, "subject", name=each) for each in hidden]
    responses += [produce(each) for each in [*hidden, "wrapper-value"]]
    assert [(each.status, "classified" in each.text()) for each in responses] == [(403, False)] * len(responses)
    assert [get(alice, "subject", name=each).status for each in ("", ":.eu:", "..", "a\n")] == [400] * 4
    assert get(alice, "subject", name="wrapper-value").ok
    assert "TOPIC_AUTHORIZATION_FAILED" in produce("orders-key", "readonly", '"k"').text()
    assert stored(cluster, "readonly") == []
    expect(alice.open("/schemas/hidden-value").locator(".note")).to_contain_text("needs Describe")
    alice.page.context.clear_cookies()
    assert [get(alice, each, name="money").status for each in ("subjects", "subject")] == [401, 401]


def test_records_are_decoded_only_with_schemas_that_the_user_may_describe(alice, browser, cluster, registry):
    versions = [registry.get(f"/subjects/{each}/versions/1") for each in ("hidden-value", "wrapper-value", "money")]
    values = [framed(each["id"], b"\2") for each in versions]
    wire.produce(cluster.brokers[0], "mixed", wire.batch(values))
    for each in versions:
        guid = "01" + each["guid"].replace("-", "")
        headers = [{"name": "__value_schema_id", "value": guid, "value_format": "hex"}]
        assert post(alice, "produce-record", topic="mixed", value="\2", headers=headers).ok

    def texts(visit, query=""):
        return [row[4] for row in shown(visit.open(f"/records?topic=mixed&start=first&values=registry{query}"))]

    assert [("classified" in each, "cents" in each) for each in texts(alice)] == 2 * [
        (False, False), (False, False), (False, True),
    ]  # fmt: skip
    expect(alice.page.locator(".note")).to_contain_text("not authorized to describe a subject that has schema")
    assert (
        post(alice, "records", topic="mixed", start="first", value_format="registry", text="classified").json()[
            "records"
        ]
        == []
    )
    with Visit.of(browser, console_of(cluster)) as admin:
        assert len(texts(enter(admin, *ADMIN), "&text=classified")) == 4


def test_a_stalled_registry_is_reported_and_leaves_the_rest_of_the_console_usable(alice, registry):
    page = alice.page
    registry.pause()
    try:
        # More than the console has threads, and fewer than the browser has connections.
        page.evaluate("() => { window.ended = []; for (let n = 0; n < 5; n++) fetch(`api/subjects?${n}`).then((r) => ended.push(r.status)); }")  # noqa: E501  # fmt: skip
        assert get(alice, "topics").ok
        page.wait_for_function("() => ended.length === 5")
        assert page.evaluate("ended") == [503] * 5
        expect(alice.open("/schemas/money").locator(".note")).to_contain_text("the schema registry does not respond")
    finally:
        registry.resume()
    expect(page.locator("pre")).to_contain_text("cents")
