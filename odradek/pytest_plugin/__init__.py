"""The pytest plugin: brokers for tests.

Fixtures: `kafka` (one broker for the whole session, shared by xdist's workers), `kafka_topic` (a topic of the test's
own on it), `kafka_cluster` (three brokers of the test's own, to be killed and paused). The marker
``@pytest.mark.kafka(brokers=2, config={...}, security="SASL_SSL")`` asks for another cluster; tests with equal markers
share one and run together. `kafka.client_config` is what clients of it need. `schema_registry` is the registry of
the test's `kafka` cluster.

pytest imports this module at every start, so what a cluster needs is imported by the fixtures. The exceptions are
JSON, the clock and randomness: an import during a test could bind that test's mock for good.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
from collections.abc import Generator, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from odradek.dev.unmocked import random_hex
from odradek.pytest_plugin.member_reports import LeftMembers

if TYPE_CHECKING:
    from odradek.cluster import Cluster, SchemaRegistry
    from odradek.cluster.fault import Rule
    from odradek.cluster.started import Change
    from odradek.pytest_plugin.chaos.injections import Injection
    from odradek.pytest_plugin.shared_cluster import SharedCluster

# name of the option and of the ini key -> (default, help)
_OPTIONS = {
    "kafka_zookeeper": (
        "embedded",
        "ZooKeeper of the fixtures' clusters: embedded, java, or HOST:PORT of a running one",
    ),
    "kafka_data_dir": ("", "directory for the data of the session's clusters (default: a temporary directory)"),
    "kafka_log_level": ("INFO", "log level of the brokers: DEBUG, INFO, WARNING or ERROR"),
    "kafka_containers": ("", "let containers reach the fixtures' clusters: docker, or an IPv4 address of this machine"),
    "kafka_workers": ("shared", "whether pytest-xdist's workers share the `kafka` clusters: shared or separate"),
}
_CLUSTER_FILE = "a file of `odradek apply` that sets up the fixtures' clusters, relative to the root directory"
_AUTO_CREATE = "whether the fixtures' brokers create a topic when a client first uses it"
_CHAOS = "a seed, or several as in 1-5: run each test under faults that a correct application survives"
_CHAOS_LISTS = {
    "kafka_chaos_faults": "the kinds of fault that chaos draws, as in default,failed-delivery",
    "kafka_chaos_spare": "the kinds of fault and the clients that chaos spares, as in duplicates,client:ID",
}
_EXPLAIN = "rerun the tests that fail under chaos with fewer faults, and name the guilty one"
_CHAOS_MARKER = "kafka_chaos(faults=..., spare=...): choose or spare kinds of fault; spare='all' spares the test"
_SECURITY = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_MARKER = (
    "kafka(brokers=1, config={}, security='PLAINTEXT', cluster_file=...): the cluster that `kafka` and `kafka_topic` "
    "(default: one broker) or `kafka_cluster` (default: three) provide in this test"
)
_NAME_LENGTH = 200
_CLUSTERS = pytest.StashKey["dict[int, _Watched]"]()
_DEFAULT_CLUSTER: pytest.StashKey[Cluster] = pytest.StashKey()
_USERS: pytest.StashKey[_FixtureUsers] = pytest.StashKey()
# What the markers of the current test asked for when its setup began.
_CHOICE: pytest.StashKey[Settings | str] = pytest.StashKey()
_CHANGES: pytest.StashKey[_Changes] = pytest.StashKey()
_FAULTS_BEFORE_CALL: pytest.StashKey[list[Rule]] = pytest.StashKey()
_IS_IN_BODY: pytest.StashKey[bool] = pytest.StashKey()
_ENVIRONMENT: pytest.StashKey[dict[str, str]] = pytest.StashKey()
# What `inject` has added during the current test.
_INJECTIONS: list[Injection] = []


class Settings(NamedTuple):
    """What a marker asks for."""

    brokers: int = 1
    config: tuple[tuple[str, str], ...] = ()
    security: str = _SECURITY[0]
    cluster_file: tuple[str, ...] | None = None
    """None stands for those of the option `kafka_cluster_file`."""

    @classmethod
    def of(cls, marker: pytest.Mark | None, brokers: int) -> Settings:
        """Read the settings from a `kafka` marker. Raises UsageError for a marker that is wrong."""
        if marker is None:
            return cls(brokers)
        unknown = set(marker.kwargs) - set(cls._fields)
        if marker.args or unknown:
            raise pytest.UsageError(
                "@pytest.mark.kafka takes brokers=..., config=..., security=... and cluster_file=..., not "
                f"{', '.join(sorted(unknown)) or marker.args}"
            )
        security = marker.kwargs.get("security", _SECURITY[0])
        if security not in _SECURITY:
            raise pytest.UsageError(
                f"@pytest.mark.kafka(security=...) must be one of {', '.join(_SECURITY)}, not {security!r}"
            )
        config = marker.kwargs.get("config") or {}
        brokers = marker.kwargs.get("brokers", brokers)
        if not isinstance(config, Mapping) or not str(brokers).isdecimal() or int(brokers) < 1:
            raise pytest.UsageError("@pytest.mark.kafka takes a dict as config and a positive integer as brokers")
        texts = {key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in config.items()}
        files = marker.kwargs.get("cluster_file")
        paths = files if isinstance(files, list | tuple) else [files]
        if files is not None and not all(isinstance(each, str | os.PathLike) for each in paths):
            raise pytest.UsageError("@pytest.mark.kafka takes a path or a list of paths as cluster_file")
        named = None if files is None else tuple(map(str, paths))
        return cls(int(brokers), tuple(sorted(texts.items())), security, named)


class _Watched(NamedTuple):
    """A cluster whose logs belong to the report of a test that fails; where the test began in each."""

    cluster: Cluster
    starts: dict[Path, int]
    folders: pytest.TempPathFactory | None
    """For copies of the logs."""


class _Changes:
    """The faults and outages that a test or a fixture has caused, each with its cluster."""

    def __init__(self) -> None:
        self.made: list[tuple[Cluster, Change]] = []

    def follow(self, cluster: Cluster, *, outages: bool) -> None:
        from odradek.cluster.started import FOLLOWERS

        def note(changed: Cluster, change: Change) -> None:
            if outages or not callable(change):
                self.made.append((changed, change))

        FOLLOWERS[cluster] = note

    @property
    def faults(self) -> list[Rule]:
        """Those that have not been removed."""
        found = [each for cluster, each in self.made if _is_running(cluster)]
        return [each for each in found if not callable(each) and not each.is_removed]

    def undo(self) -> None:
        """Try all, also after one fails."""
        made, self.made = self.made, []
        with contextlib.ExitStack() as stack:
            for cluster, change in made:
                if _is_running(cluster):
                    stack.callback(change if callable(change) else change.end)


def _is_running(cluster: Cluster) -> bool:
    from odradek.pytest_plugin.chaos.clusters import running

    return cluster in running()


class _FixtureUsers:
    """A plugin that follows the fixture `name` and its direct and indirect users, if they outlive a test."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._requests: dict[Any, pytest.FixtureRequest] = {}
        """By the fixture's definition, in the order of setup."""

    def finish(self) -> None:
        """Run every teardown, also after one fails. pytest sets them up again for the next test that needs them."""
        requests, self._requests = self._requests, {}
        with contextlib.ExitStack() as stack:
            for definition, request in requests.items():
                stack.callback(definition.finish, request)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: Any, request: Any) -> Generator[None, None, None]:
        """Record a fixture that uses the followed one, directly or indirectly.

        pytest records only the dependencies in a fixture's signature, so `getfixturevalue` is observed too.
        """
        get_value = request.getfixturevalue

        def note(*names: str) -> None:
            if not {self._name, *(each.argname for each in self._requests)}.isdisjoint(names):
                self._requests.setdefault(fixturedef, request)

        def getfixturevalue(argname: str) -> Any:
            try:
                return get_value(argname)
            finally:
                note(argname)

        if request.scope != "function":
            self._requests.pop(fixturedef, None)
            request.getfixturevalue = getfixturevalue
        yield
        if request.scope != "function":
            note(fixturedef.argname, *fixturedef.argnames)


def pytest_addoption(parser: pytest.Parser) -> None:
    group = parser.getgroup("kafka", "Kafka brokers for tests (odradek)")
    for name, (default, text) in _OPTIONS.items():
        group.addoption(f"--{name.replace('_', '-')}", dest=name, default=None, help=text)
        parser.addini(name, text, default=default)
    group.addoption("--kafka-cluster-file", action="append", metavar="FILE", help=_CLUSTER_FILE)
    parser.addini("kafka_cluster_file", _CLUSTER_FILE, type="linelist")
    parser.addini("kafka_auto_create_topics", _AUTO_CREATE, type="bool", default=True)
    group.addoption("--kafka-chaos", help=_CHAOS)
    scalar: Any = str | int | bool if pytest.version_tuple >= (9, 2) else "string"
    parser.addini("kafka_chaos", _CHAOS, type=scalar, default="")
    for name, text in _CHAOS_LISTS.items():
        group.addoption(f"--{name.replace('_', '-')}", action="append", metavar="KINDS", help=text)
        parser.addini(name, text, type="linelist")
    group.addoption("--kafka-chaos-explain", action="store_true", help=_EXPLAIN)
    parser.addini("kafka_chaos_explain", _EXPLAIN, type="bool", default=False)
    integer: Any = "int" if pytest.version_tuple >= (8, 4) else "string"
    parser.addini("kafka_chaos_explain_runs", "the most reruns of one failed test", type=integer, default=40)
    parser.addini(
        "kafka_chaos_explain_seconds", "the time for the reruns of all failed tests", type=integer, default=900
    )
    group.addoption("--kafka-chaos-plan", help=argparse.SUPPRESS)  # see odradek.pytest_plugin.chaos.sessions


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """The reruns of chaos start from the environment as it was before a `conftest.py` wrote addresses into it."""
    early_config.stash[_ENVIRONMENT] = dict(os.environ)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", _MARKER)
    config.addinivalue_line("markers", _CHAOS_MARKER)
    config.stash[_CLUSTERS] = {}
    config.stash[_CHANGES] = _Changes()
    config.pluginmanager.register(LeftMembers())
    if (workers := _option(config, "kafka_workers")) not in ("shared", "separate"):
        raise pytest.UsageError(f"kafka_workers must be shared or separate, not {workers!r}")
    if seed := _chaos_seeds(config):
        from odradek.platform import IS_WINDOWS, left_out

        if IS_WINDOWS:
            raise pytest.UsageError(left_out("--kafka-chaos"))
        from odradek.pytest_plugin.chaos.plugin import register

        register(config, seed, config.stash.get(_ENVIRONMENT, dict(os.environ)))
    elif idle := [name for name in (*_CHAOS_LISTS, "kafka_chaos_explain") if config.getoption(name)]:
        problem = f"--{idle[0].replace('_', '-')} has no effect without --kafka-chaos=SEED"
        config.issue_config_time_warning(pytest.PytestConfigWarning(problem), stacklevel=2)


def _chaos_seeds(config: pytest.Config) -> str:
    """Return the seeds as text, which is empty if chaos is off."""
    typed = config.getoption("kafka_chaos")
    try:
        given = config.getini("kafka_chaos") if typed is None else typed
    except TypeError as error:  # pytest 9.0 and 9.1 take only a string in [tool.pytest]
        raise pytest.UsageError(str(error)) from None
    text = ",".join(map(str, given)) if isinstance(given, list) else str(given)
    if typed is None and text.lower() in ("true", "yes", "on"):
        from odradek.pytest_plugin.chaos.settings import EVERY_KIND

        return EVERY_KIND
    return "" if text.lower() in ("false", "no", "off", "none") else text


def pytest_report_header(config: pytest.Config) -> list[str]:
    return [f"kafka chaos: seed {seed}"] if (seed := _chaos_seeds(config)) else []


# ---------------------------------------------------------------------- markers


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Reject a wrong marker during collection, if the test is known to use `kafka`."""
    if "kafka" in metafunc.fixturenames:
        _settings(metafunc.definition, 1)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Order the tests by their cluster, the default one first, so that every cluster is set up once."""
    ranks = {Settings(): 0}

    def rank(item: pytest.Item) -> int:
        choice = _choice(item)
        return ranks.setdefault(choice, len(ranks)) if isinstance(choice, Settings) else 0

    items.sort(key=rank)


def pytest_collection_finish(session: pytest.Session) -> None:
    if _USERS not in session.config.stash:  # also without markers: a hook may add one before a test's setup
        session.config.stash[_USERS] = _FixtureUsers("kafka")
        session.config.pluginmanager.register(session.config.stash[_USERS])


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    names, choice = getattr(item, "fixturenames", ()), _choice(item)
    # `getfixturevalue` adds no name, so a valid marker counts unless it is for `kafka_cluster`.
    is_for_kafka = "kafka" in names or (isinstance(choice, Settings) and "kafka_cluster" not in names)
    if is_for_kafka and item.config.stash.get(_CHOICE, choice) != choice:
        pytest.fail("@pytest.mark.kafka was added during the test's setup, which is too late", pytrace=False)
    item.stash[_FAULTS_BEFORE_CALL] = item.config.stash[_CHANGES].faults


def _select(item: pytest.Item) -> None:
    """Prepare for the cluster that a test asks for.

    pytest caches `kafka` for the session, so it is ended before a test that asks for another cluster, and after one
    that has stopped it.
    """
    stash, choice = item.config.stash, _choice(item)
    is_other = choice != stash.get(_CHOICE, choice)
    is_stopped = not all(_is_running(each.cluster) for each in stash[_CLUSTERS].values())
    stash[_CHOICE] = choice
    if (is_other or is_stopped) and _USERS in stash:
        stash[_USERS].finish()


def _merged_marker(item: pytest.Item) -> pytest.Mark | None:
    """All markers of a test as one. A parameter's wins over the function's, the class's and the module's."""
    of_parameters = [each for each in getattr(getattr(item, "callspec", None), "marks", ()) if each.name == "kafka"]
    markers = [*reversed(list(item.iter_markers("kafka"))), *of_parameters]
    if not markers:
        return None
    keywords: dict[str, Any] = {}
    for marker in markers:
        outer, inner = keywords.get("config"), marker.kwargs.get("config")
        keywords |= marker.kwargs
        if isinstance(outer, Mapping) and isinstance(inner, Mapping):
            keywords["config"] = {**outer, **inner}
    return pytest.mark.kafka.with_args(*(each for marker in markers for each in marker.args), **keywords).mark


def _settings(item: pytest.Item, brokers: int) -> Settings:
    try:
        return Settings.of(_merged_marker(item), brokers)
    except pytest.UsageError as error:
        raise pytest.fail.Exception(f"{item.name}: {error}", pytrace=False) from None


def _choice(item: pytest.Item) -> Settings | str:
    """A wrong marker gives its message. It fails no test without our fixtures: a project may have its own `kafka`."""
    try:
        return Settings.of(_merged_marker(item), 1)
    except pytest.UsageError as error:
        return f"{item.nodeid}: {error}"


# ---------------------------------------------------------------------- fixtures


@pytest.fixture(scope="session")
def kafka(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A one-broker `odradek.Cluster` for the session. Use `kafka.bootstrap_servers` or `kafka.client_config`."""
    _require_platform()
    stash = request.config.stash
    settings: Settings | str = getattr(request, "param", None) or stash[_CHOICE]
    if isinstance(settings, str):
        pytest.fail(settings, pytrace=False)
    with contextlib.ExitStack() as stack:
        cluster = stash.get(_DEFAULT_CLUSTER, None) if settings == Settings() else None
        was_running = True
        if cluster is None or not _is_running(cluster):
            cluster = shared = _session_cluster(request.config, tmp_path_factory.getbasetemp(), settings)
            shared.start()
            was_running = shared.was_running
            if settings == Settings():  # it outlives this fixture, which ends before a test with other settings
                stash[_DEFAULT_CLUSTER] = cluster
                request.session.addfinalizer(cluster.stop)
            else:
                stack.callback(cluster.stop)
        stash[_CHANGES].follow(cluster, outages=True)
        with _Reported(request, cluster, from_now=was_running):
            yield cluster


def _session_cluster(config: pytest.Config, directory: Path, settings: Settings) -> SharedCluster:
    from odradek.network.inputs.directories import check_argument
    from odradek.pytest_plugin.shared_cluster import SharedCluster, WorkersCluster

    name, kind = _name_of(settings), SharedCluster
    if (worker := getattr(config, "workerinput", None)) is not None:
        directory = directory.parent  # of all of xdist's workers
        if _option(config, "kafka_workers") == "separate" or _chaos_seeds(config):
            name += f"-{worker['workerid']}"
        elif worker["workercount"] > 1:
            kind = WorkersCluster
    data = _option(config, "kafka_data_dir")
    check_argument("kafka_data_dir", data)
    return kind(
        directory,
        name,
        settings.brokers,
        _broker_config(config, settings),
        data_dir=config.rootpath / data / name if data else None,
        **_cluster_options(config, settings),
    )


@pytest.fixture(scope="session")
def schema_registry(kafka: Cluster) -> SchemaRegistry:
    """The schema registry of the test's `kafka` cluster. Use `schema_registry.url` or `schema_registry.client_config`.

    Needs the `schemas` extra. Tests that share the cluster also share its schemas.
    """
    return kafka.start_schema_registry()


@pytest.fixture
def kafka_topic(request: pytest.FixtureRequest, kafka: Cluster) -> Iterator[str]:
    """The name of a unique topic, deleted after the test."""
    from odradek.errors import ClusterError

    name = f"{re.sub('[^A-Za-z0-9._-]+', '-', request.node.name)[:_NAME_LENGTH]}-{random_hex(4)}"
    kafka.create_topic(name, -1)  # as many partitions as num.partitions of the marker's config says
    yield name
    try:
        if _is_running(kafka):
            kafka.delete_topic(name)
    except ClusterError as error:
        if "UNKNOWN_TOPIC_OR_PARTITION" not in str(error):  # the test has deleted it itself
            raise


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three brokers for this test alone, to kill, pause and restart."""
    _require_platform()
    from odradek.cluster import Cluster

    settings = _settings(request.node, 3)
    config = request.config
    cluster = Cluster(settings.brokers, _broker_config(config, settings), **_cluster_options(config, settings))
    config.stash[_CHANGES].follow(cluster, outages=False)
    with cluster, _Reported(request, cluster, from_now=False):
        yield cluster


def _require_platform() -> None:
    from odradek.errors import unsupported_platform

    if problem := unsupported_platform():
        pytest.fail(f"odradek: {problem}", pytrace=False)


def _broker_config(config: pytest.Config, settings: Settings) -> dict[str, str]:
    defaults = {} if config.getini("kafka_auto_create_topics") else {"auto.create.topics.enable": "false"}
    return defaults | dict(settings.config)


def _cluster_options(config: pytest.Config, settings: Settings) -> dict[str, Any]:
    options = {name: _option(config, f"kafka_{name}") for name in ("zookeeper", "log_level", "containers")}
    files = settings.cluster_file
    if files is None:
        files = config.getoption("kafka_cluster_file") or config.getini("kafka_cluster_file")
    return {**options, "security": settings.security, "cluster_file": [str(config.rootpath / each) for each in files]}


def _option(config: pytest.Config, name: str) -> str:
    given = config.getoption(name)
    return str(config.getini(name) if given is None else given)


def _name_of(settings: Settings) -> str:
    """The same in every worker."""
    import hashlib

    if settings == Settings():
        return "kafka"
    # The name is also that of a data directory, which must stay the same for markers without files.
    values = tuple(each for each in settings if each is not None)
    return "kafka-" + hashlib.sha256(repr(values).encode()).hexdigest()[:12]


# ---------------------------------------------------------------------- faults and outages


def inject(api: str, **arguments: Any) -> None:
    """Call `Cluster.inject` on every cluster of this process, including those that the test starts later.

    It serves tests that have only a cluster's address. The faults end with the test, which fails if none has fired.
    """
    from odradek.pytest_plugin.chaos.injections import Injection

    _INJECTIONS.append(Injection(api, arguments))


def _end_injections() -> list[str]:
    """Return a complaint for each that has not fired."""
    ending, _INJECTIONS[:] = list(_INJECTIONS), []
    return [complaint for each in ending if (complaint := each.end())]


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, None, None]:
    """What a fixture does that outlives a test lasts as long as that fixture."""
    if request.scope == "function":
        yield
        return
    changes, own = request.config.stash[_CHANGES], _Changes()
    request.addfinalizer(own.undo)
    others, changes.made = changes.made, []
    yield
    own.made, changes.made = changes.made, others


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """End the test's faults, and have its changes to the cluster undone.

    The last finalizer runs first, so the teardown of every fixture finds a working cluster.
    """
    _end_injections()
    if (changes := item.config.stash[_CHANGES]).made:
        item.addfinalizer(changes.undo)


@pytest.hookimpl(hookwrapper=True, specname="pytest_runtest_call")
def pytest_runtest_body(item: pytest.Item) -> Generator[None, None, None]:
    """Note that the test's body is running.

    Subtests are reported while the body runs, when its faults can still fire.
    """
    item.stash[_IS_IN_BODY] = True
    yield
    item.stash[_IS_IN_BODY] = False


def _report_faults(item: pytest.Item, report: pytest.TestReport) -> None:
    """Fail a test with a fault of its own that never fired."""
    from odradek.errors import ClusterError

    before, complaints = item.stash.get(_FAULTS_BEFORE_CALL, []), _end_injections()
    with contextlib.suppress(ClusterError):  # a cluster that has failed says so in the teardown
        own = [each for each in item.config.stash[_CHANGES].faults if each not in before]
        if report.passed and (idle := complaints + [each.never_fired() for each in own if not each.hits]):
            report.outcome, report.longrepr = "failed", "\n".join(idle)


# ---------------------------------------------------------------------- reports


class _Reported:
    """Attaches a cluster's logs to the reports of the tests that fail within the block."""

    def __init__(self, request: pytest.FixtureRequest, cluster: Cluster, *, from_now: bool) -> None:
        self._clusters = request.config.stash[_CLUSTERS]
        # The files of a rerun of chaos are removed before its report is shown.
        keeps = request.config.pluginmanager.has_plugin("tmpdir") and not request.config.getoption("kafka_chaos_plan")
        self._folders = request.getfixturevalue("tmp_path_factory") if keeps else None
        self._cluster = cluster
        self._from_now = from_now

    def __enter__(self) -> None:
        watched = _Watched(self._cluster, {}, self._folders)
        self._clusters[id(self._cluster)] = watched
        if self._from_now:
            _begin(watched)

    def __exit__(self, *_: object) -> None:
        del self._clusters[id(self._cluster)]


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.config.stash[_CHANGES].undo()  # what the previous teardown has done
    _select(item)
    for watched in item.config.stash[_CLUSTERS].values():
        _begin(watched)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    outcome: Any = yield
    report = outcome.get_result()
    if report.when == "call" and not item.stash.get(_IS_IN_BODY, False):
        _report_faults(item, report)
    if report.failed:
        with contextlib.suppress(Exception):  # the test's mocks of files are still in place
            report.sections += _log_sections(item.config)


def _log_sections(config: pytest.Config) -> list[tuple[str, str]]:
    """An excerpt of each log that has grown. A cluster's files end with it, so the test's part is copied."""
    from odradek.pytest_plugin.log_excerpts import excerpt

    grown = [
        (name, path, watched)
        for watched in config.stash[_CLUSTERS].values()
        for name, path in _logs(watched.cluster).items()
        if path.exists() and path.stat().st_size > watched.starts.get(path, 0)
    ]
    sections = []
    for name, path, watched in grown:
        lines, start = [], watched.starts.get(path, 0)
        with contextlib.suppress(OSError), path.open("rb") as file:
            file.seek(start)
            lines = excerpt((each.decode("utf-8", "replace") for each in file), len(grown))
            watched.starts[path] = file.tell()
            if watched.folders is not None:
                copy = watched.folders.mktemp("kafka-log") / f"{path.parent.name}.log"
                file.seek(start)
                with copy.open("wb") as target:
                    target.writelines(file)
                lines.append(f"The full log of this test: {copy}")
        sections.append((f"log of {name}", "\n".join(lines)))
    return sections


def _begin(watched: _Watched) -> None:
    """What comes from here on is the test's."""
    for path in _logs(watched.cluster).values():
        watched.starts[path] = path.stat().st_size if path.exists() else 0


def _logs(cluster: Cluster) -> dict[str, Path]:
    from odradek.dev.discovery.registry_note import registry_log

    if not _is_running(cluster):
        return {}
    brokers = {f"Kafka broker {broker}": cluster.log_file(broker) for broker in range(cluster.brokers)}
    return brokers | {"the schema registry": registry_log(cluster.log_file(0).parent.parent)}
