"""The list of clients, and the lag as a time on a group's page."""

from playwright.sync_api import expect

from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from tests.console.steps import begun, commit, topic_with
from tests.console.visit import PHONE, Visit
from tests.support import wire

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
