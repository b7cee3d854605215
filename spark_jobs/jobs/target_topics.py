"""Creates the topics that a job writes to."""

from __future__ import annotations

from collections.abc import Mapping

import click

from odradek.client.admin.topics import BROKER_DEFAULT, create_topic
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.reporting.plurals import counted
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.options.connection import open_cluster

_TIMEOUT_MS = 60_000


def ensure_topics(server: Mapping[str, str], wanted: Mapping[str, int], configs: Mapping[str, str]) -> dict[str, int]:
    """Create the missing topics with the wanted partition counts, and return the counts of those that existed.

    Raises click.ClickException.
    """
    try:
        with open_cluster(server) as client:
            known = client.metadata(wanted).topics
            existing = {name: len(each.partitions) for name, each in known.items() if each.partitions}
            for name in sorted(wanted.keys() - existing.keys()):
                _create(client, name, wanted[name], configs)
    except (ApiError, OSError) as error:
        raise click.ClickException(f"cannot prepare the topics {', '.join(sorted(wanted))}: {error}") from None
    return existing


def _create(client: ClusterClient, name: str, partitions: int, configs: Mapping[str, str]) -> None:
    if create_topic(client, name, partitions, configs=configs.items(), exist_ok=True, timeout_ms=_TIMEOUT_MS):
        count = [] if partitions == BROKER_DEFAULT else [counted(partitions, "partition")]
        say(", ".join([f"created topic {name}", *count, *map("=".join, configs.items())]))
