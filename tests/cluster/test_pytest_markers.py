"""The marker `kafka` reaches its test on every path, and leaves the session's broker alone."""

import pytest

from tests.cluster.test_pytest_plugin import project, run_pytest  # noqa: F401

# ruff: noqa: F811

IGNORED = """
import pytest
from confluent_kafka.admin import AdminClient, ConfigResource

def limit(address):
    admin = AdminClient({"bootstrap.servers": address})
    (future,) = admin.describe_configs([ConfigResource("broker", "0")]).values()
    return future.result(30)["message.max.bytes"].value

@pytest.fixture
def bootstrap(request):
    return request.getfixturevalue("kafka").bootstrap_servers

@pytest.mark.kafka(config={"message.max.bytes": "2000"})
def test_dynamic(bootstrap):
    assert limit(bootstrap) == "2000"

@pytest.mark.parametrize("expected", [
    pytest.param("2000", marks=pytest.mark.kafka(config={"message.max.bytes": "2000"})),
])
def test_param(kafka, expected):
    assert limit(kafka.bootstrap_servers) == expected

@pytest.mark.parametrize("protocol", [
    pytest.param("SASL_PLAINTEXT", marks=pytest.mark.kafka(security="SASL_PLAINTEXT")),
])
def test_param_security(kafka, protocol):
    assert kafka.client_config.get("security.protocol") == protocol
"""

RESTARTED = """
import pytest
seen = {}

def test_a(kafka):
    kafka.create_topic("orders")
    seen["address"], seen["directory"] = kafka.bootstrap_servers, kafka.directory

@pytest.mark.kafka(config={"message.max.bytes": "2000"})
def test_b(kafka):
    pass

def test_c(kafka):
    assert (kafka.bootstrap_servers, seen["directory"].exists()) == (seen["address"], True)
"""

# Runs the tests in the order of the file, as a plugin for random orders might.
FILE_ORDER = """
import pytest

@pytest.hookimpl(hookwrapper=True)
def pytest_collection_modifyitems(items):
    order = list(items)
    yield
    items[:] = order
"""


def test_parameters_and_dynamic_requests(project):
    assert "3 passed" in run_pytest(project, IGNORED)


@pytest.mark.parametrize("conftest", ["", FILE_ORDER], ids=["grouped", "interleaved"])
def test_the_default_broker_outlives_marked_tests(project, conftest):
    (project / "conftest.py").write_text(conftest)
    assert "3 passed" in run_pytest(project, RESTARTED)


# Selection needs no broker: these clusters only record what happens to them.
RECORDING = """
import pathlib
import pytest
from odradek.cluster import started
from odradek.pytest_plugin.shared_cluster import SharedCluster

def note(*words):
    with open("events", "a") as file:
        print(*words, file=file)

def name(self):
    chosen = (each for each in self._arguments if "default.retention" not in each)
    given = [each.rpartition("=")[2] for each in chosen if each.startswith(("--override", "--security"))]
    return "+".join([str(self.brokers), *given])

SharedCluster.__str__ = name
SharedCluster.start = lambda self: (note("start", self), started.add(self._ask))
SharedCluster.stop = lambda self: (note("stop", self), started.remove(self._ask))
SharedCluster.log_file = lambda self, broker: pathlib.Path("none")
"""


def events(project, source, conftest="", **options):
    (project / "conftest.py").write_text(RECORDING + conftest)
    (project / "events").write_text("")
    shown = run_pytest(project, "import pytest\nfrom conftest import note\n" + source, **options)
    return (project / "events").read_text().splitlines(), shown


USERS = """
@pytest.fixture(scope="session")
def unrelated(request):
    note("unrelated")

@pytest.fixture(scope="SCOPE")
def client(request, PARAMETERS):
    cluster = request.getfixturevalue("kafka")
    note("open", cluster)
    yield cluster
    note("close", cluster)

@pytest.fixture(scope="SCOPE")
def service(client):
    return str(client)

def test_a(unrelated, service): assert service == "1"

@pytest.mark.kafka(brokers=2)
def test_b(kafka, unrelated, service): assert service == "2"

def test_c(service): assert service == "1"

@pytest.mark.kafka(brokers=3)
def test_d(service): assert service == "3"

@pytest.mark.kafka(brokers=2)
def test_e(service): assert service == "2"
"""


@pytest.mark.parametrize("scope", ["session", "module"])
@pytest.mark.parametrize("parameters", ["kafka", ""], ids=["declared", "dynamic"])
def test_wide_fixtures_are_set_up_once_for_each_cluster(project, scope, parameters):
    found, _ = events(project, USERS.replace("SCOPE", scope).replace("PARAMETERS", parameters))
    assert found == [
        *("unrelated", "start 1", "open 1", "close 1"),
        *("start 2", "open 2", "close 2", "stop 2"),
        *("start 3", "open 3", "close 3", "stop 3"),
        "stop 1",
    ]


def test_in_any_order_wide_fixtures_use_the_cluster_of_the_test(project):
    found, shown = events(project, USERS.replace("SCOPE", "session").replace("PARAMETERS", ""), FILE_ORDER)
    assert "5 passed" in shown
    assert (found.count("start 1"), found.count("unrelated"), found[-1]) == (1, 1, "stop 1")


def test_markers_are_merged_and_the_innermost_wins(project):
    source = """
pytestmark = pytest.mark.kafka(security="SSL", config={"a": "module", "b": "module"})

@pytest.mark.kafka(brokers=2)
class TestInner:
    @pytest.mark.kafka(config={"b": "function"})
    @pytest.mark.parametrize("expected", [
        "2+module+function+SSL",
        pytest.param("2+module+param+SASL_SSL", marks=pytest.mark.kafka(security="SASL_SSL", config={"b": "param"})),
    ])
    def test_it(self, kafka, expected):
        assert str(kafka) == expected
"""
    assert "2 passed" in events(project, source)[1]


def test_a_marker_that_cannot_be_honoured_fails_its_test_only(project):
    source = """
@pytest.fixture
def late(request):
    request.applymarker(pytest.mark.kafka(security="SSL"))

def test_first(kafka): pass

def test_late(late, kafka): note("ran")

@pytest.mark.parametrize("case", [pytest.param(1, marks=pytest.mark.kafka(brokers=0))])
def test_wrong(kafka, case): note("ran")

@pytest.mark.kafka("the project's own marker")
def test_unrelated(): pass

def test_last(kafka): pass
"""
    found, shown = events(project, source, passes=False)
    assert found == ["start 1", "stop 1"]
    assert "1 failed, 3 passed, 1 error" in shown
    assert "was added during the test's setup" in shown
    assert "a positive integer as brokers" in shown


def test_a_late_marker_does_not_choose_the_cluster_of_later_tests(project):
    source = """
@pytest.fixture
def late(request):
    request.applymarker(pytest.mark.kafka(security="SSL"))
    request.getfixturevalue("kafka")

def test_late(late): note("ran")

def test_next(kafka): assert str(kafka) == "1"
"""
    found, shown = events(project, source, passes=False)
    assert found == ["start 1", "stop 1"]
    assert "1 failed, 1 passed" in shown


def test_a_failed_teardown_does_not_leave_the_previous_cluster_in_use(project):
    source = """
@pytest.fixture(scope="session")
def client(kafka):
    yield
    raise RuntimeError("cannot close")

def test_first(client): pass

@pytest.mark.kafka(security="SSL")
@pytest.mark.parametrize("number", range(2))
def test_secure(kafka, number): note("ran on", kafka)
"""
    found, shown = events(project, source, passes=False)
    assert found == ["start 1", "start 1+SSL", "ran on 1+SSL", "stop 1+SSL", "stop 1"]
    assert "cannot close" in shown


def test_a_marker_from_a_setup_hook_is_applied(project):
    hook = """
@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    if "secure" in item.name:
        item.add_marker(pytest.mark.kafka(security="SSL"))
"""
    source = """
def test_first(kafka): pass

def test_secure(kafka): assert str(kafka) == "1+SSL"
"""
    assert "2 passed" in events(project, source, hook)[1]


def test_reset_is_refused_on_a_broker_that_workers_share(project):
    source = """
import pytest

@pytest.mark.parametrize("number", range(2))
def test_reset(kafka, number):
    kafka.reset()
    kafka.produce("orders", str(number))
    assert [each.value for each in kafka.consume("orders")] == [b"%d" % number]
"""
    workers = ("-n", "2", "-p", "xdist")
    shown = run_pytest(project, source, *workers, passes=False)
    assert "2 failed" in shown
    assert "--kafka-workers=separate" in shown
    assert "2 passed" in run_pytest(project, source, *workers, "--kafka-workers=separate")
