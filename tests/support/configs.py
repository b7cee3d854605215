"""The request that changes configs. `Cluster.alter_configs` also waits until the brokers use them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)

TOPIC, BROKER, GROUP = 2, 4, 32
_SET, _DELETE = 0, 1


def change_configs(
    call: Callable[[IncrementalAlterConfigsRequest, int], Any],
    kind: int,
    resource: str,
    values: Mapping[str, str | None],
) -> None:
    """Set configs, or take those back that are None; `call` sends a request of a version. Brokers hear of it a moment
    after the answer."""
    configs = [
        AlterableConfig(name=name, config_operation=_DELETE if value is None else _SET, value=value)
        for name, value in values.items()
    ]
    altered = AlterConfigsResource(resource_type=kind, resource_name=resource, configs=configs)
    (answer,) = call(IncrementalAlterConfigsRequest(resources=[altered]), 1).responses
    assert answer.error_code == 0, answer.error_message
