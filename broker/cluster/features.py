"""The cluster's finalized feature levels (KIP-584)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from odradek.controller.feature_levels import KAFKA4


@dataclass(frozen=True, slots=True)
class Features:
    """Finalized features from `/feature`; the epoch is the version of that znode, -1 if unknown."""

    epoch: int = -1
    levels: Mapping[str, int] = field(default_factory=dict)
    supported: Mapping[str, int] = field(default_factory=dict)
    """The highest level of each feature that this broker can run with."""

    @property
    def has_kafka4(self) -> bool:
        """Whether the cluster serves the APIs of Kafka 4."""
        return KAFKA4 in self.levels
