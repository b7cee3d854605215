"""The fixtures, and the change from one `kafka` cluster to another between tests."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from odradek.dev.unmocked import random_hex
from odradek.pytest_plugin.faults import CHANGES, is_running
from odradek.pytest_plugin.log_reports import CLUSTERS, Reported
from odradek.pytest_plugin.markers import Settings, choice_of, settings_of
from odradek.pytest_plugin.options import chaos_seeds, option

if TYPE_CHECKING:
    from odradek.cluster import Cluster, SchemaRegistry
    from odradek.pytest_plugin.shared_cluster import SharedCluster

_NAME_LENGTH = 200
_DEFAULT_CLUSTER: pytest.StashKey[Cluster] = pytest.StashKey()
_USERS: pytest.StashKey[_FixtureUsers] = pytest.StashKey()
# What the markers of the current test asked for when its setup began.
_CHOICE: pytest.StashKey[Settings | str] = pytest.StashKey()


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
        if cluster is None or not is_running(cluster):
            cluster = shared = _session_cluster(request.config, tmp_path_factory.getbasetemp(), settings)
            shared.start()
            was_running = shared.was_running
            if settings == Settings():  # it outlives this fixture, which ends before a test with other settings
                stash[_DEFAULT_CLUSTER] = cluster
                request.session.addfinalizer(cluster.stop)
            else:
                stack.callback(cluster.stop)
        stash[CHANGES].follow(cluster, outages=True)
        with Reported(request, cluster, from_now=was_running):
            yield cluster


def _session_cluster(config: pytest.Config, directory: Path, settings: Settings) -> SharedCluster:
    from odradek.network.inputs.directories import check_argument
    from odradek.pytest_plugin.shared_cluster import SharedCluster, WorkersCluster

    name, kind = _name_of(settings), SharedCluster
    if (worker := getattr(config, "workerinput", None)) is not None:
        directory = directory.parent  # of all of xdist's workers
        if option(config, "kafka_workers") == "separate" or chaos_seeds(config):
            name += f"-{worker['workerid']}"
        elif worker["workercount"] > 1:
            kind = WorkersCluster
    data = option(config, "kafka_data_dir")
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
        if is_running(kafka):
            kafka.delete_topic(name)
    except ClusterError as error:
        if "UNKNOWN_TOPIC_OR_PARTITION" not in str(error):  # the test has deleted it itself
            raise


@pytest.fixture
def kafka_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three brokers for this test alone, to kill, pause and restart."""
    _require_platform()
    from odradek.cluster import Cluster

    settings = settings_of(request.node, 3)
    config = request.config
    cluster = Cluster(settings.brokers, _broker_config(config, settings), **_cluster_options(config, settings))
    config.stash[CHANGES].follow(cluster, outages=False)
    with cluster, Reported(request, cluster, from_now=False):
        yield cluster


def _require_platform() -> None:
    from odradek.errors import unsupported_platform

    if problem := unsupported_platform():
        pytest.fail(f"odradek: {problem}", pytrace=False)


def _broker_config(config: pytest.Config, settings: Settings) -> dict[str, str]:
    defaults = {} if config.getini("kafka_auto_create_topics") else {"auto.create.topics.enable": "false"}
    return defaults | dict(settings.config)


def _cluster_options(config: pytest.Config, settings: Settings) -> dict[str, Any]:
    options = {
        name: option(config, f"kafka_{name}") for name in ("zookeeper", "log_level", "containers", "partitioner")
    }
    files = settings.cluster_file
    if files is None:
        files = config.getoption("kafka_cluster_file") or config.getini("kafka_cluster_file")
    return {**options, "security": settings.security, "cluster_file": [str(config.rootpath / each) for each in files]}


def _name_of(settings: Settings) -> str:
    """The same in every worker."""
    import hashlib

    if settings == Settings():
        return "kafka"
    # The name is also that of a data directory, which must stay the same for markers without files.
    values = tuple(each for each in settings if each is not None)
    return "kafka-" + hashlib.sha256(repr(values).encode()).hexdigest()[:12]


# ---------------------------------------------------------------------- between tests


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


def pytest_collection_finish(session: pytest.Session) -> None:
    if _USERS not in session.config.stash:  # also without markers: a hook may add one before a test's setup
        session.config.stash[_USERS] = _FixtureUsers("kafka")
        session.config.pluginmanager.register(session.config.stash[_USERS])


def select(item: pytest.Item) -> None:
    """Prepare for the cluster that a test asks for.

    pytest caches `kafka` for the session, so it is ended before a test that asks for another cluster, and after one
    that has stopped it.
    """
    stash, choice = item.config.stash, choice_of(item)
    is_other = choice != stash.get(_CHOICE, choice)
    is_stopped = not all(is_running(each.cluster) for each in stash[CLUSTERS].values())
    stash[_CHOICE] = choice
    if (is_other or is_stopped) and _USERS in stash:
        stash[_USERS].finish()


def refuse_late_marker(item: pytest.Item) -> None:
    """Fail a test whose marker has changed since its cluster was selected."""
    names, choice = getattr(item, "fixturenames", ()), choice_of(item)
    # `getfixturevalue` adds no name, so a valid marker counts unless it is for `kafka_cluster`.
    is_for_kafka = "kafka" in names or (isinstance(choice, Settings) and "kafka_cluster" not in names)
    if is_for_kafka and item.config.stash.get(_CHOICE, choice) != choice:
        pytest.fail("@pytest.mark.kafka was added during the test's setup, which is too late", pytrace=False)
