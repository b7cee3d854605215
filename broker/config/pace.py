"""The settings that say when and where the assignments of a group are computed (KIP-1263)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from odradek.broker.config.kafka_config import KafkaConfig

_KEYS = {
    "consumer": ("consumer.assignment.interval.ms", "consumer.assignor.offload.enable"),
    "share": ("share.assignment.interval.ms", "share.assignor.offload.enable"),
}


class Pace(NamedTuple):
    """How often a group's assignment is computed, and whether in the background.

    `interval_ms` is None unless the broker or the group sets it.
    """

    interval_ms: int | None = None
    is_offloaded: bool = True

    @classmethod
    def of_broker(cls, config: KafkaConfig, group_type: str) -> Pace:
        given = {key: config[f"group.{key}"] for key in _KEYS[group_type] if f"group.{key}" in config.originals}
        return cls().overridden(group_type, given)

    def overridden(self, group_type: str, values: Mapping[str, Any]) -> Pace:
        """This pace with a group's own settings, from its parsed configs `values`."""
        interval, offload = _KEYS[group_type]
        return Pace(values.get(interval, self.interval_ms), values.get(offload, self.is_offloaded))
