"""The `kafka4` feature in a broker: whether it supports it, and how a new cluster starts with it."""

from __future__ import annotations

import logging

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.server_settings import controller_config, supported_features
from odradek.controller.feature_levels import KAFKA4
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.payloads import FeatureZnode

logger = logging.getLogger("broker.assembly.features")


def finalize_initial_features(config: KafkaConfig, zk: ZkClient) -> None:
    """Apply `odradek.initial.features` if the cluster has no id yet.

    Every broker calls this before it creates the id, so whichever starts first, all find the feature at their start.
    """
    if KAFKA4 not in config["odradek.initial.features"] or zk.cluster_id() is not None:
        return
    if KAFKA4 in supported_features(config):
        zk.create_feature(FeatureZnode(controller_config(config).feature_json_version, True, {KAFKA4: 1}))
    else:
        logger.warning("odradek.initial.features has no effect: %s needs inter.broker.protocol.version 3.9", KAFKA4)
