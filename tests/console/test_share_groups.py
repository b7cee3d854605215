"""Share groups in the console, on one broker."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from tests.console.content import HARM
from tests.console.test_views import rows, stat
from tests.support import wire
from tests.support.commands import run
from tests.support.kafka4 import running_kafka4
from tests.support.polling import eventually
from tests.support.share_member import ACCEPT, ShareMember


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    settings = {"odradek.http.port": str(free_ports(1)[0]), "odradek.console.write": "true"}
    with running_kafka4("odradek", tmp_path_factory.mktemp("shares"), f"{zookeeper}/console-shares", settings) as made:
        yield made


def test_a_share_group_in_every_view(cluster, visit):
    page = visit.open("/internals/waiting")
    expect(page.get_by_role("heading", name="Fetch", exact=True)).to_be_visible()
    expect(page.get_by_role("heading", name="ShareFetch")).to_have_count(0)
    broker, topic = cluster.brokers[0], cluster.create_topic()
    wire.produce(broker, topic, wire.batch([b"job"] * 10))
    start = ("--share", "--topic", topic, "--to-earliest", "--execute", "-b", cluster.bootstrap)
    assert run("groups", "reset-offsets", HARM, *start).code == 0
    member = ShareMember(broker, HARM, topic)
    member.acquire()
    assert member.acknowledge((0, 2, ACCEPT), (5, 6, ACCEPT)) == 0
    expect(page.get_by_role("heading", name="ShareFetch")).to_be_visible()

    visit.open(f"/topics/{topic}?tab=consumers")
    assert rows(page, "Consumers") == [[f"share{HARM}", "●Stable", "1", "1 of 1", "5"]]
    visit.open("/groups")
    eventually(lambda: rows(page, "Groups") == [[HARM, "●Stable", "share", "0", "1", "5"]], "the group with its lag")
    page.get_by_role("link", name=HARM).click()
    assert rows(page, "Members") == [["share", member.id, "/127.0.0.1", f"{topic} (0)", "1"]]
    ((*offsets, age, members),) = rows(page, "Offsets")
    assert (offsets, age.endswith("s"), members) == ([topic, "0", "3", "10", "5"], True, "1")
    expect(page.get_by_role("columnheader", name="Start offset")).to_be_visible()
    assert stat(page, "Lag") == "5"

    page.get_by_role("button", name="Reset offsets").click()
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name="Preview").click()
    expect(dialog).to_contain_text("stop its consumers")
    member.leave()
    dialog.get_by_role("button", name="Preview").click()
    expect(dialog.locator(".facts dd")).to_have_text("3 → 0")
    dialog.get_by_role("button", name="Set 1 offset").click()
    eventually(lambda: rows(page, "Offsets")[0][:5] == [topic, "0", "0", "10", "10"], "the new start offset")
    assert rows(page, "Offsets")[0][6] == "0"
    assert page.title() != "run"
