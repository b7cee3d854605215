"""What the tests of the console and its pictures run on: a cluster with something in it, and Debian's Chromium."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Browser, sync_playwright

from odradek.dev.ports import free_ports
from tests.console.content import fill
from tests.support.cluster import HOST, Cluster, running_cluster
from tests.support.prerequisites import require

BROKERS = 3


@contextmanager
def running_console(directory: Path, zookeeper: str, more: Mapping[str, str] | None = None) -> Iterator[Cluster]:
    """Three brokers with a console each; that of broker 0 may change things."""
    ports = free_ports(BROKERS)
    own = {number: {"odradek.http.port": str(port)} for number, port in enumerate(ports)}
    own[0]["odradek.console.write"] = "true"
    settings = {
        "odradek.console.peers": _peers(ports),
        "offsets.topic.num.partitions": "3",
        "transaction.state.log.num.partitions": "3",
        "zookeeper.session.timeout.ms": "6000",
        **(more or {}),
    }
    with running_cluster(["odradek"] * BROKERS, directory, zookeeper, settings, own) as made:
        fill(made)
        yield made


@contextmanager
def fresh_console(directory: Path, zookeeper: str, more: Mapping[str, str] | None = None) -> Iterator[Cluster]:
    """Two brokers without topics, whose consoles may change things."""
    ports = free_ports(2)
    settings = {
        "odradek.console.peers": _peers(ports),
        "odradek.console.write": "true",
        "offsets.topic.num.partitions": "3",
        "transaction.state.log.num.partitions": "1",
        **(more or {}),
    }
    own = {number: {"odradek.http.port": str(port)} for number, port in enumerate(ports)}
    with running_cluster(["odradek"] * 2, directory, zookeeper, settings, own) as made:
        yield made


def _peers(ports: list[int]) -> str:
    return ",".join(f"{number}=http://{HOST}:{port}/console/" for number, port in enumerate(ports))


def console_of(cluster: Cluster, broker: int = 0) -> str:
    """Where a broker's console is."""
    return f"http://{HOST}:{cluster.brokers[broker].settings['odradek.http.port']}/console/"


@contextmanager
def running_browser() -> Iterator[Browser]:
    """Without a window."""
    found = require("chromium")
    with sync_playwright() as playwright:
        # A root user, as in CI's container, has no sandbox.
        browser = playwright.chromium.launch(executable_path=found, args=["--no-sandbox"])
        yield browser
        browser.close()
