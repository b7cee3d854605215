"""A button acts on what its form says now, and a preview holds only for the form and the group that it was made of."""

import pytest
from playwright.sync_api import expect

from odradek.client.admin.topics import add_partitions
from odradek.network.client.cluster_client import GROUP_COORDINATOR
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from tests.console.running import fresh_console
from tests.console.steps import button, commit, committed, opened, topic_with, values_of
from tests.console.test_liveness import newest
from tests.console.test_outcomes import lose_response, press, typed_record

NO_OFFSET = -1001


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    with fresh_console(tmp_path_factory.mktemp("forms"), f"{zookeeper}/console-forms") as made:
        yield made


class TestPreviews:
    @pytest.fixture
    def group(self, cluster):
        """Its name is that of its topic, where it has read 7 of 10 records."""
        topic = topic_with(cluster, [b"v"] * 10)
        commit(cluster, topic, {topic: 7})
        return topic

    @pytest.fixture
    def dialog(self, visit, group):
        return opened(visit.open(f"/groups/{group}"), "Reset offsets")

    @pytest.mark.parametrize("is_loading", [True, False])
    def test_a_change_of_the_form_voids_the_preview(self, page, cluster, group, dialog, is_loading):
        def choose_latest(route=None):
            dialog.get_by_label("Reset to").select_option("to_latest")
            if route:
                route.continue_()

        if is_loading:
            page.route("**/api/reset-offsets", choose_latest, times=1)
        with page.expect_response("**/api/reset-offsets"):
            button(dialog, "Preview").click()
        expect(button(dialog, "Preview")).to_be_enabled()
        if not is_loading:
            choose_latest()
        expect(button(dialog, "Set 1 offset")).to_have_count(0)
        expect(dialog).not_to_contain_text("7 → 0")
        press(dialog, "Preview", "7 → 10")
        press(dialog, "Set 1 offset")
        assert committed(cluster, group, group) == [10]

    def test_after_a_lost_response_nothing_says_that_nothing_has_changed(self, page, cluster, group, dialog):
        press(dialog, "Preview", "Nothing has changed yet.")
        lose_response(page, "reset-offsets")
        press(dialog, "Set 1 offset", "Outcome unknown")
        assert committed(cluster, group, group) == [0]
        expect(dialog).not_to_contain_text("Nothing has changed")
        dialog.get_by_label("Reset to").select_option("to_latest")
        press(dialog, "Preview", "0 → 10")
        expect(dialog).not_to_contain_text("Nothing has changed")
        expect(dialog).to_contain_text("The outcome of the earlier attempt is still unknown.")

    def test_a_deleted_group_does_not_come_back(self, cluster, group, dialog):
        press(dialog, "Preview", "7 → 0")
        with cluster.client() as client:
            response = client.call_coordinator(group, GROUP_COORDINATOR, DeleteGroupsRequest(groups_names=[group]))
        assert response.results[0].error_code == 0
        press(dialog, "Set 1 offset", "The group no longer exists")
        assert committed(cluster, group, group) == [NO_OFFSET]

    def test_a_group_that_has_moved_needs_a_new_preview(self, cluster, group, dialog):
        press(dialog, "Preview", "7 → 0")
        commit(cluster, group, {group: 9})
        press(dialog, "Set 1 offset", "has changed since the preview")
        assert committed(cluster, group, group) == [9]
        press(dialog, "Preview", "9 → 0")
        press(dialog, "Set 1 offset")
        assert committed(cluster, group, group) == [0]


def test_a_response_that_cannot_be_read_leaves_the_outcome_unknown(visit, cluster):
    topic = topic_with(cluster)
    dialog = typed_record(visit, topic)
    visit.page.route("**/api/produce-record", lambda route: route.fulfill(body=route.fetch().text()[:5]), times=1)
    press(dialog, "Produce", "Outcome unknown")
    for value in ("other", "once"):
        dialog.get_by_label("Value", exact=True).fill(value)
        expect(dialog).to_contain_text("A form with other values is sent as another change.")
    press(dialog, "Produce")
    assert values_of(cluster, topic) == [b"once"]


class TestRecordForm:
    def test_a_record_goes_to_the_topic_that_is_typed(self, visit, cluster):
        former, other = topic_with(cluster), topic_with(cluster)
        page = visit.open(f"/records?topic={former}")
        page.locator(".record-form [name=topic]").fill(other)
        dialog = opened(page, "Produce record")
        dialog.get_by_label("Value", exact=True).fill("typed")
        press(dialog, "Produce")
        assert (values_of(cluster, former), values_of(cluster, other)) == ([], [b"typed"])
        expect(newest(page)).to_have_text("typed")

    def test_older_does_not_page_through_the_former_topic(self, visit, cluster):
        former, other = topic_with(cluster, [b"former"] * 150), topic_with(cluster, [b"other"])
        page = visit.open(f"/records?topic={former}")
        page.locator(".record-form [name=topic]").fill(other)
        button(page, "Older").click()
        expect(newest(page)).to_have_text("other")

    def test_spaces_around_a_search_do_not_count(self, visit, cluster):
        page = visit.open(f"/records?topic={topic_with(cluster, [b'paid', b'open'])}")
        page.get_by_label("Value contains").fill("paid ")
        button(page, "Show").click()
        expect(page.locator(".said-found")).to_contain_text("1 record found in 2 scanned")

    def test_the_menu_gains_new_partitions_and_keeps_its_choice(self, visit, cluster):
        topic = cluster.create_topic(partitions=2)
        menu = visit.open(f"/records?topic={topic}&partition=1").locator(".record-form [name=partition]")
        with cluster.client() as client:
            add_partitions(client, topic, 4)
        expect(menu.locator("option")).to_have_text(["All", "0", "1", "2", "3"])
        expect(menu).to_have_value("1")
