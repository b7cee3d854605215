"""``odradek features``: show and enable the cluster's features."""

from __future__ import annotations

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.terminal.output import listing, say, warn
from odradek.cli.terminal.table import print_table
from odradek.client.admin.features import Features, enable_feature, features_by_broker
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.controller.feature_levels import FEATURES, KAFKA4, lacking_message
from odradek.timer.clock import SystemClock
from odradek.timer.polling import wait_until

_NO_WAY_BACK = (
    "cannot be disabled again. Apache Kafka 3.9 and Odradek releases without it refuse to start in a cluster "
    "that has it, so going back needs a backup of ZooKeeper and of the log directories from before."
)
_DEFAULT_STATE_REPLICAS = 3
_FEW_BROKERS = (
    f"with fewer than {_DEFAULT_STATE_REPLICAS} brokers, share groups get no partitions unless the brokers set "
    "share.coordinator.state.topic.replication.factor and share.coordinator.state.topic.min.isr to at most their number"
)


@click.group("features")
def command() -> None:
    """Show and enable the features of Kafka 4, and tiered storage."""


@command.command("list")
@bootstrap_option
def list_(bootstrap_server: str) -> None:
    """Show whether each feature is enabled, and which brokers do not support it."""
    with cluster(bootstrap_server) as client:
        responses = features_by_broker(client)
    found = [(name, any(_enabled(responses, name)), _lacking(responses, name)) for name in FEATURES]
    rows = [(name, "yes" if is_on else "no", ",".join(map(str, lacking)) or "-") for name, is_on, lacking in found]
    listing(
        [{"feature": name, "enabled": is_on, "unsupported_by": lacking} for name, is_on, lacking in found],
        lambda: print_table(("FEATURE", "ENABLED", "UNSUPPORTED-BY"), rows),
    )


@command.command("enable")
@click.argument("feature", type=click.Choice(FEATURES))
@bootstrap_option
@click.option("--dry-run", is_flag=True, help="Only check that every registered broker supports the feature.")
@click.option("--force", is_flag=True, help="Do not ask for confirmation.")
def enable(feature: str, bootstrap_server: str, dry_run: bool, force: bool) -> None:
    """Enable a feature for the whole cluster.

    kafka4 adds share groups, the consumer protocol and the API versions of Kafka 4; connected clients reconnect once.
    tiered-storage allows topics with remote.storage.enable; every broker must have a remote store.

    This needs no restart. It cannot be undone: afterwards, Apache Kafka 3.9 and Odradek releases without the feature
    refuse to start in this cluster.
    """
    with cluster(bootstrap_server) as client:
        responses = features_by_broker(client)
        if any(_enabled(responses, feature)):
            say(f"{feature} is already enabled.", feature=feature, enabled=True)
            return
        if lacking := _lacking(responses, feature):
            raise CommandError(lacking_message(lacking, feature))
        check_code(*enable_feature(client, feature, validate_only=True))
        warn(f"{feature} {_NO_WAY_BACK}")
        if feature == KAFKA4 and len(responses) < _DEFAULT_STATE_REPLICAS:
            warn(_FEW_BROKERS)
        if dry_run:
            say(f"{feature} can be enabled.", feature=feature, enabled=False)
            return
        if not force:
            _confirm(feature)
        check_code(*enable_feature(client, feature))
        timeout_ms = client.request_timeout_ms
        if not wait_until(lambda: all(_enabled(features_by_broker(client), feature)), SystemClock(), timeout_ms):
            warn(f"some brokers have not applied {feature} yet; check their connection to ZooKeeper")
    say(f"Enabled {feature}.", feature=feature, enabled=True)


def _confirm(feature: str) -> None:
    try:
        click.confirm(f"Enable {feature}?", abort=True, err=True)
    except click.Abort:
        raise CommandError(f"{feature} was not enabled; use --force to skip the confirmation", exit_code=130) from None


def _enabled(responses: dict[int, Features], feature: str) -> list[bool]:
    return [feature in each.enabled for each in responses.values()]


def _lacking(responses: dict[int, Features], feature: str) -> list[int]:
    return [broker for broker, each in responses.items() if feature not in each.supported]
