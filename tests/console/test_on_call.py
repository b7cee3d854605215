"""The list of clients, and the lag as a time on a group's page."""

from playwright.sync_api import expect

from odradek.client.groups.offsets import commit_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from tests.console.steps import begun, button, commit, stopped, topic_with
from tests.console.test_jobs import refreshed
from tests.console.visit import PHONE, Visit
from tests.support import wire
from tests.support.commands import run

HOUR_MS = 3_600_000
WRITER = "<b>backfill</b>"


def rows(page, label):
    return page.get_by_role("table", name=label, exact=True).locator(".tbody .row:visible")


def test_the_largest_writer_comes_first_also_after_it_has_closed(visit, cluster):
    topic = topic_with(cluster)
    with wire.connected(cluster.brokers[0], WRITER) as connection:
        for _ in range(40):
            connection.call(wire.produce_request(topic, wire.batch([bytes(1 << 19)])), wire.PRODUCE_VERSION)
    page = visit.open("/")
    page.get_by_role("link", name="Clients").click()
    cells = rows(page, "Clients").first.locator(".td")
    expect(cells).to_contain_text(["User:ANONYMOUS", "127.0.0.1", WRITER, "unknown", "0", "0", "1", "20.0 MiB"])
    page.get_by_label("Filter clients").fill("fetcher")
    expect(rows(page, "Clients")).to_have_count(0)
    page.get_by_label("Which connections").select_option("With brokers")
    expect(rows(page, "Clients").first).to_contain_text("-fetcher-")
    page.get_by_label("Filter clients").fill("")
    page.get_by_label("Which rows").select_option("Each user")
    expect(page.get_by_text("1 user", exact=True)).to_be_visible()
    expect(rows(page, "Clients").first).to_contain_text("0, 1, 2")


def test_a_group_shows_ages_markers_and_deleted_records(visit, browser, cluster):
    times = [wire.now_ms() - hours * HOUR_MS for hours in (5, 3, 1)]
    stuck, lost, read = (topic_with(cluster, [b"x"] * 3, timestamps=times) for _ in range(3))
    begun(cluster, "aborting", idle := topic_with(cluster)).abort_transaction(60)
    wire.wait_for_end(cluster.brokers[0], idle, 2)
    commit(cluster, "late", {stuck: 1, lost: 0, read: 3, idle: 0})
    deletion = DeleteRecordsTopic(name=lost, partitions=[DeleteRecordsPartition(offset=2)])
    wire.call(cluster.brokers[0], DeleteRecordsRequest(topics=[deletion], timeout_ms=20_000), 2)
    page = visit.open("/groups/late")
    for topic, lag, age in (
        (stuck, 2, "3 h 0 min"),
        (lost, 1, "■1 h 0 min"),
        (read, 0, "\N{EN DASH}"),
        (idle, 2, "only markers"),
    ):
        cells = rows(page, "Offsets").filter(has_text=topic).locator(".td")
        expect(cells.nth(4)).to_have_text(str(lag))
        expect(cells.nth(5)).to_have_text(age)
    expect(page.get_by_text("Records were deleted before this group had read them, in 1 partition")).to_be_visible()
    with Visit.of(browser, visit.console, PHONE) as phone:
        expect(rows(phone.open("/groups/late"), "Offsets").filter(has_text=stuck)).to_contain_text("3 h 0 min")
        expect(rows(phone.open("/clients"), "Clients").first).to_contain_text("User:ANONYMOUS")
        assert phone.page.evaluate("document.documentElement.scrollWidth <= innerWidth")


def test_unknown_ages_come_last_in_both_directions(visit, cluster):
    times = [wire.now_ms() - HOUR_MS, -1, wire.now_ms() - 2 * HOUR_MS]
    commit(cluster, "sorted", {topic_with(cluster, [b"x"], timestamps=[each]): 0 for each in times})
    page = visit.open("/groups/sorted")
    for first in (["1 h 0 min", "2 h 0 min"], ["2 h 0 min", "1 h 0 min"]):
        button(page, "Oldest unread").click()
        ages = rows(page, "Offsets").locator(".td:nth-child(6)")
        assert [each.inner_text() for each in sorted(ages.all(), key=lambda it: it.bounding_box()["y"])] == [
            *first,
            "unknown",
        ]


def test_an_open_page_learns_all_ages_and_then_fetches_little(visit, cluster):
    count, size = 12, 900_000
    topic = cluster.create_topic(assignment=[(0,)] * count)
    for number in range(count):
        for hours in (9, 5):
            batch = wire.batch([bytes(size)], timestamps=[wire.now_ms() - hours * HOUR_MS])
            assert wire.produce(cluster.brokers[0], topic, batch, partition=number).error_code == 0

    def advance_to(offset):
        with cluster.client() as client:
            assert commit_offsets(client, topic, {TopicPartition(topic, each): offset for each in range(count)}) == []

    def fetched_batches():
        listed = run("clients", "list", "--json", "-b", cluster.bootstrap).json
        return sum(each["bytes_out"] for each in listed if each["client_id"] == "odradek-console") / size

    advance_to(0)
    before = fetched_batches()
    page = visit.open(f"/groups/{topic}")
    ages = rows(page, "Offsets").locator(".td:nth-child(6)")
    expect(ages).to_have_text(["9 h 0 min"] * count)
    refreshed(page, "group")
    assert count < fetched_batches() - before < count + 3
    advance_to(1)
    expect(ages.filter(has_text="5 h 0 min").first).to_be_visible()
    refreshed(page, "group")
    assert set(ages.all_inner_texts()) == {"5 h 0 min", "≤ 9 h 0 min"}
    assert fetched_batches() - before < count + 6


def test_a_writer_whose_client_id_is_a_brokers_id_is_listed(visit, cluster):
    with wire.connected(cluster.brokers[0], "1") as connection:
        connection.call(wire.produce_request(topic_with(cluster), wire.batch([bytes(1000)])), wire.PRODUCE_VERSION)
    listed = run("clients", "list", "--json", "-b", cluster.bootstrap).json
    assert [(each["client_id"], each["closed"]) for each in listed if each["client_id"].isdigit()] == [("1", 1)]
    page = visit.open("/clients?sort=id")
    expect(rows(page, "Clients").locator(".td:nth-child(3)").get_by_text("1", exact=True)).to_be_visible()


def test_the_list_of_clients_names_an_offline_broker(visit, cluster):
    with stopped(cluster, 2):
        page = visit.open("/clients")
        expect(page.locator(".note")).to_have_text(
            "▲Broker 2 does not respond, so some clients are missing: it is offline"
        )
        expect(rows(page, "Clients").first).to_contain_text("≥")
        expect(page.locator("main")).not_to_contain_text("all brokers")
