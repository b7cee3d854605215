"""Refuses a start because of dynamic configs in ZooKeeper, and names the command that deletes them."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from pathlib import Path

from odradek.broker.config.honoured import check_dynamic
from odradek.broker.config.keys.definition import ConfigError


class StoredConfigError(ConfigError):
    """Dynamic configs of a broker, or of all brokers if `broker_id` is None, cannot be used."""

    def __init__(self, broker_id: int | None, reasons: Mapping[str, str]) -> None:
        whose = "all brokers" if broker_id is None else f"broker {broker_id}"
        super().__init__(f"a dynamic config of {whose}, stored in ZooKeeper, is refused: {'; '.join(reasons.values())}")
        self._arguments = ["--broker-defaults"] if broker_id is None else ["--broker", str(broker_id)]
        self._arguments += reasons

    def remedy(self, connect: str, embedded: Path | None) -> str:
        """Name the command that deletes the configs. `embedded` is the data directory of a container's ZooKeeper."""
        place = ["--zookeeper", connect] if embedded is None else ["--zookeeper-dir", str(embedded)]
        text = f"delete it with `{shlex.join(['odradek', 'configs', 'delete', *place, *self._arguments])}`"
        if embedded is None:
            return f"{text} (for odradek dev, replace --zookeeper by --zookeeper-dir with the path of its --data-dir)"
        return f"{text}, run as the container's command"


def check_stored(broker_id: int | None, overrides: Mapping[str, str]) -> None:
    """Raise `StoredConfigError` with every override that `check_dynamic` refuses."""
    reasons = {}
    for name, text in overrides.items():
        try:
            check_dynamic(name, text)
        except ConfigError as error:
            reasons[name] = str(error)
    if reasons:
        raise StoredConfigError(broker_id, reasons)
