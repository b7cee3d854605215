"""What a table's row does belongs to that row, wherever it has moved, and every row can be reached and read."""

import urllib.parse

import pytest
from playwright.sync_api import expect

from odradek.broker.admin.configs import TOPIC_RESOURCE
from odradek.dev.ports import free_ports
from tests.console.content import OPEN_TRANSACTION
from tests.console.running import console_of, running_console
from tests.console.steps import button, commit, topic_with
from tests.console.visit import PHONE, Visit
from tests.support.paths import ROOT
from tests.support.registry import Rest, avro, running_registry

_MOVE_TO = """(body, index) => new Promise((done) => {
    const height = parseFloat(getComputedStyle(body).getPropertyValue("--row"));
    body.scrollTop = index * height;
    requestAnimationFrame(() => requestAnimationFrame(done));
})"""
# Notes where a click would lead, and stays.
_WATCH = """() => navigation.addEventListener("navigate", (event) => {
    if (event.navigationType !== "push") return;
    window.led = new URL(event.destination.url).hash;
    event.preventDefault();
})"""
_REFRESH = "import('./lib/live.js').then((live) => live.refresh())"


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    directory, [port] = tmp_path_factory.mktemp("rows"), free_ports(1)
    settings = {"odradek.console.schema.registry.url": f"http://127.0.0.1:{port}"}
    with (
        running_console(directory, f"{zookeeper}/console-rows", settings) as made,
        running_registry(made.bootstrap, directory / "registry", port=port) as registry,
    ):
        for subject in ("orders-value", "clicks-value", "orders-key"):
            Rest(registry.url).register(subject, avro("Order", "id"))
        commit(made, "audit", {"orders": 1, "clicks": 2})
        yield made


def led_to(page, place):
    """The address to which a click leads."""
    page.evaluate("window.led = null")
    place.click()
    return urllib.parse.unquote_plus(page.evaluate("window.led") or "")


def leads(address, by_link=False):
    """Checks that a row, and its link if it has one, lead to the address that its cells fill in."""

    def check(page, row, cells):
        wanted, links = address.format(*cells), row.locator(".td").first.locator("a")
        places = [*links.all(), *([] if by_link else [row.locator(".td").last])]
        assert places
        assert [led_to(page, each) for each in places] == [wanted] * len(places)

    return check


def opens_its_record(page, row, cells):
    row.locator(".td").nth(1).click()
    expect(page.locator(".detail h2")).to_have_text(f"Offset {cells[2]}")
    expect(page.locator(".detail-head")).to_contain_text(f"Partition {cells[1]}")
    page.keyboard.press("Escape")


def changes_its_key(page, row, cells):
    button(row, "Change").click()
    dialog = page.get_by_role("dialog")
    assert (dialog.locator("h2").inner_text(), dialog.get_by_label("Value").input_value()) == tuple(cells[:2])
    button(dialog, "Cancel").click()


# A table's file, address and label, a filter that moves its rows, and the check of a row.
TABLES = [
    ("overview.js", "/", "Brokers", None, leads("#/brokers/{0[7]}")),
    ("topics/topics.js", "/topics", "Topics", "i", leads("#/topics/{0}")),
    ("topics/partitions.js", "/partitions", "Partitions", "ts", leads("#/topics/{0}?tab=partitions")),
    (
        "topics/topic.js",
        "/topics/clicks?tab=partitions",
        "Partitions",
        None,
        leads("#/records?topic=clicks&partition={0}&start=end"),
    ),
    ("topics/consumers.js", "/topics/orders?tab=consumers", "Consumers", None, leads("#/groups/{0}")),
    (
        "records/newest.js",
        "/topics/hostile",
        "Newest records",
        None,
        leads("#/records?topic=hostile&record={1}-{2}"),
    ),
    ("records/records.js", "/records?topic=hostile", "Records", None, opens_its_record),
    ("configs.js", "/topics/orders?tab=configs", "Configuration", "segment", changes_its_key),
    ("groups.js", "/groups", "Groups", "bill", leads("#/groups/{0}")),
    ("group.js", "/groups/audit", "Offsets", None, leads("#/topics/{0}", by_link=True)),
    ("transactions.js", "/transactions", "Transactions", "-2", leads("#/transactions/{0}")),
    (
        "transaction.js",
        f"/transactions/{OPEN_TRANSACTION}",
        "Partitions in the transaction",
        None,
        leads("#/topics/{0}", by_link=True),
    ),
    ("subjects.js", "/schemas", "Subjects", "orders", leads("#/schemas/{0}")),
]
WITHOUT_ACTIONS = {"access.js", "clients.js"}


def test_all_tables_are_listed():
    views = ROOT / "broker" / "console" / "static" / "views"
    found = {path.relative_to(views).as_posix() for path in views.rglob("*.js") if "new Table(" in path.read_text()}
    assert found == {each[0] for each in TABLES} | WITHOUT_ACTIONS


@pytest.mark.parametrize(
    ("address", "label", "word", "check"), [each[1:] for each in TABLES], ids=[each[0] for each in TABLES]
)
def test_every_row_acts_for_itself_after_sorting_filtering_and_a_refresh(visit, address, label, word, check):
    page = visit.open(address)
    page.evaluate(_WATCH)
    table = page.get_by_role("table", name=label, exact=True)

    def check_rows():
        table.locator(".tbody .row").first.wait_for()
        for index in range(int(table.locator(".tspace").get_attribute("aria-rowcount"))):
            table.locator(".tbody").evaluate(_MOVE_TO, index)
            row = table.locator(f'.row[data-index="{index}"]')
            check(page, row, row.locator(".td").all_text_contents())

    table.locator(".tbody .row").first.wait_for()
    for header in table.locator(".thead button").all()[:1]:
        header.dblclick()
    check_rows()
    if word:
        before = table.locator(".tspace").get_attribute("aria-rowcount")
        page.locator("[data-filter]").fill(word)
        expect(table.locator(".tspace")).not_to_have_attribute("aria-rowcount", before)
    page.evaluate(_REFRESH)
    check_rows()


def test_a_change_sets_its_own_key_after_another_has_moved_the_rows(visit, cluster):
    topic = topic_with(cluster)
    page = visit.open(f"/topics/{topic}?tab=configs")

    def row(key):
        return page.locator(".tbody .row", has=page.get_by_text(key, exact=True))

    for key, value in (("retention.ms", "86400000"), ("retention.bytes", "1000000")):
        button(row(key), "Change").click()
        page.get_by_label("Value").fill(value)
        page.keyboard.press("Enter")
        expect(row(key)).to_have_text(f"{key}{value}topicChange")
    expect(row("retention.ms")).to_have_text("retention.ms86400000topicChange")


def test_the_view_follows_the_keyboard_through_a_long_table(visit):
    page = visit.open("/brokers/0")
    page.locator(".tbody").focus()
    for key, presses in (("ArrowDown", 40), ("PageDown", 1), ("End", 1), ("PageUp", 1), ("Home", 1)):
        for _ in range(presses):
            page.keyboard.press(key)
        expect(page.locator(".row.here")).to_be_in_viewport(ratio=0.9, timeout=5000)
        if key == "PageDown":
            assert 45 < int(page.locator(".row.here").get_attribute("data-index")) < 65


@pytest.mark.parametrize("address", ["/brokers/0", "/topics/orders?tab=configs"])
def test_a_phone_shows_whole_keys_and_values(browser, cluster, address):
    cluster.alter_configs(TOPIC_RESOURCE, "orders", {"retention.ms": str(2**63 - 1)})
    with Visit.of(browser, console_of(cluster), PHONE) as visit:
        cells = visit.open(address).get_by_role("table", name="Configuration").locator(".td")
        assert cells.count() > 60
        is_cut = "(cell) => cell.scrollWidth > cell.clientWidth || cell.offsetHeight > cell.parentElement.offsetHeight"
        assert cells.evaluate_all(f"(cells) => cells.filter({is_cut}).map((cell) => cell.textContent)") == []
