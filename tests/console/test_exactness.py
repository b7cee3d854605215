"""The console shows, finds, exports and sends exactly what a topic holds."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlencode

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import BatchBuilder
from odradek.network.protocol.messages import alter_client_quotas as quotas
from tests.console.steps import topic_with, values_of
from tests.console.test_records import shown
from tests.console.test_views import rows, stat
from tests.support import wire
from tests.support.cluster import running_cluster
from tests.support.commands import run
from tests.support.paths import ROOT
from tests.support.record_bytes import encode_varlong

BIG = 1234567890123456789
FAR = 2**53 + 1


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    """One broker. Its topic `far` has three records, from offset `FAR` on."""
    settings = {
        "odradek.http.port": str(free_ports(1)[0]),
        "odradek.console.write": "true",
        "offsets.topic.num.partitions": "1",
    }
    directory = tmp_path_factory.mktemp("exactness")
    with running_cluster(["odradek"], directory, f"{zookeeper}/console-exactness", settings) as made:
        (broker,) = made.brokers
        made.create_topic("far")
        broker.stop()
        (segment,) = directory.rglob("far-0/*.log")
        for each in segment.parent.glob("0*"):
            each.unlink()
        segment.with_name(f"{FAR:020}.log").write_bytes(wire.batch([b"a", b"b", b"c"], base_offset=FAR))
        made.start()
        wire.wait_for_end(broker, "far", FAR + 3)
        yield made


def write(cluster, topic, values, partition=0, **options):
    batch = wire.batch(values, **options)
    assert wire.produce(cluster.brokers[0], topic, batch, partition=partition).error_code == 0


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def exported(page):
    with page.expect_download() as download:
        button(page, "Export").click()
    return Path(download.value.path())


def listed(page):
    """Partition and offset of all rows, also of those that are out of sight."""
    return page.locator(".tbody").evaluate(
        """async (body) => {
            const found = [];
            for (let top = 0; top < body.scrollHeight; top += body.clientHeight) {
                body.scrollTop = top;
                await new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
                for (const row of body.querySelectorAll(".row")) {
                    found[row.dataset.index] = [1, 2].map((cell) => Number(row.children[cell].textContent));
                }
            }
            return found;
        }"""
    )


def turn(page, name):
    page.evaluate("delete document.body.dataset.records")
    button(page, name).click()
    page.wait_for_selector("body[data-records]", state="attached")


class TestDigits:
    def test_json_is_indented_and_unescaped_and_otherwise_unchanged(self, visit, cluster):
        topic = cluster.create_topic()
        text = f'{{"id":{BIG},"id":1.10,"2":[1E+400,-0,{{}},[]],"s":"\\u0041 \\"{{,\\\\"}}'
        write(cluster, topic, [text.encode()])
        page = visit.open(f"/records?topic={topic}&record=0-0")
        assert page.locator(".detail pre").inner_text().splitlines() == [
            "{", f'  "id": {BIG},', '  "id": 1.10,', '  "2": [', "    1E+400,", "    -0,", "    {},", "    []", "  ],",
            '  "s": "A \\"{,\\\\"', "}",
        ]  # fmt: skip

    def test_message_pack_and_avro_from_a_schema_file(self, visit, cluster):
        topic = cluster.create_topic()
        key = b"\x82\x01\xcf" + b"\xff" * 8 + b"\xa11\xd3" + BIG.to_bytes(8)
        write(cluster, topic, [encode_varlong(BIG) + b"\x10" + BIG.to_bytes(8)], keys=[key])
        decimal = {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}
        fields = [{"name": "id", "type": "long"}, {"name": "sum", "type": decimal}]
        schema = json.dumps({"type": "record", "name": "r", "fields": fields})
        visit.open("/topics").evaluate("schema => sessionStorage.setItem('odradek.schema', schema)", schema)
        page = visit.open(f"/records?topic={topic}&keys=msgpack&values=avro&record=0-0")
        assert ["".join(each.split()) for each in page.locator(".detail pre").all_inner_texts()] == [
            f'{{"1":{2**64 - 1},"1":{BIG}}}',
            f'{{"id":{BIG},"sum":"12345678901234567.89"}}',
        ]

    def test_offsets_are_shown_linked_and_sent(self, visit, cluster):
        page = visit.open(f"/records?topic=far&start=offset&value={FAR + 2}&record=0-{FAR + 2}")
        expect(page.get_by_role("heading", name=f"Offset {FAR + 2:,}")).to_be_visible()
        assert page.locator(".td.num").evaluate_all("cells => cells.every(c => c.scrollWidth <= c.clientWidth)")
        button(page, "Close").click()
        turn(page, "Older")
        assert [row[2] for row in shown(page)] == [f"{FAR:,}", f"{FAR + 1:,}"]
        assert [json.loads(line)["offset"] for line in exported(page).read_text().splitlines()] == [FAR, FAR + 1]
        visit.open("/topics/far?tab=partitions")
        assert (stat(page, "Offsets held"), rows(page, "Partitions")[0][4]) == ("3", f"{FAR:,}")
        button(page, "Delete records").click()
        page.get_by_label("Before offset").fill(str(FAR + 2))
        page.get_by_label("Type the topic name").fill("far")
        page.get_by_role("dialog").get_by_role("button", name="Delete records").click()
        expect(page.get_by_text(f"now starts at offset {FAR + 2:,}.")).to_be_visible()

    def test_lags_resets_and_producer_ids(self, visit):
        """A cluster does not reach such producer ids, so the test serves the responses."""
        page = visit.page
        group = {"type": "classic", "state": "Empty", "members": [], "coordinator": 0, "strategy": "-"}
        offsets = [["t", 0, BIG, BIG + 1, None, 1], ["t", 1, 0, BIG, None, BIG]]
        for name, body in {
            "transactions": {"transactions": [["id", BIG, "Empty", 0]], "silent": {}},
            "group?*": {**group, "offsets": offsets},
            "reset-offsets": {"offsets": [[0, BIG, BIG - 2]]},
        }.items():
            page.route(f"**/api/{name}", lambda route, _, body=body: route.fulfill(body=json.dumps(body)))
        assert rows(visit.open("/transactions"), "Transactions")[0][2] == str(BIG)
        assert [row[4] for row in rows(visit.open("/groups/g"), "Offsets")] == [f"{BIG:,}", "1"]
        assert stat(page, "Lag") == f"{BIG + 1:,}"
        button(page, "Reset offsets").click()
        page.get_by_label("Reset to").select_option("to_offset")
        page.locator("dialog [name=value]").fill(str(BIG - 2))
        with page.expect_request("**/api/reset-offsets") as request:
            button(page, "Preview").click()
        assert json.loads(request.value.post_data)["value"] == BIG - 2
        expect(page.get_by_text(f"{BIG:,} → {BIG - 2:,}")).to_be_visible()

    def test_configs_and_quotas(self, visit, cluster):
        topic = cluster.create_topic(configs={"retention.bytes": str(BIG)})
        assert rows(visit.open(f"/topics/{topic}?tab=configs&q=retention.bytes"), "Configuration")[0][1] == str(BIG)
        entry = quotas.EntryDataRequest(
            entity=[quotas.EntityData(entity_type="client-id", entity_name="wide")],
            ops=[quotas.OpData(key="producer_byte_rate", value=float(2**62))],
        )
        response = wire.call(cluster.brokers[0], quotas.AlterClientQuotasRequest(entries=[entry]), 1)
        assert response.entries[0].error_code == 0
        expect(visit.open("/quotas").get_by_title(str(2**62))).to_be_visible()


class TestPaging:
    def test_each_record_once_in_both_directions(self, visit, cluster):
        topic, now = cluster.create_topic(partitions=12), wire.now_ms()
        for partition in range(12):
            times = [now + 12 * offset + partition for offset in range(50 + (partition == 11))]
            write(cluster, topic, [b"v"] * len(times), partition, timestamps=times)
        newest_first = [*([partition, offset] for offset in range(50) for partition in range(12)), [11, 50]][::-1]
        page = visit.open(f"/records?topic={topic}")
        found = listed(page)
        while button(page, "Older").is_enabled():
            turn(page, "Older")
            found += listed(page)
        assert found == newest_first
        found = listed(page)
        while button(page, "Newer").is_enabled():
            turn(page, "Newer")
            found = listed(page) + found
        assert found == newest_first
        visit.open(f"/records?topic={topic}&record=3-7")
        expect(page.locator(".detail")).to_contain_text(re.compile("Offset 7.*Partition 3"))

    def test_a_search_goes_back_to_the_oldest_record_of_all_partitions(self, visit, cluster):
        topic = cluster.create_topic(partitions=103)
        write(cluster, topic, [b'{"order": {"id": %d}}' % (BIG + number) for number in range(600)], 102)
        page = visit.open(f"/records?topic={topic}&text={BIG + 100}")
        expect(page.get_by_text("1 record found in 600 scanned, back to the oldest")).to_be_visible()
        assert shown(page)[0][1:3] == ["102", "100"]
        page.get_by_label("Value contains").fill("")
        page.get_by_label("JSON field").fill(f"order.id < {BIG + 2}")
        turn(page, "Show")
        assert [row[2] for row in shown(page)] == ["1", "0"]
        page.get_by_label("JSON field").fill("order.id <")
        button(page, "Show").click()
        expect(page.locator(".note")).to_contain_text("Write the JSON field filter as a path")

    def test_a_search_shows_its_progress_and_can_be_stopped_and_continued(self, visit, cluster):
        topic, page, held = cluster.create_topic(), visit.page, []
        write(cluster, topic, [b"hit", *[b"miss"] * 149, b"hit", *[b"miss"] * 49])

        def slowly(route):
            """The first response ends after one match, as if its time were up; the second never comes."""
            held.append(route)
            if len(held) == 1:
                response = route.fetch(post_data={**route.request.post_data_json, "limit": 1})
                route.fulfill(json={**response.json(), "full": False})
            elif len(held) > 2:
                route.continue_()

        page.route("**/api/records", slowly)
        visit.open(f"/records?topic={topic}&text=hit")
        expect(page.get_by_text("1 record found in 50 scanned, searching (25 %)")).to_be_visible()
        expect(page.get_by_role("progressbar")).to_have_attribute("value", "0.25")
        button(page, "Stop").click()
        expect(page.get_by_text("1 record found in 50 scanned, stopped at 25 %")).to_be_visible()
        assert (shown(page)[0][2], len(held)) == ("150", 2)
        turn(page, "Older")
        expect(page.get_by_text("1 record found in 150 scanned, back to the oldest")).to_be_visible()
        assert [row[2] for row in shown(page)] == ["0"]

    @pytest.mark.parametrize("control", ["Live", "Newer"])
    def test_a_recreated_topic_is_shown_from_its_start(self, visit, cluster, control):
        topic = cluster.create_topic()
        write(cluster, topic, [b"old"] * 101)
        page = visit.open(f"/records?topic={topic}&start=first")
        cluster.delete_topic(topic)
        button(page, control).click()
        expect(page.locator(".note")).to_have_text(re.compile("There is no such topic.$"))
        cluster.create_topic(topic)
        write(cluster, topic, [b"new %d" % number for number in range(120)])
        if control == "Newer":
            button(page, "Export").click()
            expect(page.get_by_text(f"Nothing was exported. {topic} was deleted and created again")).to_be_visible()
            button(page, "Newer").click()
        expect(page.locator('.tbody .row[data-index="0"]')).to_contain_text("new 0")
        expect(page.get_by_text("The topic was deleted and created again.")).to_be_visible()

    def test_compressed_records_do_not_inflate_the_broker(self, visit, cluster):
        topic, (broker,) = cluster.create_topic(), cluster.brokers
        batch = wire.batch([bytes(900_000)] * 10, codec=Codec.ZSTD)
        for _ in range(100):
            assert wire.produce(broker, topic, batch).error_code == 0
        process = Path(f"/proc/{broker.process.pid}")

        def peak_mb():
            return int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1]) / 1024

        before = peak_mb()
        page = visit.open(f"/records?topic={topic}&start=first&record=0-0")
        expect(page.locator(".detail pre")).to_contain_text("0dbb90  00")
        visit.open(f"/records?topic={topic}")
        assert shown(page)[0][2] == "999"
        assert peak_mb() - before < 64


class TestOriginals:
    RECORDS = (
        (None, None, ()),
        (b"", b"", (("", None), ("twice", b"\xff\0"), ("twice", b""))),
        (b"\xff\xfe", bytes(range(256)) * 200, tuple((f"h{number}", b"v") for number in range(120))),
        ("\ufeffké\u2028\r\n😀".encode(), b'{"id": %d, "id": 1.10}' % BIG, (("ü", b"\r"),)),
        (b'{"base64": "AA=="}', b"\x81\xa1a\x01", ()),
        (b"large", (b"x" * 99 + b"\n") * 20_000, ()),
    )

    @pytest.fixture
    def source(self, cluster):
        topic, builder = cluster.create_topic(), BatchBuilder(codec=Codec.ZSTD)
        for number, record in enumerate(self.RECORDS):
            builder.append(wire.now_ms() + number, *record)
        assert wire.produce(cluster.brokers[0], topic, builder.build()).error_code == 0
        return topic

    @staticmethod
    def stored(cluster, topic):
        found = []
        while more := wire.records_of(wire.fetch(cluster.brokers[0], topic, len(found))):
            found += more
        return [(each.timestamp, each.key, each.value, each.headers) for each in found]

    def test_an_export_is_produced_back_byte_for_byte(self, visit, cluster, source):
        file = exported(visit.open(f"/records?topic={source}&values=msgpack"))
        copy = cluster.create_topic(configs={"max.message.bytes": "5000000"})
        command = ["produce", copy, "--input", "json", "-f", str(file), "--bootstrap-server", cluster.bootstrap]
        subprocess.run([sys.executable, "-m", "odradek", *command], check=True, timeout=60)
        assert self.stored(cluster, copy) == self.stored(cluster, source)

    def test_a_record_is_sent_again_with_its_bytes_and_headers(self, visit, cluster, source):
        copy, page = cluster.create_topic(), visit.page
        for offset in range(len(self.RECORDS)):
            visit.open(f"/records?topic={source}&values=msgpack&record=0-{offset}")
            button(page, "Send again").click()
            page.get_by_role("dialog").get_by_label("Topic").fill(copy)
            button(page, "Send").click()
            expect(page.get_by_text(f"Produced to partition 0 of {copy} at offset {offset}.")).to_be_visible()
        assert tuple(each[1:] for each in self.stored(cluster, copy)) == self.RECORDS


def test_headers_and_bytes_are_found_as_they_are_shown(visit, cluster):
    topic, builder = cluster.create_topic(assignment=[(0,)]), BatchBuilder()
    builder.append(wire.now_ms(), b"\x01\xa3\x18", b"bytes", [("trace", b"\x00\x01\xa3\x18")])
    builder.append(wire.now_ms(), None, b"twice", [("dup", b"1"), ("dup", b"2")])
    builder.append(wire.now_ms(), None, b"other", [("dup", b"1"), ("sum", b"a = 2")])
    assert wire.produce(cluster.brokers[0], topic, builder.build()).error_code == 0
    for name, text, value in (
        ("header", "01 a3 18", "bytes"),
        ("header", "trace = 01 A3 18", "bytes"),
        ("key", "01 A3  18", "bytes"),
        ("header", "dup = 2", "twice"),
        ("header", "a = 2", "other"),
    ):
        page = visit.open(f"/records?{urlencode({'topic': topic, name: text})}")
        assert [row[4] for row in shown(page)] == [value], text
    expect(visit.open(f"/records?topic={topic}&header=dup:2").locator(".empty")).to_contain_text("header as name=text")


def test_an_export_with_a_large_compressed_record_is_produced_as_the_manual_says(visit, cluster):
    value = b"compressible " * 250_000
    file = exported(visit.open(f"/records?topic={topic_with(cluster, [value], codec=Codec.GZIP)}"))
    copy, page = topic_with(cluster), (ROOT / "docs/monitoring/console.md").read_text()
    refused = run("produce", copy, "--input", "json", "-f", str(file), "-b", cluster.bootstrap)
    assert (refused.code, "--compression zstd" in refused.err) == (1, True), refused
    command = re.search("^odradek (produce .*)", page, re.MULTILINE)[1].split()
    done = run(
        *({"orders-copy": copy, "orders.jsonl": str(file)}.get(each, each) for each in command), "-b", cluster.bootstrap
    )
    assert done.code == 0, done
    assert values_of(cluster, copy) == [value]
