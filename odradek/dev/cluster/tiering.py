"""Tiered storage in a local cluster: its settings, and its feature."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from odradek.client.admin.features import enable_feature, features_by_broker
from odradek.client.errors import CommandError
from odradek.controller.feature_levels import TIERED_STORAGE
from odradek.dev.cluster.brokers import DevCluster
from odradek.network.protocol.errors import ApiError

STORE_FOLDER = "remote-store"
_TIERING_SWITCH, _STORE = "remote.log.storage.system.enable", "odradek.remote.store"
_FEATURES_TIMEOUT_MS = 5_000


def with_tiering(directory: Path, settings: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of tiered storage, with `settings` on top.

    It creates the store's folder unless they name a store. Raises CommandError.
    """
    if settings.get(_TIERING_SWITCH, "true").strip().lower() != "true":
        raise CommandError(
            f"tiered storage cannot be combined with {_TIERING_SWITCH}={settings[_TIERING_SWITCH]}", exit_code=2
        )
    folder = (directory / STORE_FOLDER).absolute()
    if _STORE not in settings:
        folder.mkdir(exist_ok=True)
    return {_TIERING_SWITCH: "true", _STORE: folder.as_uri(), "remote.log.manager.task.interval.ms": "1000", **settings}


def has_feature_everywhere(cluster: DevCluster) -> bool:
    """Whether every broker has applied the feature. If not, it is enabled, so the caller asks again."""
    try:
        with cluster.client(cluster.brokers, _FEATURES_TIMEOUT_MS) as client:
            if all(TIERED_STORAGE in each.enabled for each in features_by_broker(client).values()):
                return True
            enable_feature(client, TIERED_STORAGE)
    except (OSError, ApiError):
        return False
    return False
