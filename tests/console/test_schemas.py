"""The record browser with a schema registry."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from tests.console.content import HARM
from tests.console.steps import topic_with
from tests.console.test_records import SCHEMA, shown
from tests.console.visit import Visit
from tests.support.cluster import Cluster, running_cluster
from tests.support.record_bytes import encode_varlong
from tests.support.registry import running_registry
from tests.support.schema_registries import framed

USER, PASSWORD = "console-key", "console-secret"
ORDERS = 150
PROTO = 'syntax = "proto3"; message Click { string page = 1; }'
BIG = 1234567890123456789
EXACT_JSON = f'{{"id": {BIG}, "rate": 0.12345678901234567890, "id": 1.50}}'


def write_records(cluster: Cluster, registry: SchemaRegistryClient) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True})
    for topic in ("orders", "mixed", "numbers"):
        cluster.create_topic(topic)
    keys, values = AvroSerializer(registry, '"string"'), AvroSerializer(registry, SCHEMA)
    for number in range(ORDERS):
        key = keys(f"order-{number}", SerializationContext("orders", MessageField.KEY))
        value = values({"id": number, "who": "alice"}, SerializationContext("orders", MessageField.VALUE))
        producer.produce("orders", key=key, value=value)
    protobuf = registry.register_schema("mixed-value", Schema(PROTO, "PROTOBUF"))
    json_schema = registry.register_schema("mixed-Note", Schema('{"type": "object"}', "JSON"))
    for data in (
        framed(protobuf, b"\0\n\5/home"),
        framed(json_schema, json.dumps({"note": HARM}).encode()),
        b"plain text",
        framed(999, b"?"),
    ):
        producer.produce("mixed", key=(7).to_bytes(8), value=data)
    wide = registry.register_schema(
        "numbers-example.W", Schema('syntax = "proto3"; message W { sint64 id = 1; }', "PROTOBUF")
    )
    registry.register_schema("numbers-Note", Schema('{"type": "object"}', "JSON"))
    for data in (
        values({"id": BIG, "who": "a"}, SerializationContext("numbers", MessageField.VALUE)),
        framed(wide, b"\0\x08" + encode_varlong(BIG)),
        framed(json_schema, EXACT_JSON.encode()),
    ):
        producer.produce("numbers", value=data)
    assert producer.flush(60) == 0


@pytest.fixture(scope="module")
def cluster(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One broker and its registry."""
    http_port, registry_port = free_ports(2)
    settings = {
        "odradek.http.port": str(http_port),
        "odradek.console.schema.registry.url": f"http://127.0.0.1:{registry_port}",
        "odradek.console.schema.registry.user": USER,
        "odradek.console.schema.registry.password": PASSWORD,
    }
    directory = tmp_path_factory.mktemp("schemas")
    with (
        running_cluster(["odradek"], directory, f"{zookeeper}/console-schemas", settings) as made,
        running_registry(made.bootstrap, directory / "registry", port=registry_port) as registry,
    ):
        with SchemaRegistryClient({"url": registry.url}) as client:
            write_records(made, client)
        yield made


def decoded(visit: Visit, address: str, text: str) -> list[list[str]]:
    """The records at an address, once one shows the text. On a loaded machine, starting the decoding process can
    exceed a request's time limit; the user then presses Show again."""
    page = visit.open(address)
    for _ in range(3):
        if any(text in row[4] for row in shown(page)):
            break
        with page.expect_response("**/api/records"):
            page.get_by_role("button", name="Show").click()
        expect(page.get_by_role("button", name="Show")).to_be_enabled()
    return shown(page)


def test_avro_keys_and_values_are_decoded_and_searched(visit: Visit) -> None:
    found = decoded(visit, "/records?topic=orders&start=first", "alice")
    assert found[1][3:] == ['"order-1"', '{"id": 1, "who": "alice"}']
    page = visit.open(f'/records?topic=orders&start=first&text="id": {ORDERS - 1},')
    assert [row[2] for row in shown(page)] == [str(ORDERS - 1)]
    page.locator(".tbody .row").first.click()
    expect(page.locator(".detail-label").last).to_contain_text("avro · schema 2")


def test_protobuf_json_schema_and_data_without_a_schema(visit: Visit) -> None:
    found = decoded(visit, "/records?topic=mixed&start=first", '"/home"')
    assert [row[4] for row in found[:3]] == ['{"page": "/home"}', json.dumps({"note": HARM}), "plain text"]
    assert found[3][4].startswith("00 00 00 03 e7 3f")
    assert found[0][3].startswith("00 00 00 00 00 00 00 07")
    assert visit.page.locator("#app img, #app script").count() == 0


def check_keys_that_are_times(visit: Visit, cluster: Cluster) -> None:
    """Each starts with a zero byte, and so seems to name a schema."""
    keys = [(1_800_000_000_000 + number * 3_600_000).to_bytes(8) for number in range(30)]
    topic = topic_with(cluster, [b"%d" % number for number in range(30)], keys=keys)
    page = visit.open(f"/records?topic={topic}&record=0-0")
    assert shown(page)[0][-2].startswith(keys[-1].hex(" "))
    expect(page.locator(".detail")).to_be_visible()
    expect(page.locator("main")).not_to_contain_text("the registry has no schema")
    visit.open(f"/records?topic={topic}&key={keys[7][2:].hex(' ')}")
    expect(page.locator(".said-found")).to_have_text("1 record found in 30 scanned, back to the oldest")
    assert [row[4] for row in shown(page)] == ["7"]
    visit.open(f"/records?topic={topic}&keys=registry")
    expect(page.locator(".note")).to_contain_text("the registry has no schema 107")


def test_keys_with_an_id_that_the_registry_lacks_are_plain_bytes(visit: Visit, cluster: Cluster) -> None:
    check_keys_that_are_times(visit, cluster)


def test_only_a_schema_of_the_topics_keys_decodes_its_keys_unasked(visit: Visit, cluster: Cluster) -> None:
    keys = [(17_064_280 + number).to_bytes(8) for number in range(3)]  # the string "aX" of schema 1, and so on
    topic = topic_with(cluster, [framed(1, b"\x02v")] * 3, keys=keys)
    with SchemaRegistryClient({"url": cluster.brokers[0].settings["odradek.console.schema.registry.url"]}) as registry:
        assert registry.register_schema(f"{topic}-eu-value", Schema('"string"', "AVRO")) == 1
        page = visit.open(f"/records?topic={topic}&start=first")
        expect(page.locator(".note")).to_contain_text("their schema is not of this topic; to use it, choose Schema")
        assert registry.register_schema(f"{topic}-value", Schema('"string"', "AVRO")) == 1
    found = decoded(visit, f"/records?topic={topic}&start=first", '"v"')
    assert [(row[3][:23], row[4]) for row in found] == [(each.hex(" "), '"v"') for each in keys]
    expect(page.locator(".note")).to_have_count(0)
    assert [row[2] for row in shown(visit.open(f"/records?topic={topic}&key=01 04 61 59"))] == ["1"]
    assert shown(visit.open(f"/records?topic={topic}&start=first&keys=registry"))[0][3] == '"aX"'


def test_decoded_numbers_keep_their_digits_and_are_filtered_by_them(visit: Visit) -> None:
    assert len(decoded(visit, "/records?topic=numbers&start=first", str(BIG))) == 3
    page = visit.open(f"/records?topic=numbers&start=first&field=id={BIG}")
    assert len(shown(page)) == 3
    expected = [
        f'{{"id":{BIG},"who":"a"}}',
        f'{{"id":"{BIG}"}}',
        EXACT_JSON.replace(" ", ""),
    ]
    for index, text in enumerate(expected):
        page.locator(f'.tbody .row[data-index="{index}"]').click()
        assert "".join(page.locator(".detail pre").inner_text().split()) == text
    visit.open(f"/records?topic=numbers&start=first&field=id={BIG - 1}")
    expect(page.get_by_text("0 records found in 3 scanned, to the end")).to_be_visible()


def test_a_chosen_format_wins(visit: Visit, tmp_path_factory: pytest.TempPathFactory) -> None:
    page = visit.open("/records?topic=mixed&start=offset&value=2&values=registry&record=0-2")
    expect(page.get_by_label("Decode values as")).to_have_value("registry")
    expect(page.get_by_role("complementary", name="Record")).to_contain_text("does not start with a zero byte")
    visit.open("/records?topic=orders&start=first&values=hex")
    assert shown(page)[0][4].startswith("00 00 00 00 02")
    schema = tmp_path_factory.mktemp("avsc") / "order.avsc"
    schema.write_text(SCHEMA.replace("who", "name"))
    page.get_by_label("Decode values as").select_option("avro")
    page.get_by_label("Avro schema file").set_input_files(schema)
    expect(page.locator(".tbody .row").first).to_contain_text('"name": "alice"')


def test_the_credentials_never_reach_the_browser(visit: Visit) -> None:
    for name in ("session", "broker?id=0"):
        response = visit.page.request.get(f"{visit.console}api/{name}")
        assert response.ok
        assert USER not in response.text()
        assert PASSWORD not in response.text()
