"""In a long list, names can be told apart and found, and the place is kept."""

import pytest
from playwright.sync_api import expect

from odradek.client.groups.offsets import commit_offsets
from odradek.log.topic_partition import TopicPartition
from tests.console.running import console_of, fresh_console
from tests.console.steps import begun, commit
from tests.console.visit import LAPTOP, PHONE, Visit

TOPIC = "com.example.payments.settlement.reconciliation.europe-west.events.version-2"
GROUPS = [f"com.example.payments.settlement.reconciliation.europe-west.worker-{number:02}.live" for number in range(90)]
_CUT = """(cells) => cells.filter((cell) => cell.scrollWidth > cell.clientWidth || cell.scrollHeight > cell.clientHeight
    || cell.offsetHeight > cell.parentElement.offsetHeight).map((cell) => cell.textContent)"""
_SCROLL_TO = "(body, index) => { body.scrollTop = index * body.querySelector('.row').offsetHeight; }"


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    with fresh_console(tmp_path_factory.mktemp("lists"), f"{zookeeper}/console-lists") as made:
        made.create_topic(TOPIC, partitions=2)
        commit(made, GROUPS[0], {TOPIC: 0})
        with made.client() as client:
            for group in GROUPS:
                assert commit_offsets(client, group, {TopicPartition(TOPIC, 0): 0}) == []
        begun(made, GROUPS[0], TOPIC).commit_transaction(60)
        yield made


@pytest.mark.parametrize("size", [PHONE, LAPTOP], ids=["phone", "laptop"])
def test_long_names_are_shown_whole(browser, cluster, size):
    views = ["/groups", "/topics", "/partitions", "/transactions", f"/topics/{TOPIC}?tab=consumers"]
    with Visit.of(browser, console_of(cluster), size) as visit:
        for address in [*views, f"/groups/{GROUPS[0]}"]:
            cells = visit.open(address).locator(".td:has(.name)")
            expect(cells.first).to_be_visible()
            visit.page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
            assert cells.evaluate_all(_CUT) == [], address


@pytest.mark.parametrize("address", ["/groups", f"/topics/{TOPIC}?tab=consumers"], ids=["groups", "consumers"])
def test_back_returns_to_the_place_in_a_list(browser, cluster, address):
    with Visit.of(browser, console_of(cluster), PHONE) as visit:
        page = visit.open(address)
        link = page.get_by_role("link", name=GROUPS[60])
        page.locator(".tbody").evaluate(_SCROLL_TO, 59)
        link.scroll_into_view_if_needed()
        before = link.bounding_box()["y"]
        link.click()
        expect(page.locator("h1")).to_have_text(GROUPS[60])
        page.go_back()
        expect(link).to_be_in_viewport()
        assert link.bounding_box()["y"] == pytest.approx(before, abs=2)


def test_the_keyboard_goes_on_from_the_row_that_it_opened(visit):
    page = visit.open("/groups")
    for key in ("ArrowDown", "End", "ArrowUp", "ArrowUp", "Enter"):
        page.keyboard.press(key)
    expect(page.locator("h1")).to_have_text(GROUPS[-3])
    page.go_back()
    expect(page.locator(".row.here")).to_contain_text(GROUPS[-3])
    page.keyboard.press("ArrowDown")
    expect(page.locator(".row.here")).to_contain_text(GROUPS[-2])


def test_the_down_arrow_passes_over_an_empty_table(visit):
    page = visit.open(f"/groups/{GROUPS[0]}")
    for index in "01":
        page.keyboard.press("ArrowDown")
        expect(page.get_by_role("table", name="Offsets").locator(".row.here")).to_have_attribute("data-index", index)


def test_spaces_around_a_filter_do_not_count(visit):
    for address, text, count in (
        ("/groups", "worker-07", 1),
        ("/topics", "version-2", 1),
        ("/partitions", "version-2", 2),
        ("/transactions", "worker-00", 1),
        (f"/topics/{TOPIC}?tab=configs", "cleanup.policy", 1),
    ):
        page = visit.open(address)
        page.locator("[data-filter]").fill(f" {text} ")
        page.wait_for_url(lambda url, text=text: f"q=+{text}" in url)
        expect(page.locator(".tbody .row")).to_have_count(count)
