"""A session that ends leads to the login form, also behind a TLS proxy."""

import os

import pytest
from playwright.sync_api import expect

from odradek.dev.ports import free_ports
from tests.console.running import console_of
from tests.console.steps import button, commit, opened, restart, stopped, topic_with, values_of
from tests.console.test_login import logged_in
from tests.console.tls_proxy import tls_proxy
from tests.console.visit import PHONE, Visit
from tests.support.cluster import HOST, Cluster, python_environment
from tests.support.sasl import USERS, sasl_settings

ADMIN = ("admin", "admin-secret")
AGING = """
import pathlib
from odradek.broker.console import sessions

expire = sessions.Sessions._expire


def age_and_expire(self):
    if (asked := pathlib.Path({path!r})).exists():
        field, limit = asked.read_text().split()
        asked.unlink()
        for each in self._sessions.values():
            setattr(each, field, getattr(each, field) - getattr(sessions, limit) - 1)
    expire(self)


sessions.Sessions._expire = age_and_expire
"""
"""Runs in the broker, and lets a test make its sessions older than a limit."""


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    port, sasl_port, http_port = free_ports(3)
    more = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS;User:admin",
        "odradek.http.port": str(http_port),
        "odradek.console.write": "true",
        "offsets.topic.num.partitions": "1",
    }
    directory = tmp_path_factory.mktemp("sessions")
    made = Cluster(["odradek"], directory, f"{zookeeper}/console-sessions", sasl_settings(port, sasl_port, **more))
    (broker,) = made.brokers
    broker.port, broker.address = port, f"{HOST}:{port}"
    (directory / "sitecustomize.py").write_text(AGING.format(path=str(broker.directory / "age")))
    broker.environment = {"PYTHONPATH": f"{directory}{os.pathsep}{python_environment()['PYTHONPATH']}"}
    try:
        made.start()
        yield made
    finally:
        made.kill()


def expect_login(page):
    expect(button(page, "Log in")).to_be_visible()
    expect(page.locator(".stat, .table, dialog")).to_have_count(0)


def log_out(page):
    """Waits for the reload, because Chromium can hang when a page is closed during one."""
    with page.expect_event("load"):
        button(page, "Log out").click()
    expect_login(page)


def log_in_again(page, name, password):
    page.get_by_label("Name").fill(name)
    page.get_by_label("Password").fill(password)
    button(page, "Log in").click()


def typed_record(visit, topic):
    logged_in(visit, *ADMIN)
    dialog = opened(visit.open(f"/topics/{topic}"), "Produce record")
    dialog.get_by_label("Value", exact=True).fill("typed")
    return dialog


def test_a_refusal_from_before_the_login_does_not_end_the_new_session(visit):
    page = logged_in(visit, *ADMIN)
    assert page.locator(".table").count() == 1
    assert page.locator(".login").count() == 0


def test_a_restart_asks_for_a_login_and_keeps_what_was_typed(visit, cluster):
    topic = topic_with(cluster)
    dialog = typed_record(visit, topic)
    restart(cluster)
    cluster.wait_topic(topic, 1)
    expect_login(visit.page)
    log_in_again(visit.page, *ADMIN)
    button(dialog, "Produce").click()
    expect(dialog).to_have_count(0)
    assert values_of(cluster, topic) == [b"typed"]


@pytest.mark.parametrize("address", ["/", "/internals", "/records"])
def test_a_logout_in_another_tab_shows_the_login_form(visit, address):
    page = logged_in(visit, *ADMIN)
    visit.open(address)
    other = page.context.new_page()
    other.goto(visit.console)
    log_out(other)
    expect_login(page)


@pytest.mark.parametrize("age", ["used_ms IDLE_MS", "made_ms LIFE_MS"])
def test_a_session_expires_and_the_next_user_gets_nothing_of_it(visit, cluster, age):
    page = typed_record(visit, topic_with(cluster)).page
    wish = cluster.brokers[0].directory / "wish"
    wish.write_text(age)
    wish.rename(wish.with_name("age"))
    expect_login(page)
    expect(page.get_by_text("Your session has ended.")).to_be_visible()
    log_in_again(page, "alice", USERS["alice"])
    expect(page.get_by_text("You are not authorized to describe this topic.")).to_be_visible()
    expect(page.get_by_role("dialog")).to_have_count(0)


def test_a_phone_can_log_out(browser, cluster):
    with Visit.of(browser, console_of(cluster), PHONE) as visit:
        page = logged_in(visit, *ADMIN)
        log_out(page)


@pytest.mark.parametrize("address", ["/groups/denied", "/transactions/denied"])
def test_a_denial_is_a_sentence(visit, cluster, address):
    commit(cluster, "denied", {topic_with(cluster): 0})
    page = logged_in(visit, "alice", USERS["alice"])
    page.goto(f"{visit.console}#{address}")
    expect(page.get_by_text("You are not authorized to do this: it needs an ACL on the")).to_be_visible()
    expect(page.locator("body[data-stale]")).to_have_count(0)


def test_the_console_works_behind_a_tls_proxy(browser, cluster, tmp_path):
    topic, port = topic_with(cluster), int(cluster.brokers[0].settings["odradek.http.port"])
    with tls_proxy(port, tmp_path) as console, Visit.of(browser, console) as visit:
        dialog, page = typed_record(visit, topic), visit.page
        assert [each["secure"] for each in page.context.cookies()] == [True]
        button(dialog, "Produce").click()
        expect(page.locator(".tbody .row")).to_contain_text("typed")
        visit.open("/internals").wait_for_selector("body[data-sample]", state="attached")
        with stopped(cluster, 0):
            expect(page.get_by_text("This broker does not respond. The figures are old")).to_be_visible()
        expect_login(page)
