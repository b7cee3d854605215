"""A page is live, or says that it is not."""

import re

import pytest
from playwright.sync_api import expect

from tests.console.running import fresh_console
from tests.console.steps import begun, button, opened, paused, restart, stopped, topic_with, values_of, write
from tests.console.test_views import rows, stat

STALE = "body[data-stale]"


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    with fresh_console(tmp_path_factory.mktemp("liveness"), f"{zookeeper}/console-liveness") as made:
        yield made


def newest(page):
    return page.locator('.tbody .row[data-index="0"] .td').last


def test_a_stopped_broker_without_replicas_is_offline(visit, tmp_path, zookeeper):
    with fresh_console(tmp_path, f"{zookeeper}/console-fresh") as fresh:
        fresh.brokers[1].stop()
        visit.console = f"http://127.0.0.1:{fresh.brokers[0].settings['odradek.http.port']}/console/"
        page = visit.open()
        expect(page.locator(".stat").first).to_have_text("Brokers11 offline")
        assert "offline" in rows(page, "Brokers")[1][3]


@pytest.mark.parametrize("address", ["/", "/internals", "/quotas", "/records"])
def test_a_paused_broker_leaves_old_figures_and_a_notice(visit, cluster, address):
    page = visit.open(address)
    with paused(cluster.brokers[0]):
        expect(page.get_by_text(re.compile(r"This broker does not respond\. The figures are old"))).to_be_visible()
        expect(page.locator(STALE)).to_have_count(1)
    expect(page.locator(STALE)).to_have_count(0)
    expect(page.get_by_text("does not respond")).to_have_count(0)


def test_figures_are_old_while_only_the_cluster_does_not_respond(visit):
    page, held = visit.open("/topics"), []
    page.route("**/api/topics", lambda route: held.append(route))
    expect(page.get_by_text("The cluster is slow to respond. The figures are old")).to_be_visible()
    held[0].fulfill(status=503, json={"error": "unavailable", "text": "No broker responds."})
    expect(page.get_by_text("No broker responds. The figures are old")).to_be_visible()
    page.unroute("**/api/topics")
    expect(page.locator(STALE)).to_have_count(0)


def test_internals_say_that_their_broker_has_stopped_and_go_on(visit, cluster):
    page = visit.open("/internals")
    page.wait_for_selector("body[data-sample]", state="attached")
    with stopped(cluster, 0):
        expect(page.get_by_text("This broker does not respond. The figures are old")).to_be_visible()
        page.evaluate("delete document.body.dataset.sample")
    page.wait_for_selector("body[data-sample]:not([data-stale])", state="attached")


def test_a_view_that_was_opened_during_an_outage_appears_after_it(visit):
    page = visit.open()
    page.context.set_offline(True)
    page.get_by_role("link", name="Transactions").click()
    expect(page.locator("main")).to_contain_text("This broker does not respond.")
    page.context.set_offline(False)
    expect(page.get_by_role("heading", name="Transactions")).to_be_visible()


def test_live_and_an_open_dialog_outlast_a_restart(visit, cluster):
    topic = topic_with(cluster, [b"before"])
    page = visit.open(f"/records?topic={topic}&live=1")
    dialog = opened(page, "Produce record")
    dialog.get_by_label("Value", exact=True).fill("typed")
    restart(cluster)
    cluster.wait_topic(topic, 1)
    write(cluster, topic, [b"after"])
    expect(newest(page)).to_have_text("after")
    button(dialog, "Produce").click()
    expect(newest(page)).to_have_text("typed")
    assert values_of(cluster, topic) == [b"before", b"after", b"typed"]


def test_live_skips_to_the_newest_records(visit, cluster):
    topic = topic_with(cluster, [b"first"])
    page = visit.open(f"/records?topic={topic}&live=1")
    write(cluster, topic, [b"%d" % number for number in range(20_000)])
    expect(newest(page)).to_have_text("19999")
    expect(page.locator(".said-found")).to_contain_text("Live skipped records to keep up")
    button(page, "Older").click()
    expect(newest(page)).to_have_text("19799")


def test_live_catches_up_between_bursts(visit, cluster):
    topic = topic_with(cluster, [b"first"])
    page = visit.open(f"/records?topic={topic}&live=1&record=0-0")
    write(cluster, topic, [b"v"] * 1000)
    expect(page.locator(".said-found")).to_contain_text("it is 1,000 offsets behind")
    polls = []

    def burst_before_every_other(route):
        polls.append(route.request.post_data_json["limit"])
        if polls[-1] == 200 and polls.count(200) in (2, 4):
            write(cluster, topic, [b"v"] * 200)
        route.continue_()

    page.route("**/api/records", burst_before_every_other)
    button(page, "Go on").click()
    expect(page.locator(".said-found")).to_have_text("1,401 records of 1,401 offsets")


@pytest.mark.parametrize("query", ["start=first", "text=v"])
def test_live_that_skips_nothing_says_how_far_behind_it_is(visit, cluster, query):
    topic = topic_with(cluster, [b"v"])
    page = visit.open(f"/records?topic={topic}&live=1&{query}")
    expect(newest(page)).to_have_text("v")
    write(cluster, topic, [b"v"] * 20_000)
    expect(page.locator(".said-found")).to_contain_text(re.compile(r"is 1\d,\d00 offsets behind"))


def test_only_an_open_transaction_has_an_age(visit, cluster):
    producer = begun(cluster, "aging", topic_with(cluster))
    page = visit.open("/transactions/aging")
    assert re.fullmatch(r"[\d.]+ m?s", stat(page, "Open for"))
    producer.commit_transaction(60)
    expect(page.locator(".head .sub")).to_contain_text("Committed")
    assert stat(page, "Open for") == "\u2013"


def test_all_pages_count_under_replicated_partitions_alike(visit, cluster):
    topic = cluster.create_topic(assignment=[(1,), (1,), (0,), (0,)])
    cluster.reassign(topic, 2, [0, 1])
    with stopped(cluster, 1):
        page = visit.open(f"/topics/{topic}?tab=partitions")
        expect(page.locator(".stat", has_text="In sync")).to_have_text("In sync11 under-replicated, 2 without a leader")
        counted = stat(visit.open(), "Under-replicated")
        expect(visit.open("/partitions?kind=behind").locator(".tfoot")).to_have_text(re.compile(f"^{counted} of "))


def test_the_page_of_a_missing_topic_shows_it_once_it_exists(visit, cluster):
    page = visit.open("/topics/late")
    expect(page.get_by_text("There is no such topic.")).to_be_visible()
    cluster.create_topic("late")
    expect(page.get_by_text("This topic has no records")).to_be_visible()


def test_live_from_the_oldest_record_goes_on_until_somebody_reads(visit, cluster):
    topic = topic_with(cluster, [b"%d" % number for number in range(2300)])
    page = visit.open(f"/records?topic={topic}&live=1&start=first")
    expect(page.locator(".tbody").get_by_text("2299", exact=True)).to_be_in_viewport()
    page.locator(".tbody").evaluate("body => { body.scrollTop = 0; }")
    write(cluster, topic, [b"new"])
    expect(page.locator(".said-found")).to_contain_text("Live waits while you read: it is 1 offset behind")
    button(page, "Go on").click()
    expect(page.locator(".tbody").get_by_text("new", exact=True)).to_be_in_viewport()
