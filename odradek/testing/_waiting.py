"""Runs the wait strategies of testcontainers, which this package does not depend on."""

from __future__ import annotations

import importlib
import sys
from typing import Any, Protocol

from odradek.testing._handle import NeedsDockerError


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
    """Raises what the strategy raises."""
    strategy.wait_until_ready(_AsDockerContainer(container) if "testcontainers" in sys.modules else container)
