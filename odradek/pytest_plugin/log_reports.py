"""Adds the logs of the clusters to the report of a test that fails."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import pytest

from odradek.pytest_plugin.faults import is_running

if TYPE_CHECKING:
    from odradek.cluster import Cluster

CLUSTERS = pytest.StashKey["dict[int, _Watched]"]()


class _Watched(NamedTuple):
    """A cluster whose logs belong to the report of a test that fails; where the test began in each."""

    cluster: Cluster
    starts: dict[Path, int]
    folders: pytest.TempPathFactory | None
    """For copies of the logs."""


class Reported:
    """Attaches a cluster's logs to the reports of the tests that fail within the block."""

    def __init__(self, request: pytest.FixtureRequest, cluster: Cluster, *, from_now: bool) -> None:
        self._clusters = request.config.stash[CLUSTERS]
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


def begin_logs(config: pytest.Config) -> None:
    """Note where the logs of all clusters stand as a test begins."""
    for watched in config.stash[CLUSTERS].values():
        _begin(watched)


def log_sections(config: pytest.Config) -> list[tuple[str, str]]:
    """An excerpt of each log that has grown. A cluster's files end with it, so the test's part is copied."""
    from odradek.pytest_plugin.log_excerpts import excerpt

    grown = [
        (name, path, watched)
        for watched in config.stash[CLUSTERS].values()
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

    if not is_running(cluster):
        return {}
    brokers = {f"Kafka broker {broker}": cluster.log_file(broker) for broker in range(cluster.brokers)}
    return brokers | {"the schema registry": registry_log(cluster.log_file(0).parent.parent)}
