"""An upload keeps the parts that are done."""

from collections import Counter
from contextlib import suppress
from types import SimpleNamespace

import pytest

from odradek.broker.tiering.retries import Retries
from odradek.log.remote.store.interface import StoreError
from tests.unit.log.remote.replicas import values


@pytest.mark.parametrize("fault", ["fail", "lose_response", "delay"])
@pytest.mark.parametrize("every", [2, 3, 5])
def test_a_store_that_fails_every_few_writes_gets_each_object_about_once(replica, fault, every):
    leader = replica().lead(0).upload().write(40)
    store, puts = leader.store, []

    def before(operation, key):
        if operation == "put" and key.endswith(".log"):
            puts.append(key)
            if len(puts) % every == 0:
                getattr(store, fault)("put")

    store.before = before
    for _ in range(10):
        with suppress(StoreError):
            leader.upload()
    store.land()
    assert (leader.remote_values(), leader.unlisted()) == (values(0, 0, 40), [])
    assert (len(set(puts)), len(puts)) == (10, 10 + 9 // (every - 1))


@pytest.mark.parametrize("fault", ["fail", "lose_response", "delay"])
@pytest.mark.parametrize("text", ["/index", "/snapshot", "manifests/"])
def test_no_part_is_sent_again_after_a_later_failure(replica, fault, text):
    leader = replica().lead(0).upload().write(20)
    getattr(leader.store, fault)("replace" if text == "manifests/" else "put", text)
    with pytest.raises(StoreError):
        leader.upload()
    leader.upload().store.land()
    parts = Counter(key for operation, key in leader.store.requests if operation == "put" and key.endswith(".log"))
    assert (list(parts.values()), leader.remote_values(), leader.unlisted()) == ([1] * 5, values(0, 0, 20), [])


@pytest.mark.parametrize("change", ["start", "no copies"])
def test_the_parts_go_if_the_upload_cannot_continue(replica, change):
    leader = replica().lead(0).upload().write(20)
    leader.store.fail("put", "00002.log")
    with pytest.raises(StoreError):
        leader.upload()
    if change == "start":
        leader.log.offsets.maybe_increment_log_start_offset(7, "test")
    else:
        leader.configure(remote_log_copy_disable=True)
    leader.upload().upload()
    assert (leader.remote_values(), leader.unlisted()) == (values(0, 7, 20) if change == "start" else [], [])


def test_the_backoff_doubles_only_without_progress():
    settings = SimpleNamespace(task_interval_ms=9000, retry_backoff_ms=100, retry_backoff_max_ms=500)
    retries, delays = Retries("the task", lambda: settings), []
    for has_progressed in (False, False, False, False, True, True, False):
        with retries.attempt():
            if has_progressed:
                retries.progressed()
            raise StoreError("SlowDown")
        delays.append(retries.delay_ms)
    assert delays == [100, 200, 400, 500, 100, 100, 200]
