"""A change says what happened, and happens once. A search and a link say what they show."""

import re

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from tests.console.running import fresh_console
from tests.console.steps import button, commit, committed, opened, restart, topic_with, values_of, write
from tests.console.test_exactness import listed, turn
from tests.console.test_records import shown
from tests.console.visit import Visit
from tests.support import wire
from tests.support.registry import avro, running_registry
from tests.support.schema_registries import framed


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    with fresh_console(tmp_path_factory.mktemp("outcomes"), f"{zookeeper}/console-outcomes") as made:
        yield made


def lose_response(page, name):
    def lose(route):
        assert route.fetch().ok
        route.abort()

    page.route(f"**/api/{name}", lose, times=1)


def typed_record(visit, topic):
    dialog = opened(visit.open(f"/topics/{topic}"), "Produce record")
    dialog.get_by_label("Value", exact=True).fill("once")
    return dialog


def press(dialog, name, outcome=None):
    """Without an outcome, the dialog closes."""
    button(dialog, name).click()
    if outcome is None:
        expect(dialog).to_have_count(0)
    else:
        expect(dialog).to_contain_text(outcome)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_lost_response_doubles_no_record(visit, cluster, restarts):
    topic = cluster.create_topic(assignment=[(1,)] * 8)
    dialog, page = typed_record(visit, topic), visit.page
    lose_response(page, "produce-record")
    press(dialog, "Produce", "Outcome unknown")
    page.context.set_offline(True)
    press(dialog, "Produce", "The outcome of the earlier attempt is still unknown.")
    page.context.set_offline(False)
    if restarts:
        restart(cluster)
    press(dialog, "Produce")
    assert sum(wire.fetch(cluster.brokers[1], topic, 0, partition=each).high_watermark for each in range(8)) == 1


class TestOnce:
    def test_a_record_is_not_sent_while_the_network_is_cut(self, visit, cluster):
        topic = topic_with(cluster)
        dialog = typed_record(visit, topic)
        visit.page.context.set_offline(True)
        press(dialog, "Produce", "Not sent.")
        visit.page.context.set_offline(False)
        assert values_of(cluster, topic) == []
        press(dialog, "Produce")
        assert values_of(cluster, topic) == [b"once"]

    def test_a_write_whose_outcome_the_broker_does_not_know(self, visit, cluster):
        topic, follower = cluster.create_topic(assignment=[(0, 1)], min_isr=2), cluster.brokers[1]
        dialog = typed_record(visit, topic)
        visit.page.route("**/api/produce-record", lambda route: (follower.pause(), route.continue_()), times=1)
        try:
            press(dialog, "Produce", "Outcome unknown")
        finally:
            follower.resume()
        cluster.wait_ready()
        wire.wait_for_end(cluster.brokers[0], topic, 1)
        press(dialog, "Produce")
        assert values_of(cluster, topic) == [b"once"]

    def test_without_a_producer_id_a_record_is_not_sent_again(self, visit, cluster):
        topic, page = topic_with(cluster), visit.page
        dialog = typed_record(visit, topic)
        page.route("**/api/produce-ticket", lambda route: route.fulfill(json={"producer_id": None, "spare": 0}))
        page.route("**/api/produce-record", lambda route: route.abort(), times=1)
        press(dialog, "Produce", "Outcome unknown")
        press(dialog, "Produce", "the record is not sent again")
        assert values_of(cluster, topic) == []

    def test_a_record_is_sent_again_once(self, visit, cluster):
        topic = topic_with(cluster, [b"v"])
        dialog = opened(visit.open(f"/records?topic={topic}&record=0-0"), "Send again")
        lose_response(visit.page, "resend-record")
        press(dialog, "Send", "Outcome unknown")
        press(dialog, "Send")
        assert values_of(cluster, topic) == [b"v", b"v"]

    def test_the_same_record_can_be_produced_twice_on_purpose(self, visit, cluster):
        topic = topic_with(cluster)
        for _ in range(2):
            press(typed_record(visit, topic), "Produce")
        assert values_of(cluster, topic) == [b"once", b"once"]

    def test_a_topic_is_emptied_once(self, visit, cluster):
        topic = topic_with(cluster, [b"old"])
        dialog = opened(visit.open(f"/topics/{topic}"), "Empty topic")
        dialog.get_by_label("to confirm").fill(topic)
        lose_response(visit.page, "empty-topic")
        press(dialog, "Empty topic", "Outcome unknown")
        write(cluster, topic, [b"new"])
        press(dialog, "Empty topic")
        assert [record.value for record in wire.records_of(wire.fetch(cluster.brokers[0], topic, 1))] == [b"new"]

    def test_a_restarted_broker_does_not_repeat_a_deletion(self, visit, cluster):
        topic = topic_with(cluster, [b"old"])
        dialog = opened(visit.open(f"/topics/{topic}"), "Empty topic")
        dialog.get_by_label("to confirm").fill(topic)
        lose_response(visit.page, "empty-topic")
        press(dialog, "Empty topic", "Outcome unknown")
        write(cluster, topic, [b"new"])
        restart(cluster)
        cluster.wait_topic(topic, 1)
        with visit.page.expect_response("**/api/empty-topic"):
            button(dialog, "Empty topic").click()
        assert [record.value for record in wire.records_of(wire.fetch(cluster.brokers[0], topic, 1))] == [b"new"]
        expect(dialog).to_contain_text("The deletion is not repeated")


class TestResets:
    @pytest.fixture
    def group(self, cluster):
        """Its name is that of its topic, where it has read 7 of 10 records."""
        topic = topic_with(cluster, [b"v"] * 10)
        commit(cluster, topic, {topic: 7})
        return topic

    @staticmethod
    def dialog(visit, group, target, value=None):
        dialog = opened(visit.open(f"/groups/{group}"), "Reset offsets")
        dialog.get_by_label("Reset to").select_option(target)
        if value:
            dialog.locator("[name=value]").fill(value)
        return dialog

    @pytest.mark.parametrize(
        ("target", "text"),
        [("to_datetime", "Enter a time"), ("to_offset", "Enter an offset"), ("shift_by", "Enter a number")],
    )
    def test_an_empty_field_moves_nothing(self, visit, cluster, group, target, text):
        dialog = self.dialog(visit, group, target)
        for _ in range(2):
            press(dialog, "Preview", text)
        assert committed(cluster, group, group) == [7]

    def test_a_shift_without_commits_has_nothing_to_reset(self, visit, cluster, group):
        dialog = self.dialog(visit, group, "shift_by", "-2")
        dialog.get_by_label("Topic").fill(topic_with(cluster))
        press(dialog, "Preview", "Nothing to reset")

    def test_a_shift_happens_once_also_across_a_restart(self, visit, cluster, group):
        dialog = self.dialog(visit, group, "shift_by", "-2")
        press(dialog, "Preview", "7 → 5")
        lose_response(visit.page, "reset-offsets")
        press(dialog, "Set 1 offset", "Outcome unknown")
        restart(cluster)
        assert committed(cluster, group, group) == [5]
        press(dialog, "Set 1 offset")
        assert committed(cluster, group, group) == [5]

    def test_all_topics_of_a_group_are_reset_together(self, visit, cluster, group):
        other, gone = topic_with(cluster, [b"v"] * 3), topic_with(cluster)
        commit(cluster, group, {other: 1, gone: 0})
        cluster.delete_topic(gone)
        dialog = self.dialog(visit, group, "to_latest")
        press(dialog, "Preview", "Nothing has changed yet")
        assert sorted(dialog.locator("dd").all_inner_texts()) == ["1 → 3", "7 → 10"]
        press(dialog, "Set 2 offsets")
        assert committed(cluster, group, group, other) == [10, 3]


@pytest.fixture(scope="module")
def servers(zookeeper, tmp_path_factory):
    directory, (port,) = tmp_path_factory.mktemp("preselected"), free_ports(1)
    more = {"odradek.console.schema.registry.url": f"http://127.0.0.1:{port}"}
    with (
        fresh_console(directory, f"{zookeeper}/console-preselected", more) as made,
        running_registry(made.bootstrap, directory / "registry", port=port) as registry,
    ):
        yield made, registry


class TestSchemas:
    @pytest.fixture
    def cluster(self, servers):
        return servers[0]

    def test_a_topics_schema_is_preselected(self, visit, cluster, servers):
        topic, page, held = topic_with(cluster), visit.page, []
        servers[1].register(f"{topic}-value", avro("Order", "id"))
        schema_id = servers[1].get(f"/subjects/{topic}-value/versions/1")["id"]
        dialog = opened(visit.open(f"/topics/{topic}"), "Produce record")
        expect(dialog.get_by_label("Value format")).to_have_value("schema")
        expect(dialog.get_by_label("Key format")).to_have_value("text")
        dialog.get_by_label("Value format").select_option("text")
        expect(dialog.get_by_text("This topic has a value schema")).to_be_visible()
        press(dialog, "Cancel")
        # The user is faster than the registry.
        page.route("**/api/subjects", lambda route: held.append(route))
        dialog = opened(page, "Produce record")
        dialog.get_by_label("Value", exact=True).fill('{"id": 1}')
        button(dialog, "Produce").click()
        held[0].continue_()
        expect(dialog).to_have_count(0)
        assert values_of(cluster, topic) == [framed(schema_id, b"\2")]

    def test_the_registrys_topic_is_internal(self, visit):
        expect(visit.open("/topics?q=_schemas").locator(".tbody .row").first).to_contain_text("internal")
        page = visit.open("/topics/_schemas")
        expect(page.get_by_role("button", name=re.compile("Produce|Add partitions"))).to_have_count(0)
        for action in ("Delete topic", "Empty topic", "Delete records"):
            dialog = opened(page, action)
            expect(dialog).to_contain_text("The schema registry loses every schema")
            press(dialog, "Cancel")


class TestLinks:
    def test_a_time_means_the_same_in_another_zone(self, visit, browser, cluster):
        noon_ms = 1_782_900_000_000  # 2026-07-01 12:00 in Berlin
        topic = topic_with(cluster, [b"before", b"at", b"after"], timestamps=[noon_ms - 1, noon_ms, noon_ms + 1])
        page = visit.open(f"/records?topic={topic}")
        page.get_by_label("Start").select_option("time")
        button(page, "Show").click()
        expect(page.locator(".note")).to_contain_text("Enter a time")
        page.get_by_label("Offset or time").fill("2026-07-01T12:00")
        turn(page, "Show")
        with Visit.of(browser, visit.console, zone="America/New_York") as other:
            other.page.goto(page.url)
            assert [row[4] for row in shown(other.page)] == [row[4] for row in shown(page)] == ["at", "after"]
            expect(other.page.get_by_label("Offset or time")).to_have_value(re.compile("^2026-07-01T06:00"))

    @pytest.mark.parametrize(
        ("start", "turns"), [("end", "Older"), ("end", "Older Older"), ("first", "Newer Newer Older")]
    )
    def test_a_later_page_has_the_same_records(self, visit, browser, cluster, start, turns):
        topic = cluster.create_topic(assignment=[(0,)] * 2)
        for partition in range(2):
            assert not wire.produce(cluster.brokers[0], topic, wire.batch([b"v"] * 125), partition=partition).error_code
        page = visit.open(f"/records?topic={topic}&start={start}")
        for name in turns.split():
            turn(page, name)
        write(cluster, topic, [b"later"] * 5)
        with Visit.of(browser, visit.console) as other:
            other.page.goto(page.url)
            assert shown(other.page)
            assert listed(other.page) == listed(page)
        turn(page, "Show")
        assert "page=" not in page.url


class TestSearch:
    def test_numbers_as_people_write_them_match_or_get_a_message(self, visit, cluster):
        topic = topic_with(cluster, [b'{"price": 0.25}', b'{"price": 999.5}'])
        page = visit.open(f"/records?topic={topic}&field=price > .5")
        assert [row[2] for row in shown(page)] == ["1"]
        for condition in ("> 999,5", "= 999,5", "> $999", "= $999"):
            page.get_by_label("JSON field").fill(f"price {condition}")
            button(page, "Show").click()
            expect(page.locator(".note")).to_contain_text(f"cannot compare numbers with {condition[2:]}")

    def test_a_full_page_says_that_there_is_more(self, visit, cluster):
        page = visit.open(f"/records?topic={topic_with(cluster, [b'hit'] * 195)}&text=hit")
        expect(page.locator(".said-found")).to_have_text(re.compile("^100 records found.*More to search: press Older"))
        turn(page, "Older")
        expect(page.locator(".said-found")).to_have_text("95 records found in 95 scanned, back to the oldest")
