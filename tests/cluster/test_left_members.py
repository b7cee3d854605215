"""A failed test's report names the group members that earlier tests have left behind."""

import re

import pytest

from tests.cluster.test_pytest_plugin import run_pytest

HEAD = """
import time
import pytest
from confluent_kafka import Consumer

OPEN = []

def join(kafka, group, name, seconds=60, **config):
    kafka.produce("orders", "one")
    consumer = Consumer({**kafka.client_config, "group.id": group, "client.id": name, **config})
    OPEN.append(consumer)
    consumer.subscribe(["orders"])
    deadline = time.monotonic() + seconds
    while not consumer.assignment() and time.monotonic() < deadline:
        consumer.poll(0.05)
    assert consumer.assignment()
    return consumer
"""
OWN_CLUSTER = """
from odradek.testing import KafkaContainer

@pytest.fixture(scope="session")
def kafka():
    with KafkaContainer() as container:
        yield container.cluster
"""
TESTS = """
@pytest.fixture(scope="session")
def service(kafka):
    return join(kafka, "service", "kept")

def test_tidy(kafka, service):
    join(kafka, "tidy", "closed").close()

def test_first(kafka):
    first = join(kafka, "billing", "first", **CONFIG)
    open("member", "w").write(first.memberid())
    raise RuntimeError

def test_passing(kafka):
    join(kafka, "other", "bystander")

def test_second(kafka):
    join(kafka, "billing", "second", 3, **CONFIG)
    raise RuntimeError
"""


def reports(shown):
    parts = re.split(r"_+ (test_\w+) _+\n", shown)
    return {
        name: re.findall(r"^Group .*", text, re.MULTILINE) for name, text in zip(parts[1::2], parts[2::2], strict=True)
    }


@pytest.mark.parametrize(
    ("protocol", "fixture"), [("classic", ""), ("consumer", OWN_CLUSTER)], ids=["kafka", "container"]
)
def test_the_member_and_its_test_are_named(tmp_path, protocol, fixture):
    source = f"{HEAD}{fixture}\nCONFIG = {{'group.protocol': {protocol!r}}}\n{TESTS}"
    found = reports(run_pytest(tmp_path, source, passes=False))
    assert found["test_first"] == []
    [guilty] = found["test_second"]
    member = (tmp_path / "member").read_text()
    assert guilty.startswith(
        f"Group billing still had the member {member}, which joined during test_it.py::test_first. It"
    )


def test_an_application_that_a_fixture_starts_in_a_thread_is_not_blamed_on_a_test(tmp_path):
    source = f"""{HEAD}
import threading

@pytest.fixture(scope="session")
def application(kafka):
    is_connecting = threading.Event()
    thread = threading.Thread(target=lambda: is_connecting.wait() and join(kafka, "service", "application"))
    thread.start()
    yield is_connecting
    thread.join()

def test_innocent(kafka, application):
    application.set()
    while not (OPEN and OPEN[0].assignment()):
        time.sleep(0.05)

def test_unrelated(kafka, application):
    join(kafka, "other", "own")
    raise RuntimeError
"""
    assert reports(run_pytest(tmp_path, source, passes=False)) == {"test_unrelated": []}


def test_workers_that_share_a_cluster_name_only_a_member_in_the_way(tmp_path):
    source = f"{HEAD}\nCONFIG = {{}}\n{TESTS}"
    [guilty] = reports(run_pytest(tmp_path, source, "-n2", "--dist=loadfile", passes=False))["test_second"]
    assert re.match(r"Group billing .* first-\S+, which joined during an earlier test, or one of another", guilty)


def test_a_member_that_leaves_during_the_failed_test_is_named(tmp_path):
    source = f"""{HEAD}
def test_first(kafka):
    join(kafka, "billing", "first", **{{"session.timeout.ms": 6000, "max.poll.interval.ms": 6000}})

def test_second(kafka):
    join(kafka, "billing", "second").close()
    raise RuntimeError

def test_third(kafka):
    raise RuntimeError
"""
    found = reports(run_pytest(tmp_path, source, passes=False))
    assert (["member first-" in each for each in found["test_second"]], found["test_third"]) == ([True], [])
