"""One cluster for several processes, such as pytest-xdist's workers: the first starts it, the last ends it."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path
from typing import Any

from odradek.cluster import Cluster, Fault, started
from odradek.cluster.supervisor import Address, Connection
from odradek.dev.unmocked import from_json, to_json
from odradek.errors import ClusterError, InvalidFaultError
from odradek.platform.files import locks

_MAX_BYTES = 65_536


class SharedCluster(Cluster):
    """A cluster that everybody has who asks with the same ``directory`` and ``name``; `stop` lets go of it."""

    def __init__(
        self,
        directory: Path,
        name: str,
        brokers: int = 1,
        config: Mapping[str, object] | None = None,
        *,
        zookeeper: str = "embedded",
        data_dir: str | os.PathLike[str] | None = None,
        log_level: str = "INFO",
        security: str = "PLAINTEXT",
        containers: bool | str = False,
        schema_registry: bool = False,
        tiered_storage: bool = False,
        cluster_file: Iterable[str] = (),
        partitioner: str = "java",
    ) -> None:
        super().__init__(
            brokers,
            config,
            zookeeper=zookeeper,
            data_dir=data_dir,
            log_level=log_level,
            security=security,
            containers=containers,
            schema_registry=schema_registry,
            tiered_storage=tiered_storage,
            cluster_file=cluster_file,
            partitioner=partitioner,
        )
        self._note = directory / f"{name}.json"
        self._lock_file = directory / f"{name}.lock"
        self.was_running = False

    def start(self, timeout: float | None = None) -> Cluster:
        """Join the cluster, or start it; all brokers serve when this returns."""
        with self._locked():
            self.was_running = self._join()
            if not self.was_running:
                super().start(timeout)
                assert self._process is not None
                with open(self._note, "wb", opener=_private) as file:
                    file.write(to_json(asdict(self._process.address)))
                self._process.leave()
                self._process = None
        if self.was_running and (self._wants_registry or self._description["has_schemas"]):
            try:
                self.start_schema_registry()
            except BaseException:
                self.stop()
                raise
        started.add(self._ask)
        return self

    def stop(self) -> None:
        """Let go of it; if nobody else holds it, nothing is left when this returns."""
        started.remove(self._ask)
        if self._process is not None:
            super().stop()  # it did not start
        elif self._connection is not None:
            with self._locked():
                self._connection.leave()
                self._connection = self._registry = None

    @contextmanager
    def _locked(self) -> Iterator[None]:
        """Keeps the other processes from starting, joining or leaving the cluster."""
        with self._lock_file.open("ab") as file:
            locks.flock(file, locks.LOCK_EX)
            yield

    def _join(self) -> bool:
        try:
            with self._note.open("rb") as file:
                address = Address(**from_json(file.read(_MAX_BYTES)))
            connection = Connection(address)
        except (OSError, ValueError, TypeError, ClusterError):
            return False
        try:
            self._description = connection.ask("describe")
        except ClusterError:
            connection.close()
            return False
        self._connection = connection
        return True


def _private(path: str, flags: int) -> int:
    """The note holds a token: it is its writer's alone."""
    return os.open(path, flags, 0o600)


class WorkersCluster(SharedCluster):
    def reset(self) -> None:
        """Refuse a reset, because it would remove the topics of tests that are running in other workers."""
        raise ClusterError(
            "nothing was reset: pytest-xdist's workers share this cluster; run pytest with --kafka-workers=separate"
        )

    def inject(self, api: str, **arguments: Any) -> Fault:
        """Inject a fault, but refuse one that is not aimed at something of the test's own."""
        if all(arguments.get(name) is None for name in ("topic", "group", "transactional_id", "client_id")):
            raise InvalidFaultError(
                "pytest-xdist's workers share this cluster, so a fault needs a topic, group, transactional_id or "
                "client_id; or run pytest with --kafka-workers=separate"
            )
        return super().inject(api, **arguments)
