"""The changes, where they are allowed and where they are not, and who may ask for them."""

from __future__ import annotations

import http.client
import json
import re
from urllib.parse import quote

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka.partitioner.default import murmur2
from playwright.sync_api import Browser, Locator, Page, expect

from odradek.broker.console.api.produce import MAX_RECORD_BYTES
from odradek.client.key_placement import split_warning
from odradek.log.records.record import Record
from tests.console.content import HARM
from tests.console.running import console_of
from tests.console.test_views import rows, stat
from tests.console.visit import Visit
from tests.support import wire
from tests.support.cluster import HOST, Cluster

CHANGES = (
    "create-topic",
    "delete-topic",
    "alter-config",
    "delete-records",
    "empty-topic",
    "delete-group",
    "reset-offsets",
    "produce-record",
    "resend-record",
)


def asked(
    cluster: Cluster, broker: int, question: str, headers: dict[str, str], body: object = None
) -> tuple[int, str]:
    """Status and error of a request that no page of ours makes."""
    port = int(cluster.brokers[broker].settings["odradek.http.port"])
    connection = http.client.HTTPConnection(HOST, port, timeout=30)
    method = "GET" if body is None else "POST"
    connection.request(method, f"/console/api/{question}", None if body is None else json.dumps(body), headers)
    answer = connection.getresponse()
    found = json.loads(answer.read())
    connection.close()
    return answer.status, found.get("error") or found.get("token", "")


def test_a_topic_from_its_making_to_its_end(visit: Visit, cluster: Cluster) -> None:
    page = visit.open("/topics")
    page.get_by_role("button", name="Create topic").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill("made-here")
    dialog.get_by_label("Partitions").fill("2")
    dialog.get_by_label("Configuration").fill("retention.ms=3600000")
    dialog.get_by_role("button", name="Create").click()
    page.wait_for_selector('body[data-shown="/topics/made-here"]', state="attached")
    page.get_by_role("link", name="Partitions").click()
    assert len(rows(page, "Partitions")) == 2
    visit.page.get_by_role("link", name="Configuration").click()
    row = page.locator(".tbody .row", has_text="retention.ms").first
    expect(row).to_contain_text("3600000")
    row.get_by_role("button", name="Change").click()
    dialog.get_by_label("Value").fill("7200000")
    dialog.get_by_role("button", name="Change").click()
    expect(row).to_contain_text("7200000")
    page.get_by_role("button", name="Delete topic").click()
    dialog.get_by_label("to confirm").fill("made-her")
    dialog.get_by_role("button", name="Delete topic").click()
    expect(dialog.get_by_text("repeat the name to confirm")).to_be_visible()
    dialog.get_by_label("to confirm").fill("made-here")
    dialog.get_by_role("button", name="Delete topic").click()
    page.wait_for_selector('body[data-shown="/topics"]', state="attached")
    expect(page.locator(".tbody .row", has_text="made-here")).to_have_count(0, timeout=30_000)


def test_offsets_are_shown_before_they_are_set(visit: Visit) -> None:
    page = visit.open("/groups/billing")
    before = stat(page, "Lag")
    page.get_by_role("button", name="Reset offsets").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Preview").click()
    expect(dialog.get_by_text("Nothing has changed yet.")).to_be_visible()
    expect(dialog.locator(".facts dd").first).to_have_text(re.compile("→ 0$"))
    assert stat(page, "Lag") == before
    dialog.get_by_role("button", name="Set 6 offsets").click()
    expect(dialog).to_have_count(0)
    found = rows(page, "Offsets")
    assert {row[2] for row in found} == {"0"}


def test_records_are_deleted_up_to_an_offset(visit: Visit) -> None:
    page = visit.open("/topics/clicks?tab=partitions")
    page.get_by_role("button", name="Delete records").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Partition").select_option("1")
    dialog.get_by_label("Before offset").fill("30")
    dialog.get_by_label("to confirm").fill("clicks")
    dialog.get_by_role("button", name="Delete records").click()
    expect(page.locator(".tbody .row").nth(1)).to_contain_text("30")
    assert rows(page, "Partitions")[1][4] == "30"


def confirm(page: Page, action: str, name: str) -> Locator:
    page.get_by_role("button", name=action).click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("to confirm").fill(name)
    dialog.get_by_role("button", name=action).click()
    return dialog


def refusal(page: Page, action: str, name: str) -> str:
    dialog = confirm(page, action, name)
    text = dialog.locator(".note").inner_text()
    dialog.get_by_role("button", name="Cancel").click()
    return text


def test_a_topic_opens_on_its_newest_records_and_is_emptied(visit: Visit, cluster: Cluster) -> None:
    topic = cluster.create_topic("looped", partitions=7)
    page = visit.open(f"/topics/{topic}")
    expect(page.get_by_text("This topic has no records")).to_be_visible()
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for number in range(140):
        producer.produce(topic, value=f"<b>{number}", partition=number % 7, timestamp=4_000_000_000_000 + number)
    assert producer.flush(60) == 0
    expect(page.locator(".tfoot")).to_have_text("100 records")
    expect(page.locator(".tbody .row").first).to_contain_text("<b>139")
    page.locator(".tbody .row").first.click()
    expect(page.get_by_role("complementary", name="Record")).to_contain_text("<b>139")
    visit.open(f"/topics/{topic}")
    assert "repeat the name" in refusal(page, "Empty topic", "loop")
    assert stat(page, "Offsets held") == "140"
    confirm(page, "Empty topic", topic)
    expect(page.get_by_text("This topic has no records")).to_be_visible()
    assert [row[4:6] for row in rows(visit.open(f"/topics/{topic}?tab=partitions"), "Partitions")] == [["20", "20"]] * 7


def test_a_compacted_topic_is_not_emptied(visit: Visit) -> None:
    told = refusal(visit.open("/topics/__consumer_offsets"), "Empty topic", "__consumer_offsets")
    assert "Emptied 0 of" in told


def test_a_group_is_deleted_once_it_has_no_members(visit: Visit, cluster: Cluster) -> None:
    group = "a/b <i>"
    member = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": group, "auto.offset.reset": "earliest"})
    try:
        member.subscribe(["orders"])
        assert member.poll(60) is not None
        page = visit.open(f"/groups/{quote(group, safe='')}")
        assert "stop its consumers" in refusal(page, "Delete group", group)
    finally:
        member.close()
    assert "repeat the name" in refusal(page, "Delete group", "a")
    confirm(page, "Delete group", group)
    page.wait_for_selector('body[data-shown="/groups"]', state="attached")
    assert group not in [row[0] for row in rows(page, "Groups")]


def test_where_they_are_not_allowed_there_is_no_way_to_them(browser: Browser, cluster: Cluster) -> None:
    with Visit.of(browser, console_of(cluster, 1)) as visit:
        page = visit.open("/topics")
        expect(page.get_by_role("button", name="Create topic")).to_have_count(0)
        visit.open("/topics/orders")
        expect(page.get_by_role("button", name=re.compile("Delete|Empty|Change|Produce"))).to_have_count(0)
        visit.open("/groups/billing")
        expect(page.get_by_role("button", name="Delete group")).to_have_count(0)
        visit.open("/records?topic=orders")
        expect(page.get_by_role("button", name="Produce record")).to_have_count(0)
    _, token = asked(cluster, 1, "session", {})
    for change in CHANGES:
        assert asked(cluster, 1, change, {"x-odradek-token": token}, {}) == (404, "path")


@pytest.mark.parametrize("change", CHANGES)
def test_only_our_own_page_may_ask_for_them(cluster: Cluster, change: str) -> None:
    _, token = asked(cluster, 0, "session", {})
    body = {"name": "orders", "confirm": "orders", "topic": "orders", "partition": 0, "group": "billing"}
    for headers in (
        {},
        {"x-odradek-token": "guess"},
        {"x-odradek-token": token, "origin": "http://evil.example"},
        {"x-odradek-token": token, "sec-fetch-site": "cross-site"},
    ):
        assert asked(cluster, 0, change, headers, body) == (403, "token")
    headers = {"x-odradek-token": token, "host": "evil.example"}
    assert asked(cluster, 0, change, headers, body) == (421, "host")


def test_a_body_that_is_too_large_is_refused(cluster: Cluster) -> None:
    port = int(cluster.brokers[0].settings["odradek.http.port"])
    connection = http.client.HTTPConnection(HOST, port, timeout=30)
    connection.request("POST", "/console/api/records", b"x" * 300_000)
    assert connection.getresponse().status == 413
    connection.close()


def produce_dialog(page: Page) -> Locator:
    page.get_by_role("button", name="Produce record").click()
    return page.get_by_role("dialog")


def stored(cluster: Cluster, topic: str, partition: int) -> list[Record]:
    with cluster.client() as client:
        leader = client.topic(topic).partitions[partition].leader
    return wire.records_of(wire.fetch(cluster.brokers[leader], topic, 0, partition=partition))


class TestProduce:
    def test_a_key_goes_to_the_java_clients_partition(self, visit: Visit, cluster: Cluster) -> None:
        page = visit.open("/topics/orders")
        for key in ("customer-7", "größe", "k"):
            partition = (murmur2(key.encode()) & 0x7FFFFFFF) % 6
            offset = len(stored(cluster, "orders", partition))
            dialog = produce_dialog(page)
            dialog.get_by_label("Key", exact=True).fill(key)
            dialog.get_by_label("Value", exact=True).fill(f"{HARM}\nsecond line")
            for number, text in enumerate(("one", "removed", "")):
                dialog.get_by_role("button", name="Add header").click()
                dialog.get_by_label("Header name").nth(number).fill("trace")
                dialog.get_by_label("Header value").nth(number).fill(text)
            dialog.get_by_role("button", name="Remove header").nth(1).click()
            dialog.get_by_role("button", name="Produce").click()
            expect(dialog).to_have_count(0)
            doubt = split_warning("orders", "Java's or librdkafka's")  # the topic's keys were placed by hand
            said = f"Produced to partition {partition} at offset {offset}. Note: {doubt}."
            expect(page.locator("#said")).to_have_text(said)
            (record,) = stored(cluster, "orders", partition)[offset:]
            assert (record.key, record.value) == (key.encode(), f"{HARM}\nsecond line".encode())
            assert record.headers == (("trace", b"one"), ("trace", b""))

    def test_null_empty_and_binary_from_the_record_browser(self, visit: Visit, cluster: Cluster) -> None:
        page = visit.open("/records?topic=inventory.changes&partition=0")
        dialog = produce_dialog(page)
        expect(dialog.get_by_label("Partition")).to_have_value("0")
        dialog.get_by_label("Key format").select_option("hex")
        dialog.get_by_label("Key", exact=True).fill("ff 0")
        dialog.get_by_label("Value format").select_option("null")
        dialog.get_by_role("button", name="Produce").click()
        expect(dialog.get_by_text("The key is not hex")).to_be_visible()
        dialog.get_by_label("Key", exact=True).fill("ff 00")
        dialog.get_by_role("button", name="Produce").click()
        expect(page.locator(".tbody .row")).to_have_count(1)
        produce_dialog(page).get_by_role("button", name="Produce").click()
        expect(page.locator(".tbody .row")).to_have_count(2)
        found = [(record.key, record.value) for record in stored(cluster, "inventory.changes", 0)]
        assert found == [(b"\xff\0", None), (None, b"")]

    def test_the_dialog_states_the_size_limit_and_sends_nothing_larger(self, visit: Visit) -> None:
        page = visit.open("/topics/hostile")
        sent: list[str] = []
        page.on("request", lambda request: sent.append(request.url))
        dialog = produce_dialog(page)
        expect(dialog).to_contain_text("up to 100 KiB")
        dialog.get_by_label("Value", exact=True).fill("ä " * 40_000)
        dialog.get_by_role("button", name="Produce").click()
        expect(dialog).to_contain_text("The record has 120,000 bytes; the console produces at most 102,400.")
        assert not [url for url in sent if "produce-record" in url]

    @pytest.mark.parametrize(
        ("body", "expected"),
        [
            ({"value": "00" * MAX_RECORD_BYTES, "value_format": "hex"}, (200, "")),
            ({"key": "k", "value": "x" * MAX_RECORD_BYTES}, (413, "size")),
            ({"headers": [{"name": "h", "value": "x" * MAX_RECORD_BYTES}]}, (413, "size")),
            ({"partition": 1}, (404, "partition")),
            ({"topic": "absent"}, (404, "UNKNOWN_TOPIC_OR_PARTITION")),
            ({"topic": "__consumer_offsets"}, (409, "refused")),
            ({"value": 7}, (400, "question")),
            ({"value": "\ud800"}, (400, "question")),
            ({"headers": [{"name": "\ud800"}]}, (400, "question")),
            ({"headers": ["h"]}, (400, "question")),
        ],
    )
    def test_limits_and_bad_input(self, cluster: Cluster, body: dict[str, object], expected: tuple[int, str]) -> None:
        _, token = asked(cluster, 0, "session", {})
        assert asked(cluster, 0, "produce-record", {"x-odradek-token": token}, {"topic": "hostile", **body}) == expected


def test_throughput_covers_the_partitions_of_every_broker(visit: Visit, cluster: Cluster) -> None:
    """The page's clock is stopped and moved by hand, so the rate is exact."""
    topic = cluster.create_topic("measured", partitions=3)
    page = visit.page
    page.clock.install(time=0)
    page.clock.pause_at(3600)
    visit.open(f"/topics/{topic}?tab=partitions")
    assert {row[2] for row in rows(page, "Partitions")} == {"0", "1", "2"}
    records, size = (page.locator(".throughput .stat").nth(number) for number in range(2))
    expect(records).to_contain_text("measuring")
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for number in range(300):
        producer.produce(topic, value=b"x" * 1024, partition=number % 3)
    assert producer.flush(60) == 0
    page.clock.run_for(4000)
    expect(records.locator("dd")).to_have_text("75/s")
    expect(records).to_contain_text("whole topic, last 4 s")
    expect(size.locator("dd")).to_have_text(re.compile(r"^(7[5-9]|80)\.\d KiB/s$"))  # with the batches' overhead
    page.clock.run_for(4000)
    expect(records.locator("dd")).to_have_text("38/s")


def test_throughput_leaves_out_what_cannot_be_compared(visit: Visit) -> None:
    found = visit.open().evaluate(
        """async () => {
            const { bytesAdded, rateOf, reading, recordsAdded } = await import("./lib/rates.js");
            const at = (ms, ...rows) => reading({ partitions: rows.map(([leader, first, end, size], partition) =>
                ({ partition, leader, first, end, copies: [[leader, "", size, 0]] })) }, ms);
            // Steady; retention deletes; the leader moves; the leader does not respond.
            const readings = [
                at(0, [0, 0, 0, 0], [0, 0, 50, 5000], [1, 0, 0, 0], [2, 0, 5, 500]),
                at(2000, [0, 0, 10, 1000], [0, 40, 70, 6000], [0, 0, 30, 3000], [2, null, null, null]),
            ];
            return [rateOf(readings, recordsAdded), rateOf(readings, bytesAdded)];
        }"""
    )
    assert [(each["value"], each["covered"], each["total"]) for each in found] == [(30, 3, 4), (500, 1, 4)]


@pytest.mark.parametrize("partitions", [2, 33])
def test_a_topics_consumers_with_their_lag(visit: Visit, cluster: Cluster, partitions: int) -> None:
    topic = cluster.create_topic(f"consumed-{partitions}", partitions=partitions)
    page = visit.open(f"/topics/{topic}?tab=consumers")
    expect(page.get_by_text("No group consumes this topic")).to_be_visible()
    settings = {"bootstrap.servers": cluster.bootstrap}
    producer = Producer(settings)
    for number in range(20):
        producer.produce(topic, value=b"x", partition=number % 2)
    assert producer.flush(60) == 0
    stopped = Consumer({**settings, "group.id": f"{HARM}{partitions}"})
    commits = [TopicPartition(topic, 0, 3), TopicPartition(topic, 1, 9), TopicPartition("orders", 0, 1)]
    stopped.commit(offsets=commits, asynchronous=False)
    stopped.close()
    uncommitted = {"group.id": f"new-{partitions}", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    member = Consumer({**settings, **uncommitted})
    try:
        member.subscribe([topic])
        assert member.poll(60) is not None
        page.reload()
        assert rows(page, "Consumers") == [
            [f"new-{partitions}", "●Stable", "1", f"0 of {partitions}", "20"],
            [f"{HARM}{partitions}", "○Empty", "0", f"2 of {partitions}", "8"],
        ]
    finally:
        member.close()
