"""`/feature`: finalized feature levels. Those of `feature_levels` cannot be removed."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from odradek.controller.events.core import ControllerCore
from odradek.controller.feature_levels import FEATURES, IMPLIED, KAFKA4, lacking_message
from odradek.controller.partitions.reassignment import PartitionError
from odradek.controller.zk.znodes.payloads import FEATURE_VERSION, FeatureZnode
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.update_features import FeatureUpdateKey

logger = logging.getLogger("controller.features")

UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3

# Waits until this broker's own feature cache has seen a version of the znode; raises on time-out.
AwaitFeatureVersion = Callable[[int], None]


@dataclass(frozen=True, slots=True)
class FeatureUpdate:
    """One wish of an UpdateFeatures request; a level below 1 deletes the feature."""

    name: str
    level: int
    upgrade_type: int = UPGRADE

    @classmethod
    def of(cls, update: FeatureUpdateKey, version: int) -> FeatureUpdate:
        """Convert an entry of an UpdateFeatures request. Version 0 has a flag in place of the upgrade type."""
        if version >= 1:
            return cls(update.feature, update.max_version_level, update.upgrade_type)
        return cls(update.feature, update.max_version_level, SAFE_DOWNGRADE if update.allow_downgrade else UPGRADE)


def _enabled(current: FeatureZnode) -> FeatureZnode:
    """Return the znode as this controller keeps it. One with a protocol below 2.7 has left it disabled."""
    if current.enabled and current.features.keys() & set(FEATURES):
        return current
    return FeatureZnode(FEATURE_VERSION, True, current.features if current.enabled else {})


class Features:
    """Sets up and updates the finalized features in `/feature`. It runs on the event thread."""

    def __init__(self, core: ControllerCore, await_version: AwaitFeatureVersion | None = None) -> None:
        self._core = core
        self._await_version = await_version

    def setup(self) -> None:
        """At failover: enable the znode, and wait until the own cache has it."""
        core = self._core
        if core.zk.feature() is None:
            core.zk.create_feature(FeatureZnode(FEATURE_VERSION, enabled=True))

        def change(current: FeatureZnode) -> FeatureZnode:
            wanted = _enabled(current)
            core.context.finalized_features = dict(wanted.features)
            return wanted

        version = core.zk.update_feature(change, core.fence)
        if self._await_version is not None:
            self._await_version(version)

    def update(
        self, updates: Sequence[FeatureUpdate], validate_only: bool, *, all_or_none: bool = False
    ) -> dict[str, PartitionError]:
        """The outcome of each update; all accepted ones are written at once."""
        finalized = dict(self._core.context.finalized_features)
        results: dict[str, PartitionError] = {}
        for update in updates:
            error = self._refusal(update, finalized)
            results[update.name] = PartitionError() if error is None else PartitionError(*error)
            if error is None and update.name in FEATURES:
                finalized[update.name] = update.level
            elif error is None:
                finalized.pop(update.name, None)
        if all_or_none and not all(result.ok for result in results.values()):
            return results
        if validate_only or finalized == self._core.context.finalized_features:
            return results
        try:
            wanted = FeatureZnode(FEATURE_VERSION, True, finalized)
            version = self._core.zk.update_feature(lambda _: wanted, self._core.fence)  # only a controller writes it
            self._core.context.finalized_features = finalized
            if self._await_version is not None:
                self._await_version(version)
        except Exception as error:
            logger.exception("Could not update the finalized features")
            failed = PartitionError(ErrorCode.FEATURE_UPDATE_FAILED, str(error))
            return {name: failed if result.ok else result for name, result in results.items()}
        return results

    def _refusal(self, update: FeatureUpdate, finalized: dict[str, int]) -> tuple[ErrorCode, str] | None:
        def refuse(message: str) -> tuple[ErrorCode, str]:
            return ErrorCode.INVALID_REQUEST, message

        if not update.name:
            return refuse("Feature name can not be empty.")
        if update.upgrade_type not in (UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE):
            return refuse("Received unknown upgrade type.")
        if update.name in FEATURES or update.name in IMPLIED:
            feature = KAFKA4 if update.name in IMPLIED else update.name
            reason = self._own_refusal(update, feature, is_enabled=feature in finalized)
            return None if reason is None else (ErrorCode.INVALID_UPDATE_VERSION, reason)
        if update.level >= 1:
            return refuse("Could not apply finalized feature update because the provided feature is not supported.")
        if update.upgrade_type == UPGRADE:
            return refuse("Can not provide a level below 1 without the downgrade flag set: that deletes the feature.")
        if update.name not in finalized:
            return refuse(f"Can not delete non-existing finalized feature: '{update.name}'")
        return None

    def _own_refusal(self, update: FeatureUpdate, feature: str, *, is_enabled: bool) -> str | None:
        level = IMPLIED.get(update.name, 1)
        if is_enabled:
            fixed = f"{update.name} is fixed at {level}: {feature} cannot be disabled."
            return None if update.level == level else fixed
        if update.name != feature:
            return f"{update.name} is part of the {KAFKA4} feature; enable it with `odradek features enable {KAFKA4}`."
        if update.level != level:
            return f"{feature} has only the level {level}."
        # From ZooKeeper: the controller may not have processed the latest registration yet.
        registered = self._core.zk.brokers(skip_unreadable=True)
        lacking = sorted(broker_id for broker_id, broker in registered.items() if feature not in broker.features)
        return lacking_message(lacking, feature) if lacking else None
