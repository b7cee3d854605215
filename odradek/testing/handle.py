"""What `KafkaContainer.get_wrapped_container` returns in place of Docker's container object, and waits on it."""

from __future__ import annotations

import importlib
import sys
from typing import TYPE_CHECKING, Any, NoReturn, Protocol

from odradek.cluster import Cluster
from odradek.errors import ClusterError


class NeedsDockerError(NotImplementedError, AttributeError):
    """A member that only a real container has; the message says what to use. `hasattr` is false for it."""


class BrokerHandle:
    """The broker's state and logs, and the methods that tests use to disturb it."""

    def __init__(self, cluster: Cluster, start_lines: bytes) -> None:
        self._cluster = cluster
        self._start_lines = start_lines
        self._is_paused = False

    @property
    def status(self) -> str:
        """Docker's `running`, `paused` or `exited`."""
        try:
            if not self._cluster.running():
                return "exited"
        except ClusterError:
            return "exited"
        return "paused" if self._is_paused else "running"

    @property
    def attrs(self) -> dict[str, Any]:
        """The `State` part of `docker inspect`."""
        status = self.status
        health = {"Status": "healthy" if status == "running" else "unhealthy"}
        return {"State": {"Status": status, "Running": status != "exited", "Health": health}}

    def reload(self) -> None:
        """Does nothing: `status` and `attrs` are always current."""

    def logs(self, stdout: bool = True, stderr: bool = True) -> bytes:
        """Return the container's output.

        Standard error is the broker's log, and standard output has Kafka's start lines.
        """
        return (self._cluster.logs(0).encode() if stderr else b"") + (self._start_lines if stdout else b"")

    def pause(self) -> None:
        self._cluster.pause(0)
        self._is_paused = True

    def unpause(self) -> None:
        self._cluster.resume(0)
        self._is_paused = False

    def kill(self) -> None:
        self._cluster.kill(0)
        self._is_paused = False

    def restart(self, timeout: float | None = None) -> None:
        """Restart the broker. The broker keeps its data and ports, and serves when this returns."""
        self._cluster.restart(0)
        self._is_paused = False

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> NoReturn:
            raise NeedsDockerError(
                f"{name} needs a Docker container; use status, logs, pause, unpause, kill, restart, "
                "or KafkaContainer.cluster"
            )


class WaitStrategy(Protocol):
    def wait_until_ready(self, container: Any) -> object: ...


class _AsDockerContainer:
    """Passes the `isinstance` check of `ContainerStatusWaitStrategy`, and forwards everything else."""

    def __init__(self, container: object) -> None:
        self._container = container

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        found: type = importlib.import_module("testcontainers.core.container").DockerContainer
        return found

    def __getattr__(self, name: str) -> Any:
        return getattr(self._container, name)


def check_strategy(strategy: WaitStrategy) -> None:
    """Raises NeedsDockerError for a strategy that can never succeed."""
    if type(strategy).__name__ == "ExecWaitStrategy":
        raise NeedsDockerError("ExecWaitStrategy needs a Docker container; remove it: start() waits for the broker")


def wait_until_ready(strategy: WaitStrategy, container: object) -> None:
    """Wait as a strategy of testcontainers says. Raises what the strategy raises."""
    strategy.wait_until_ready(_AsDockerContainer(container) if "testcontainers" in sys.modules else container)
