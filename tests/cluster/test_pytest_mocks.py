"""A test's mocks do not reach what the plugin does by itself."""

import pytest

from tests.cluster.test_pytest_plugin import run_pytest

MOCKS = {
    "json": "json.dumps json.dump json.loads json.load json.JSONEncoder json.JSONDecoder",
    "clock": "time.monotonic time.monotonic_ns time.time_ns time.clock_gettime_ns time.sleep",
    "randomness": "secrets.token_hex secrets.token_bytes os.urandom random._urandom random.random uuid.uuid4",
}
HEAD = """
import contextlib, sys
from unittest import mock
import pytest

@contextlib.contextmanager
def mocks(**behaviour):
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(mock.patch(each, **behaviour)) for each in TARGETS]

@pytest.fixture
def mocked(request):
    with mocks(**getattr(request, "param", {})) as made:
        yield made
"""
FAILURES = """
def test_first(kafka):
    pass

@pytest.mark.parametrize("mocked", [{}, {"return_value": "{"}, {"side_effect": TypeError}], indirect=True)
def test_fails(kafka, mocked):
    raise RuntimeError

def test_last(kafka, kafka_topic):
    kafka.produce(kafka_topic, "a")
    assert len(kafka.consume(kafka_topic)) == 1
"""
FIRST_USE = """
def test_every_fixture_starts_under_the_mocks(mocked, request):
    for each in mocked:
        each.reset_mock()
    kafka, topic = request.getfixturevalue("kafka"), request.getfixturevalue("kafka_topic")
    assert kafka.consume(topic) == []
    with pytest.raises(TimeoutError):
        kafka.wait_for_assignment("nobody", timeout=0.1)

def test_no_mock_was_kept(kafka, kafka_topic):
    ours = [module for name, module in sys.modules.items() if name.startswith("odradek")]
    values = [each for module in ours for each in vars(module).values()]
    values += [getattr(each, name, None) for each in values if isinstance(each, type) for name in vars(each)]
    assert [each for each in values if isinstance(each, mock.Mock)] == []
    kafka.produce(kafka_topic, "a")
    with pytest.raises(TimeoutError):
        kafka.consume(kafka_topic, 2, timeout=0.1)
"""


def run(tmp_path, targets, tests, *arguments, passes):
    source = f"TARGETS = {targets.split()}\n{HEAD}{tests}"
    return run_pytest(tmp_path, source, "--timeout=60", *arguments, passes=passes)


@pytest.mark.parametrize("targets", ["json.dumps", *MOCKS.values()], ids=["dumps", *MOCKS])
def test_a_test_that_fails_under_mocks_harms_no_later_one(tmp_path, targets):
    shown = run(tmp_path, targets, FAILURES, passes=False)
    assert "3 failed, 2 passed in" in shown, shown


def test_the_first_use_under_mocks_works_and_keeps_none(tmp_path):
    assert "2 passed" in run(tmp_path, " ".join(MOCKS.values()), FIRST_USE, passes=True)


def test_a_further_seed_reports_a_test_with_mocks(tmp_path):
    tests = "\ndef test_it(kafka, kafka_topic, mocked):\n    kafka.consume(kafka_topic)\n"
    assert "2 passed" in run(tmp_path, MOCKS["json"], tests, "--kafka-chaos=1-2", passes=True)


def test_a_failed_exchange_leaves_the_connection_whole(tmp_path):
    source = """
import pytest
from odradek import ClusterError

@pytest.mark.parametrize("count", [object(), 10**5000, float("nan"), "\\ud800\\n", [[]], "9" * 2**20], ids=range(6))
def test_it(kafka, count):
    with pytest.raises((ClusterError, TypeError, ValueError)):
        kafka.create_topic("orders", count)
    assert kafka.running() == [0]
"""
    assert "6 passed" in run_pytest(tmp_path, source)
