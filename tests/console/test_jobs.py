"""An operator's jobs can be finished, also with a keyboard and on a phone."""

import re

import pytest
from confluent_kafka import TopicPartition
from playwright.sync_api import expect

from tests.console.running import console_of, fresh_console
from tests.console.steps import begun, button, commit, consumer, opened, topic_with, write
from tests.console.test_views import rows
from tests.console.visit import LAPTOP, PHONE, Visit
from tests.support.polling import eventually


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    with fresh_console(tmp_path_factory.mktemp("jobs"), f"{zookeeper}/console-jobs") as made:
        yield made


def refreshed(page, endpoint):
    """The second request shows that the first one's response was drawn."""
    for _ in range(2):
        page.wait_for_event("response", lambda response: f"/api/{endpoint}" in response.url)


@pytest.mark.parametrize("size", [LAPTOP, PHONE])
def test_each_partition_names_its_member(browser, cluster, size):
    topic = cluster.create_topic(partitions=2)
    with consumer(cluster, topic) as first, consumer(cluster, topic) as second:
        members = first, second
        for each in members:
            each.subscribe([topic])
        eventually(lambda: [(each.poll(0.1), len(each.assignment()))[1] for each in members] == [1, 1], "a rebalance")
        with Visit.of(browser, console_of(cluster), size) as visit:
            page = visit.open(f"/groups/{topic}")
            for each in members:
                row = page.get_by_role("table", name="Offsets").get_by_role("row").filter(has_text=each.memberid())
                expect(row.get_by_text(each.memberid())).to_be_visible()
                assert row.get_by_role("cell").nth(1).inner_text() == str(each.assignment()[0].partition)
                expect(page.get_by_role("table", name="Members").get_by_text(each.memberid())).to_be_visible()


def test_groups_sort_by_lag_also_those_out_of_sight(visit):
    """The test serves the responses, because 200 groups take long to make."""
    page, names = visit.page, [f"g-{number:03}" for number in range(200)]
    groups = {"groups": [[name, "classic", "Empty", 0] for name in names], "silent": {}}
    page.route("**/api/groups", lambda route: route.fulfill(json=groups))

    def lags(route):
        found = {name: [int(name[2:]), 1] for name in re.findall(r"g-\d{3}", route.request.url)}
        route.fulfill(json={"lags": found | {"g-007": None}, "partial": []})

    page.route("**/api/lags?*", lags)
    button(visit.open("/groups"), "Lag").click()
    expect(page.locator('.tbody .row[data-index="0"]')).to_contain_text("g-199")
    expect(page.locator(".tfoot")).to_have_text("200 groups")
    expect(button(page, "Lag")).to_be_focused()


def test_slow_lags_are_all_read_in_turn_but_not_for_a_hidden_page(visit):
    """Each response moves the page's clock by 10 s, so the first lags are old before the last ones are read."""
    page, lags, asked = visit.page, {f"g-{number:03}": [number, 1] for number in range(200)}, []
    groups = {"groups": [[name, "classic", "Empty", 0] for name in lags], "silent": {}}
    page.add_init_script("window.now = 0; performance.now = () => now")
    page.route("**/api/groups", lambda route: route.fulfill(json=groups))

    def respond(route):
        asked.append(route)
        page.evaluate("now += 10_000")
        route.fulfill(json={"lags": lags, "partial": []})

    page.route("**/api/lags?*", respond)
    first = visit.open("/groups?sort=-lag").locator('.tbody .row[data-index="0"]')
    expect(first).to_contain_text("g-199")
    expect(page.locator(".tfoot")).to_have_text("200 groups")
    lags["g-000"] = [1000, 1]
    expect(first).to_contain_text("g-000")
    page.evaluate("Object.defineProperty(document, 'hidden', { value: true })")
    before = len(asked)
    page.wait_for_timeout(1000)
    assert len(asked) <= before + 1


def test_partitions_are_added_with_a_word_on_keys(visit, cluster):
    page = visit.open(f"/topics/{topic_with(cluster)}?tab=partitions")
    dialog = opened(page, "Add partitions")
    expect(dialog).to_contain_text("Most keys then go to another partition")
    dialog.get_by_label("New number of partitions").fill("3")
    button(dialog, "Add partitions").click()
    expect(page.locator(".tbody .row")).to_have_count(3)


def test_what_an_open_transaction_blocks_links_to_it(visit, cluster):
    written, source, other = (topic_with(cluster, [b"v"]) for _ in range(3))
    for group, topic in (("reader", written), ("processor", source), ("bystander", other)):
        commit(cluster, group, {topic: 0})
    producer = begun(cluster, "stuck/1", written)
    with consumer(cluster, "processor") as processor:
        producer.send_offsets_to_transaction([TopicPartition(source, 0, 1)], processor.consumer_group_metadata(), 60)
    link = visit.page.get_by_role("link", name="stuck/1")
    for address in (f"/topics/{written}", "/groups/reader", "/groups/processor"):
        visit.open(address)
        expect(link).to_be_visible()
    for address in (f"/topics/{other}", "/groups/bystander"):
        visit.open(address)
        expect(link).to_have_count(0)
    page = visit.open("/groups/reader")
    link.click()
    expect(page.locator(".head .sub")).to_contain_text("Ongoing")
    visit.open("/groups/reader")
    producer.abort_transaction(60)
    expect(link).to_have_count(0)


@pytest.mark.parametrize("size", [LAPTOP, PHONE])
def test_a_long_name_leaves_a_dialogs_buttons_in_sight(browser, cluster, size):
    topic = cluster.create_topic(f"{size[0]}".ljust(249, "w"))
    with Visit.of(browser, console_of(cluster), size) as visit:
        page = visit.open(f"/topics/{topic}")
        for action in ("Delete topic", "Produce record", "Delete records", "Empty topic"):
            dialog = opened(page, action)
            expect(dialog.locator("[type=submit]")).to_be_in_viewport(ratio=1)
            assert dialog.evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth")
            button(dialog, "Cancel").click()


def test_a_refresh_keeps_the_focus_also_in_a_row_that_moves(visit, cluster):
    first, second = topic_with(cluster, [b"v"] * 2), topic_with(cluster, [b"v"])
    commit(cluster, "focused", {first: 0, second: 0})
    page = visit.open("/groups/focused")
    link = page.get_by_role("link", name=second)
    link.focus()
    refreshed(page, "group?")
    expect(link).to_be_focused()
    write(cluster, second, [b"v"] * 5)
    eventually(lambda: rows(page, "Offsets")[0][0] == second, "the new order")
    expect(link).to_be_focused()


@pytest.mark.parametrize("reading", ["scrolled", "opened"])
def test_live_does_not_move_the_rows_that_one_reads(visit, cluster, reading):
    topic = topic_with(cluster, [b"old %d" % number for number in range(100)])
    page = visit.open(f"/records?topic={topic}&live=1")
    row = page.locator(".tbody").get_by_text("old 92", exact=True)
    if reading == "scrolled":
        page.locator(".tbody").evaluate("body => { body.scrollTop = 200; }")
    else:
        row.click()
    top = row.bounding_box()["y"]
    write(cluster, topic, [b"new"] * 3)
    refreshed(page, "records")
    expect(page.locator(".said-found")).to_contain_text("is 3 offsets behind")
    assert row.bounding_box()["y"] == top
    button(page, "Go on").click()
    expect(page.locator('.tbody .row[data-index="0"]')).to_contain_text("new")


def test_up_from_a_broker_is_the_overview(visit):
    visit.open("/brokers/0").keyboard.press("u")
    expect(visit.page.get_by_role("heading", name="Overview")).to_be_visible()


@pytest.mark.parametrize(
    ("config", "text"),
    [
        ("retention.ms=7d", 'a whole number, not "7d". It counts milliseconds: for 7d, enter 604800000.'),
        ("segment.bytes=1GB", "It counts bytes."),
        ("preallocate=yes", 'preallocate must be true or false, not "yes".'),
        ("cleanup.policy=keep", "cleanup.policy must be one of compact, delete"),
        ("retention=1", "Topics have no setting named retention."),
    ],
)
def test_a_wrong_setting_is_explained(visit, config, text):
    dialog = opened(visit.open("/topics"), "Create topic")
    dialog.get_by_label("Name").fill("never")
    dialog.get_by_label("Configuration").fill(config)
    button(dialog, "Create").click()
    expect(dialog.locator(".note")).to_contain_text(text)
