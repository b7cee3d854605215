"""``odradek features``: show and enable the cluster's feature level."""

from __future__ import annotations

import click

from odradek.cli.client import bootstrap_option, cluster
from odradek.cli.output import listing, say, warn
from odradek.cli.table import print_table
from odradek.client._refusals import check_code
from odradek.client.errors import CommandError
from odradek.controller.feature_levels import KAFKA4, lacking_message
from odradek.dev.polling import wait_until
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from odradek.network.protocol.messages.update_features import FeatureUpdateKey, UpdateFeaturesRequest
from odradek.timer.clock import SystemClock

_NO_WAY_BACK = (
    f"{KAFKA4} cannot be disabled again. Apache Kafka 3.9 and Odradek releases without it refuse to start in a cluster "
    "that has it, so going back needs a backup of ZooKeeper and of the log directories from before."
)
_DEFAULT_STATE_REPLICAS = 3
_FEW_BROKERS = (
    f"with fewer than {_DEFAULT_STATE_REPLICAS} brokers, share groups get no partitions unless the brokers set "
    "share.coordinator.state.topic.replication.factor and share.coordinator.state.topic.min.isr to at most their number"
)


@click.group("features")
def command() -> None:
    """Show and enable the features of Kafka 4."""


@command.command("list")
@bootstrap_option
def list_(bootstrap_server: str) -> None:
    """Show whether each feature is enabled, and which brokers do not support it."""
    with cluster(bootstrap_server) as client:
        responses = _ask_brokers(client)
    is_enabled = any(map(_is_enabled, responses.values()))
    lacking = _lacking(responses)
    row = (KAFKA4, "yes" if is_enabled else "no", ",".join(map(str, lacking)) or "-")
    listing(
        [{"feature": KAFKA4, "enabled": is_enabled, "unsupported_by": lacking}],
        lambda: print_table(("FEATURE", "ENABLED", "UNSUPPORTED-BY"), [row]),
    )


@command.command("enable")
@click.argument("feature", type=click.Choice([KAFKA4]))
@bootstrap_option
@click.option("--dry-run", is_flag=True, help="Only check that every registered broker supports the feature.")
@click.option("--force", is_flag=True, help="Do not ask for confirmation.")
def enable(feature: str, bootstrap_server: str, dry_run: bool, force: bool) -> None:
    """Enable share groups, the consumer protocol and the API versions of Kafka 4.

    This needs no restart; connected clients reconnect once. It cannot be undone: afterwards, Apache Kafka 3.9 and
    Odradek releases without the feature refuse to start in this cluster.
    """
    with cluster(bootstrap_server) as client:
        responses = _ask_brokers(client)
        if any(map(_is_enabled, responses.values())):
            say(f"{feature} is already enabled.", feature=feature, enabled=True)
            return
        if lacking := _lacking(responses):
            raise CommandError(lacking_message(lacking))
        _update(client, validate_only=True)
        warn(_NO_WAY_BACK)
        if len(responses) < _DEFAULT_STATE_REPLICAS:
            warn(_FEW_BROKERS)
        if dry_run:
            say(f"{feature} can be enabled.", feature=feature, enabled=False)
            return
        if not force:
            _confirm(feature)
        _update(client, validate_only=False)
        timeout_ms = client.request_timeout_ms
        if not wait_until(lambda: all(map(_is_enabled, _ask_brokers(client).values())), SystemClock(), timeout_ms):
            warn(f"some brokers have not applied {feature} yet; check their connection to ZooKeeper")
    say(f"Enabled {feature}.", feature=feature, enabled=True)


def _confirm(feature: str) -> None:
    try:
        click.confirm(f"Enable {feature}?", abort=True, err=True)
    except click.Abort:
        raise CommandError(f"{feature} was not enabled; use --force to skip the confirmation", exit_code=130) from None


def _ask_brokers(client: ClusterClient) -> dict[int, ApiVersionsResponse]:
    request = ApiVersionsRequest(client_software_name="odradek", client_software_version="1")
    return {broker: client.call_broker(broker, request) for broker in sorted(client.brokers())}


def _is_enabled(response: ApiVersionsResponse) -> bool:
    return any(each.name == KAFKA4 for each in response.finalized_features)


def _lacking(responses: dict[int, ApiVersionsResponse]) -> list[int]:
    return [
        broker
        for broker, response in responses.items()
        if not any(each.name == KAFKA4 for each in response.supported_features)
    ]


def _update(client: ClusterClient, *, validate_only: bool) -> None:
    update = FeatureUpdateKey(feature=KAFKA4, max_version_level=1)
    response = client.call_controller(UpdateFeaturesRequest(feature_updates=[update], validate_only=validate_only))
    for result in (response, *response.results):
        check_code(result.error_code, result.error_message)
