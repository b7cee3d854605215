"""Reads and enables the features of a cluster (KIP-584). The functions raise ApiError and OSError."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.network.version import SOFTWARE_NAME, VERSION


class Features(NamedTuple):
    """The features that a broker supports, and the lowest and highest level of those that it sees enabled."""

    supported: set[str]
    enabled: dict[str, tuple[int, int]]


def read_features(call: Callable[[Request], Any]) -> Features:
    """The features according to the broker that `call` reaches."""
    response = call(ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version=VERSION))
    return Features(
        {each.name for each in response.supported_features},
        {each.name: (each.min_version_level, each.max_version_level) for each in response.finalized_features},
    )


def features_by_broker(client: ClusterClient) -> dict[int, Features]:
    """The features according to each live broker, in the order of their ids."""
    return {broker: read_features(partial(client.call_broker, broker)) for broker in sorted(client.brokers())}


def enable_feature(client: ClusterClient, feature: str, *, validate_only: bool = False) -> tuple[int, str | None]:
    """Enable a feature for good, and return the error code and message."""
    update = FeatureUpdateKey(feature=feature, max_version_level=1)
    response = client.call_controller(UpdateFeaturesRequest(feature_updates=[update], validate_only=validate_only))
    failed = next((each for each in response.results if each.error_code and not response.error_code), response)
    return failed.error_code, failed.error_message
