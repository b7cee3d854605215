"""Fixtures that several suites share."""

from __future__ import annotations

import functools
import gc
import itertools
import os
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, settings

from odradek.dev import ports
from tests import sized, tiers
from tests.support.cluster import Cluster, running_cluster
from tests.support.left_open import librdkafka_threads
from tests.support.minutes import BUDGETS, Minutes
from tests.support.paths import ROOT
from tests.support.prerequisites import provide_java
from tests.support.zookeeper_servers import ZooKeepers, zookeeper_kinds

_chroots = itertools.count()


# How long an example takes says more about the machine than about the code.
settings.register_profile(
    "odradek",
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
    derandomize=True,
    max_examples=sized.examples(100),
)
# `--hypothesis-profile random` draws other examples in each run.
settings.register_profile("random", settings.get_profile("odradek"), derandomize=False)
settings.load_profile("odradek")

# Long files first, so that workers side by side end together; the others as they are found.
# The campaign takes most of the machine, so the simulation, whose clock is virtual, runs beside it.
_FIRST = ["docker", "campaign", "simulation", "spark", "cluster", "installation", "clients", "contract"]
_LAST = ["unit"]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier", action="append", choices=tiers.TIERS, help="run only the tests of this tier; may be repeated"
    )


def pytest_configure(config: pytest.Config) -> None:
    """SIGTERM ends the run as Ctrl-C does, so that fixtures stop the processes that they started."""
    config.addinivalue_line(
        "markers", "both_zookeepers: runs on the embedded ZooKeeper and on a real one (default: the embedded one)"
    )
    config.addinivalue_line("markers", "system: needs more than Python, or takes long; see tests/tiers.py")
    config.addinivalue_line("markers", "long: runs in `make test-long`, not in CI; see tests/tiers.py")
    config.addinivalue_line("markers", "portable: also runs in the long suite `macos`; see tests/tiers.py")
    config.addinivalue_line("markers", "contract: runs on Odradek and on Apache Kafka")
    config.addinivalue_line("markers", "on_kafka: a contract test run on Apache Kafka alone, which checks the test")
    config.addinivalue_line("markers", "without_kafka4: its clusters lack the feature, as those of Apache Kafka 3.9 do")
    if config.getoption("durations") is not None:
        config.pluginmanager.register(Minutes())
    # An assertion that fails in a thread would otherwise be only a warning.
    config.addinivalue_line("filterwarnings", "error::pytest.PytestUnhandledThreadExceptionWarning")
    scratch = tempfile.TemporaryDirectory(prefix="odradek-java-")
    config.add_cleanup(scratch.cleanup)
    provide_java(scratch.name)
    os.environ.setdefault("SPARK_LOCAL_IP", "127.0.0.1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Otherwise each broker that a test starts would compile all of its modules.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    sys.dont_write_bytecode = False
    worker = os.environ.get("PYTEST_XDIST_WORKER")
    if worker:
        # Each worker has ports of its own: one of a broker that is down for a while is not free.
        number, workers = int(worker.removeprefix("gw")), int(os.environ["PYTEST_XDIST_WORKER_COUNT"])
        size = len(ports.PORTS) // workers
        ports.PORTS = ports.PORTS[number * size : (number + 1) * size]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    """With `--dist loadfile`, the files of `tiers.SHARING_FIXTURES` go to one worker together."""
    from xdist.scheduler import LoadFileScheduling

    class SharingFixtures(LoadFileScheduling):
        def _split_scope(self, nodeid: str) -> str:
            path = super()._split_scope(nodeid)
            return tiers.SHARING_FIXTURES.get(path.removeprefix("tests/"), path)

    return SharingFixtures(config, log) if config.getoption("dist") == "loadfile" else None


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Iterator[None]:
    """The modules and the tests live until the end, so the garbage collector need not search them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """A file is not imported if all its tests are in slower tiers than the chosen ones."""
    path = _below_tests(collection_path) + "/" * collection_path.is_dir()
    highest = max(map(tiers.TIERS.index, config.getoption("tier") or tiers.TIERS))
    return True if tiers.TIERS.index(tiers.lowest_tier(path)) > highest else None


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Iterator[None]:
    """Otherwise a case whose id has changed would leave its tier unnoticed. A chosen ZooKeeper removes cases."""
    report = yield
    if isinstance(collector, pytest.Module) and report.passed and not os.environ.get("ODRADEK_TEST_ZOOKEEPER"):
        stale = tiers.unmatched(_below_tests(collector.path), [each.name for each in report.result])
        if stale:
            report.outcome, report.longrepr = "failed", f"no test matches these entries of tests/tiers.toml: {stale}"
    return report


@functools.cache
def _below_tests(path: Path) -> str:
    return path.relative_to(ROOT / "tests").as_posix()


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """A test marked `both_zookeepers` runs on each kind of server."""
    marked = metafunc.definition.get_closest_marker("both_zookeepers") is not None
    if marked and "zookeeper" in metafunc.fixturenames:
        metafunc.parametrize("zookeeper", zookeeper_kinds(both=True), indirect=True, scope="session")


def pytest_itemcollected(item: pytest.Item) -> None:
    path = _below_tests(item.path)
    tiers.mark(item, path)
    if tiers.tier_of(item) == tiers.LONG and tiers.suite_of(path) not in BUDGETS[tiers.LONG]:
        raise pytest.UsageError(f"{path} has long tests: add {tiers.suite_of(path)} to [long] in tests/budgets.toml")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    tiers.running = item
    for skip in item.iter_markers("skip"):
        if "empty parameter set" in skip.kwargs.get("reason", ""):
            pytest.fail("the test has no cases: its parameters are empty", pytrace=False)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep the tests of the chosen tiers, with the suites in the order of `_FIRST` and `_LAST`."""
    if wanted := config.getoption("tier"):
        config.hook.pytest_deselected(items=[item for item in items if tiers.tier_of(item) not in wanted])
        items[:] = [item for item in items if tiers.tier_of(item) in wanted]

    def place(item: pytest.Item) -> int:
        suite = _below_tests(item.path).partition("/")[0]
        if suite in _LAST:
            return len(_FIRST) + 1
        return _FIRST.index(suite) if suite in _FIRST else len(_FIRST)

    items.sort(key=place)


@pytest.fixture(scope="module", autouse=True)
def clients_are_collected() -> Iterator[None]:
    """A client of librdkafka that a file of tests has left looks for its brokers at ports that are others' soon, and
    opens and closes files meanwhile. Most are only held by a cycle: an exception, and the future that has it."""
    before = librdkafka_threads()
    yield
    if librdkafka_threads() - before:
        gc.collect()


@pytest.fixture(scope="session")
def zookeepers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ZooKeepers]:
    """The session's servers, each started when it is first asked for."""
    servers = ZooKeepers(tmp_path_factory)
    try:
        yield servers
    finally:
        servers.stop()


@pytest.fixture(scope="session")
def zookeeper(request: pytest.FixtureRequest, zookeepers: ZooKeepers) -> str:
    """``host:port`` of a ZooKeeper: the embedded one, unless ODRADEK_TEST_ZOOKEEPER or `both_zookeepers` says java."""
    return zookeepers.address(getattr(request, "param", zookeeper_kinds()[0]))


@pytest.fixture(scope="session")
def shared_registry(zookeeper, tmp_path_factory):
    """`odradek registry` on a broker of its own."""
    from tests.support.schema_registries import lenient_registry

    directory = tmp_path_factory.mktemp("shared-registry")
    with (
        running_cluster(["odradek"], directory / "cluster", f"{zookeeper}/shared-registry") as cluster,
        lenient_registry(cluster, directory / "registry") as registry,
    ):
        yield registry


@pytest.fixture
def empty_registry(shared_registry):
    """Confluent's client for the shared registry, and its URL. Subjects start afresh, and ids are never used again."""
    from confluent_kafka.schema_registry import SchemaRegistryClient

    from tests.support.schema_registries import delete_all

    delete_all(shared_registry)
    with SchemaRegistryClient({"url": shared_registry.url}) as client:
        yield client, shared_registry.url


@pytest.fixture
def chroot(zookeeper: str) -> str:
    """A ZooKeeper connect string with a chroot that nobody else uses."""
    return f"{zookeeper}/test-{next(_chroots)}"


@pytest.fixture
def make_cluster(zookeeper: str, tmp_path: Path) -> Iterator[Callable[..., Cluster]]:
    """Start clusters: ``make_cluster(["odradek", "kafka"], settings={...})``; stopped at the end of the test."""
    open_clusters = []

    def make(kinds: list[Any], **options: Any) -> Cluster:
        number = next(_chroots)
        context = running_cluster(kinds, tmp_path / f"cluster-{number}", f"{zookeeper}/test-{number}", **options)
        cluster = context.__enter__()
        open_clusters.append(context)
        return cluster

    yield make
    for context in reversed(open_clusters):
        context.__exit__(None, None, None)
