"""The console of `odradek dev`: writable, with its faults, and JSON as people read it."""

import json
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from playwright.sync_api import expect

from tests.console.test_views import rows, stat
from tests.console.visit import Visit
from tests.support.commands import run

STORED = r'{"name":"M\u00fcller","status":"paid","id":12345678901234567890123,'
STORED += r'"items":[{"price":1.50,"gift":null}],"tags":[],"note":"<b>\u202e\n"}'
SHOWN = r"""{
  "name": "Müller",
  "status": "paid",
  "id": 12345678901234567890123,
  "items": [
    {
      "price": 1.50,
      "gift": null
    }
  ],
  "tags": [],
  "note": "<b>\u202e\n"
}"""


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        for name in ("XDG_STATE_HOME", "XDG_CONFIG_HOME"):
            patch.setenv(name, str(tmp_path_factory.mktemp("state")))
        assert run("dev", "-d", "--brokers", "1", "--port", "0", "--no-registry", "--topic", "names:2").code == 0
        try:
            assert run("produce", "names", stdin=f"{STORED}\n{{}}\nplain\n".encode()).code == 0
            yield run("dev", "status", "--json").json[0]["console"]
        finally:
            assert run("dev", "stop").code == 0


@pytest.fixture
def visit(browser, console):
    with Visit.of(browser, console) as made:
        yield made


def test_json_is_found_shown_folded_and_copied_as_people_read_it(visit):
    visit.page.context.grant_permissions(["clipboard-read", "clipboard-write"])
    page = visit.open("/records?topic=names")
    for wanted, found in (("Müller", 1), ('"status":  "open"', 0), ('"status": "paid"', 1)):
        page.get_by_label("Value contains").fill(wanted)
        page.get_by_label("Value contains").press("Enter")
        expect(page.locator(".said-found")).to_contain_text(f"{found} record")
    page.get_by_text('{"name":"Müller"').click()
    content = page.locator(".detail .content")
    assert content.text_content() == SHOWN
    assert content.locator(".json-number").all_text_contents() == ["12345678901234567890123", "1.50"]
    content.get_by_label("Fold").nth(1).click()
    expect(content.get_by_text("1.50")).to_be_hidden()
    page.get_by_label("Copy the value").click()
    expect(page.get_by_text("Value copied.")).to_be_visible()
    assert page.evaluate("navigator.clipboard.readText()") == SHOWN


def test_topics_have_record_counts_and_can_be_created_only_from_the_page(visit, console):
    page = visit.open("/topics")
    expect(page.get_by_title("End offsets minus first offsets")).to_have_text("3")
    expect(page.get_by_role("button", name="Create topic")).to_be_visible()
    foreign = Request(f"{console}api/create-topic", json.dumps({"name": "t"}).encode(), {"Origin": "http://other.test"})
    with pytest.raises(HTTPError) as refusal:
        urlopen(foreign, timeout=30)
    with refusal.value:
        assert refusal.value.code in (401, 403)


def test_a_total_that_lacks_a_part_says_so(visit):
    partial = {"topics": {"names": 2}, "partial": ["names"]}
    visit.page.route("**/api/record-counts*", lambda route: route.fulfill(json=partial))
    expect(visit.open("/topics").get_by_title("End offsets minus first offsets")).to_have_text("≥ 2")
    sizes = {"topics": {}, "partial": [], "brokers": {"0": 5}, "partial_brokers": [0], "silent": {}}
    visit.page.route("**/api/sizes*", lambda route: route.fulfill(json=sizes))
    expect(visit.open("/").get_by_text("≥ 5")).to_be_visible()


def test_the_overview_lists_active_faults(visit):
    assert run("dev", "faults", "add", "Fetch", "--delay", "1", "--always").code == 0
    notice = visit.open("/").get_by_text("Fetch, delay=1.0, times=None")
    expect(notice).to_be_visible()
    assert run("dev", "faults", "clear").code == 0
    expect(notice).to_be_hidden()


def test_faults_are_added_and_cleared(visit):
    page = visit.open("/")
    page.get_by_role("button", name="Add fault").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("API", exact=True).fill("Produce")
    dialog.get_by_label("Error", exact=True).fill("INVALID_RECOR")
    dialog.get_by_label("Requests to hit").fill("")
    dialog.get_by_role("button", name="Add").click()
    expect(dialog.get_by_text("did you mean INVALID_RECORD?")).to_be_visible()
    dialog.get_by_label("Error", exact=True).fill("INVALID_RECORD")
    dialog.get_by_role("button", name="Add").click()
    notice = page.get_by_text("Produce, error='INVALID_RECORD', times=None")
    expect(notice).to_be_visible()
    assert run("produce", "names", stdin=b"a\n").code == 1
    page.get_by_role("button", name="Clear faults").click()
    expect(notice).to_be_hidden()
    assert run("dev", "faults", "list", "--json").json == []


def test_the_lag_counts_partitions_without_a_commit_and_no_deleted_records(visit):
    assert run("topics", "create", "behind", "-p", "3").code == 0
    for partition in "012":
        assert run("produce", "behind", "--partition", partition, stdin=b"a\n" * 10).code == 0
    assert run("groups", "reset-offsets", "g", "--topic", "behind:0,1", "--to-offset", "3", "--execute").code == 0
    page = visit.open("/topics/behind")
    page.get_by_role("button", name="Delete records").click()
    page.get_by_label("Before offset").fill("5")
    page.get_by_label("Type the topic name").fill("behind")
    page.get_by_role("dialog").get_by_role("button", name="Delete records").click()
    expect(page.get_by_text("now starts at offset 5.")).to_be_visible()
    assert stat(visit.open("/groups/g"), "Lag") == str(5 + 7 + 10)
    assert rows(visit.open("/topics/behind?tab=consumers"), "Consumers")[0][-1] == "22"
    expect(visit.open("/groups").locator(".tbody .row .td").last).to_have_text("22")
