"""The pytest plugin: brokers for tests.

Fixtures: `kafka` (one broker for the whole session, shared by xdist's workers), `kafka_topic` (a topic of the test's
own on it), `kafka_cluster` (three brokers of the test's own, to be killed and paused). The marker
``@pytest.mark.kafka(brokers=2, config={...}, security="SASL_SSL")`` asks for another cluster; tests with equal markers
share one and run together. `kafka.client_config` is what clients of it need. `schema_registry` is the registry of
the test's `kafka` cluster.

pytest finds the fixtures and hooks by their names in this module, which itself has the hooks that several parts
share.

pytest imports these modules at every start, so what a cluster needs is imported by the fixtures. The exceptions are
JSON, the clock and randomness: an import during a test could bind that test's mock for good.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from typing import Any

import pytest

from odradek.pytest_plugin.faults import (
    CHANGES,
    Changes,
    inject,
    note_faults,
    pytest_fixture_setup,
    pytest_runtest_body,
    pytest_runtest_teardown,
    report_faults,
)
from odradek.pytest_plugin.fixtures import (
    kafka,
    kafka_cluster,
    kafka_topic,
    pytest_collection_finish,
    refuse_late_marker,
    schema_registry,
    select,
)
from odradek.pytest_plugin.log_reports import CLUSTERS, begin_logs, log_sections
from odradek.pytest_plugin.markers import MARKER, pytest_collection_modifyitems, pytest_generate_tests
from odradek.pytest_plugin.member_reports import LeftMembers
from odradek.pytest_plugin.options import CHAOS_LISTS, chaos_seeds, option, pytest_addoption

__all__ = [
    "inject",
    "kafka",
    "kafka_cluster",
    "kafka_topic",
    "pytest_addoption",
    "pytest_collection_finish",
    "pytest_collection_modifyitems",
    "pytest_fixture_setup",
    "pytest_generate_tests",
    "pytest_runtest_body",
    "pytest_runtest_teardown",
    "schema_registry",
]

_CHAOS_MARKER = "kafka_chaos(faults=..., spare=...): choose or spare kinds of fault; spare='all' spares the test"
_ENVIRONMENT: pytest.StashKey[dict[str, str]] = pytest.StashKey()


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """The reruns of chaos start from the environment as it was before a `conftest.py` wrote addresses into it."""
    early_config.stash[_ENVIRONMENT] = dict(os.environ)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", MARKER)
    config.addinivalue_line("markers", _CHAOS_MARKER)
    config.stash[CLUSTERS] = {}
    config.stash[CHANGES] = Changes()
    config.pluginmanager.register(LeftMembers())
    if (workers := option(config, "kafka_workers")) not in ("shared", "separate"):
        raise pytest.UsageError(f"kafka_workers must be shared or separate, not {workers!r}")
    if seed := chaos_seeds(config):
        from odradek.platform import IS_WINDOWS, left_out

        if IS_WINDOWS:
            raise pytest.UsageError(left_out("--kafka-chaos"))
        from odradek.pytest_plugin.chaos.plugin import register

        register(config, seed, config.stash.get(_ENVIRONMENT, dict(os.environ)))
    elif idle := [name for name in (*CHAOS_LISTS, "kafka_chaos_explain") if config.getoption(name)]:
        problem = f"--{idle[0].replace('_', '-')} has no effect without --kafka-chaos=SEED"
        config.issue_config_time_warning(pytest.PytestConfigWarning(problem), stacklevel=2)


def pytest_report_header(config: pytest.Config) -> list[str]:
    return [f"kafka chaos: seed {seed}"] if (seed := chaos_seeds(config)) else []


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.config.stash[CHANGES].undo()  # what the previous teardown has done
    select(item)
    begin_logs(item.config)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    refuse_late_marker(item)
    note_faults(item)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    outcome: Any = yield
    report = outcome.get_result()
    report_faults(item, report)
    if report.failed:
        with contextlib.suppress(Exception):  # the test's mocks of files are still in place
            report.sections += log_sections(item.config)
