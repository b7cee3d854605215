"""A page shows nothing that is not so, and makes no change that was not confirmed."""

import re

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from odradek.log.records.record import BatchBuilder
from tests.console.running import console_of, fresh_console
from tests.console.steps import button, commit, committed, opened, stopped, topic_with, write
from tests.console.test_liveness import newest
from tests.console.test_views import rows, stat
from tests.console.visit import Visit
from tests.support import wire
from tests.support.schema_registries import framed

OVERRIDE = "\u202e"
DAVID = "\u05d3\u05d5\u05d3"
# Whether the word reads from right to left, and 100 and 200 follow it as in English.
_IS_DRAWN_IN_ORDER = """(element) => {
    const boxes = [];
    const walker = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
        for (const { index } of walker.currentNode.data.matchAll(/[12]|[\\u0590-\\u06ff]/g)) {
            const range = new Range();
            range.setStart(walker.currentNode, index);
            range.setEnd(walker.currentNode, index + 1);
            boxes.push(range.getBoundingClientRect());
        }
    }
    const [first, , last, hundred, twoHundred] = boxes;
    const precedes = (a, b) => (a.bottom <= b.top + 2 ? true : b.bottom > a.top + 2 && a.left < b.left);
    return precedes(last, first) && precedes(first, hundred) && precedes(hundred, twoHundred);
}"""


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    """Its registry is stopped."""
    settings = {"odradek.console.schema.registry.url": f"http://127.0.0.1:{free_ports(1)[0]}"}
    with fresh_console(tmp_path_factory.mktemp("wrong"), f"{zookeeper}/console-wrong", settings) as made:
        yield made


def test_a_changed_config_is_refused_in_plain_words(visit, cluster):
    page = visit.open(f"/topics/{topic_with(cluster)}?tab=configs&q=retention.ms")
    button(page.locator(".row", has=page.get_by_text("retention.ms", exact=True)), "Change").click()
    page.get_by_label("Value").fill("7d")
    page.keyboard.press("Enter")
    plain = 'retention.ms must be a whole number, not "7d". It counts milliseconds: for 7d, enter 604800000.'
    expect(page.locator("dialog .problem")).to_have_text(f"■{plain} (INVALID_CONFIG)")


@pytest.mark.parametrize("form", ["amount {}1250", '{{"amount": "{}1250"}}'])
@pytest.mark.parametrize("control", [OVERRIDE, "\u2067", "\u200f"])
def test_no_character_reverses_what_is_shown(visit, cluster, form, control):
    topic, text, builder = topic_with(cluster), form.format(control), BatchBuilder()
    builder.append(wire.now_ms(), text.encode(), text.encode(), [(text, text.encode())])
    assert wire.produce(cluster.brokers[0], topic, builder.build()).error_code == 0
    page = visit.open(f"/records?topic={topic}&record=0-0")
    expect(page.locator(".detail")).to_be_visible()
    shown = page.locator("main").text_content()
    assert control not in shown
    assert shown.count(f"\\u{ord(control):04x}1250") == 6


@pytest.mark.parametrize(
    "text", [f'{{"row": ["{DAVID}", 100, 200]}}', f"{DAVID},100,200", "\u0639\u0644\u064a 100 200"], ids=ascii
)
def test_a_word_from_right_to_left_moves_nothing_after_it(visit, cluster, text):
    topic, builder = topic_with(cluster), BatchBuilder()
    builder.append(wire.now_ms(), None, text.encode(), [("h", text.encode())])
    assert wire.produce(cluster.brokers[0], topic, builder.build()).error_code == 0
    page = visit.open(f"/records?topic={topic}&record=0-0")
    for place in (".tbody .td:last-child", ".detail pre", ".detail dd"):
        assert page.locator(place).evaluate(_IS_DRAWN_IN_ORDER), place
    assert page.locator(".tbody .td:last-child").text_content() == text
    commit(cluster, text, {topic: 0})
    visit.open(f"/topics/{topic}?tab=consumers")
    assert page.locator(".tbody .name").evaluate(_IS_DRAWN_IN_ORDER)
    page.locator(".tbody .name").click()
    assert page.locator("h1", has_text="200").evaluate(_IS_DRAWN_IN_ORDER)


def test_every_broker_shows_the_controllers_epoch(browser, cluster):
    epochs = set()
    for number in range(2):
        with Visit.of(browser, console_of(cluster, number)) as other:
            epochs.add(stat(other.open("/internals/controller"), "Epoch"))
    assert len(epochs) == 1
    assert epochs != {"0"}


@pytest.mark.parametrize("name", ["constructor", "__proto__", "valueOf"])
def test_names_that_every_object_has_mean_nothing_in_an_address(visit, cluster, name):
    topic = topic_with(cluster)
    expect(visit.open(f"/internals/{name}").get_by_text("Where the time goes")).to_be_visible()
    for view in ("partitions", "topics"):
        page = visit.open(f"/{view}?q={topic}&kind={name}&sort={name}")
        expect(page.locator(".tbody .name")).to_have_text([topic])


def test_no_character_reverses_a_name(visit, cluster):
    commit(cluster, f"pay{OVERRIDE}1250", {topic_with(cluster): 0})
    page = visit.open("/groups?q=1250")
    page.get_by_role("link", name="pay\\u202e1250").click()
    expect(page.get_by_role("heading", level=1)).to_have_text("pay\\u202e1250")
    expect(page).to_have_title("pay\\u202e1250 · Odradek")


@pytest.mark.parametrize("search", ["text=1250", "field=amount=1250"])
def test_records_that_need_a_stopped_registry_are_not_searched(visit, cluster, search):
    topic = topic_with(cluster, [framed(1, b"\xc4\x13")] * 3)
    page = visit.open(f"/records?topic={topic}&{search}")
    expect(page.locator(".tblank")).to_contain_text("Nothing was searched")
    expect(page.locator(".note", has_text="not searched")).to_contain_text("3 records")
    expect(page.locator(".note", has_text="schema registry")).to_be_visible()


@pytest.mark.parametrize("is_reading", [False, True])
def test_live_drops_deleted_records_and_exports_the_rest(visit, cluster, is_reading):
    topic = topic_with(cluster, [b"%d" % number for number in range(5)])
    page = visit.open(f"/records?topic={topic}&live=1{'&record=0-4' * is_reading}")
    deleted = {"topic": topic, "partition": 0, "before": 3, "confirm": topic}
    page.evaluate("(body) => import('./lib/api.js').then((api) => api.post('delete-records', body))", deleted)
    expect(page.locator(".tbody .row")).to_have_count(2)
    with page.expect_download() as download:
        button(page, "Export").click()
    assert len(download.value.path().read_text().splitlines()) == 2


@pytest.mark.parametrize(("field", "typed"), [("topic", None), ("text", "b")])
def test_live_follows_what_is_typed(visit, cluster, field, typed):
    former, other = topic_with(cluster, [b"b", b"a"]), topic_with(cluster, [b"b"])
    page = visit.open(f"/records?topic={former}")
    page.locator(f".record-form [name={field}]").fill(typed or other)
    button(page, "Live").click()
    expect(newest(page)).to_have_text("b")
    write(cluster, former if typed else other, [b"b again"])
    expect(newest(page)).to_have_text("b again")


def test_live_catches_up_with_what_has_arrived_while_a_record_was_read(visit, cluster):
    topic = topic_with(cluster, [b"first"])
    page = visit.open(f"/records?topic={topic}&live=1&record=0-0")
    write(cluster, topic, [b"%d" % number for number in range(700)])
    expect(page.locator(".said-found")).to_contain_text("it is 700 offsets behind")
    button(page, "Go on").click()
    expect(newest(page)).to_have_text("699")
    expect(page.locator(".said-found")).to_have_text("701 records of 701 offsets")


def test_a_stopped_broker_and_one_that_never_was(visit, cluster):
    topic = cluster.create_topic(assignment=[(1, 0)])
    assert wire.produce(cluster.brokers[1], topic, wire.batch([b"v"] * 1234), acks=-1).error_code == 0
    with stopped(cluster, 1):
        page = visit.open("/internals/replication")
        expect(page.locator(".trail-row", has_text=topic).locator(".num")).to_have_text("▲out of sync, lag unknown")

        expect(visit.open("/brokers/1").locator(".note")).to_have_text("■Broker 1 is offline.")
        expect(page.locator("main")).not_to_contain_text(re.compile("no broker", re.IGNORECASE))
        for number in ("99", "x"):
            expect(visit.open(f"/brokers/{number}").locator(".empty")).to_contain_text("There is no such broker.")

        visit.open().locator(".stat", has_text="Under-replicated").get_by_role("link").click()
        expect(page.get_by_label("Which partitions")).to_have_value("behind")
        assert topic in [row[0] for row in rows(page, "Partitions")]


def test_the_enter_key_only_previews_a_reset(visit, cluster):
    topic = cluster.create_topic(partitions=120)
    commit(cluster, topic, {topic: 5})
    page = visit.open(f"/groups/{topic}")
    dialog = opened(page, "Reset offsets")
    dialog.get_by_label("Topic").focus()
    for _ in range(3):
        with page.expect_response("**/api/reset-offsets"):
            page.keyboard.press("Enter")
        expect(dialog.get_by_text("Nothing has changed yet")).to_be_in_viewport(ratio=1)
    assert committed(cluster, topic, topic) == [5]
    button(dialog, "Set 120 offsets").click()
    expect(dialog).to_have_count(0)
    assert committed(cluster, topic, topic) == [0]
