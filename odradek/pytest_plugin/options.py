"""The plugin's options on the command line and in the ini file."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    pass

# name of the option and of the ini key -> (default, help)
_OPTIONS = {
    "kafka_zookeeper": (
        "embedded",
        "ZooKeeper of the fixtures' clusters: embedded, java, or HOST:PORT of a running one",
    ),
    "kafka_data_dir": ("", "directory for the data of the session's clusters (default: a temporary directory)"),
    "kafka_log_level": ("INFO", "log level of the brokers: DEBUG, INFO, WARNING or ERROR"),
    "kafka_containers": ("", "let containers reach the fixtures' clusters: docker, or an IPv4 address of this machine"),
    "kafka_partitioner": ("java", "whose hash `kafka.produce` uses for keys: java, or librdkafka for confluent-kafka"),
    "kafka_workers": ("shared", "whether pytest-xdist's workers share the `kafka` clusters: shared or separate"),
}
_CLUSTER_FILE = "a file of `odradek apply` that sets up the fixtures' clusters, relative to the root directory"
_AUTO_CREATE = "whether the fixtures' brokers create a topic when a client first uses it"
_CHAOS = "a seed, or several as in 1-5: run each test under faults that a correct application survives"
CHAOS_LISTS = {
    "kafka_chaos_faults": "the kinds of fault that chaos draws, as in default,failed-delivery",
    "kafka_chaos_spare": "the kinds of fault and the clients that chaos spares, as in duplicates,client:ID",
}
_EXPLAIN = "rerun the tests that fail under chaos with fewer faults, and name the guilty one"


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
    for name, text in CHAOS_LISTS.items():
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


def option(config: pytest.Config, name: str) -> str:
    given = config.getoption(name)
    return str(config.getini(name) if given is None else given)


def chaos_seeds(config: pytest.Config) -> str:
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
