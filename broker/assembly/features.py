"""The features in a broker: how a new cluster starts with them, and what changes when `kafka4` is enabled."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import replace

from odradek.broker.assembly.settings import controller_config, supported_features
from odradek.broker.cluster.feature_listener import IncompatibleFeaturesError
from odradek.broker.cluster.features import Features
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.registry import handlers_for
from odradek.controller.feature_levels import FEATURES, KAFKA4, TIERED_STORAGE
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.payloads import FeatureZnode, PayloadError

logger = logging.getLogger("broker.assembly.features")

_NEEDS = {KAFKA4: "inter.broker.protocol.version 3.9", TIERED_STORAGE: "remote.log.storage.system.enable=true"}


def finalize_initial_features(config: KafkaConfig, zk: ZkClient) -> None:
    """Apply `odradek.initial.features` if the cluster has no id yet.

    Every broker calls this before it creates the id, so whichever starts first, all find the feature at their start.
    """
    wanted = [name for name in FEATURES if name in config["odradek.initial.features"]]
    if not wanted or zk.cluster_id() is not None:
        return
    levels = {name: 1 for name in wanted if name in supported_features(config)}
    if levels:
        zk.create_feature(FeatureZnode(controller_config(config).feature_json_version, True, levels))
    for name in wanted:
        if name not in levels:
            logger.warning("odradek.initial.features has no effect: %s needs %s", name, _NEEDS[name])


def refuse_old_protocol(config: KafkaConfig, zk: ZkClient) -> None:
    """Raises IncompatibleFeaturesError if the cluster has a feature and this broker is configured to lack it."""
    if KAFKA4 in supported_features(config):
        return
    try:
        found = zk.feature()
    except PayloadError:
        return  # counts as no features, as in the listener
    for name in FEATURES:
        if found is not None and name in found[0].features:
            raise IncompatibleFeaturesError(
                f"the cluster has the {name} feature, which needs {_NEEDS[KAFKA4]}; remove that setting"
            )


def apply_features(
    broker: BrokerContext, dispatcher: Dispatcher, on_enabled: Callable[[], None], now: Features
) -> None:
    """Serve what the cluster's features allow.

    `on_enabled` must make clients negotiate versions again. One that learned of transactions version 2 on a new
    connection would otherwise send its transactional writes over an old one, in a version that adds no partitions.
    """
    is_new = now.has_kafka4 and not broker.features.has_kafka4
    supported = {name: each["max_version"] for name, each in supported_features(broker.config, now.levels).items()}
    dispatcher.serve(handlers_for(broker.config, has_kafka4=now.has_kafka4))
    broker.features = replace(now, supported=supported)
    for listener in broker.feature_listeners:
        listener()
    if is_new:
        on_enabled()
