"""A release of the Helm chart, as docker/chart describes it to each of its pods."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from odradek.container.plan import RefusedError

VARIABLE = "ODRADEK_CHART"
POD = f"{VARIABLE}_POD"
"""The name of a broker's pod. The chart's other pods are only clients."""
NODE = f"{VARIABLE}_NODE"
PASSWORDS = {key: f"{VARIABLE}_{key.upper()}" for key in ("login", "metrics", "zookeeper")}
"""The variable for each key of the generated Secret."""
SERVICE_PORT = 9092


@dataclass(frozen=True)
class Release:
    """The fields that share a name with one of the chart's values have that value."""

    name: str
    namespace: str
    is_single: bool
    has_tls: bool
    has_logins: bool
    zookeeper: str
    storage: dict[str, str]
    external: dict[str, Any]
    settings: dict[str, str | float | bool]
    registry: bool
    console: bool
    metrics: bool

    @classmethod
    def of(cls, environment: Mapping[str, str]) -> Release:
        """Raises `RefusedError`."""
        try:
            return cls(**json.loads(environment[VARIABLE]))
        except (TypeError, ValueError) as error:
            raise RefusedError(f"{VARIABLE}: use the chart of this image's version ({error})") from None

    @property
    def runs_zookeeper(self) -> bool:
        """Whether ZooKeeper has a pod of its own. A single broker has it in its container."""
        return not (self.is_single or self.zookeeper)

    def host(self, suffix: str = "") -> str:
        """The DNS name of one of the release's Services."""
        return f"{self.name}{suffix}.{self.namespace}.svc"
