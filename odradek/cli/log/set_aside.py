"""``odradek log set-aside``: the `.salvaged` files of running brokers."""

from __future__ import annotations

from collections.abc import Sequence

import click
from rich.filesize import decimal

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.presence import no_topics
from odradek.cli.replicas.log_dirs import TIMEOUT_MS, chosen_brokers
from odradek.cli.terminal.output import note, rows, warn
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.messages.describe_log_dirs import (
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    SetAsideFile,
)
from odradek.timer.plurals import counted


@click.command("set-aside")
@bootstrap_option
@click.option("--broker-list", metavar="0,1,2", help="Only the brokers with these ids.")
@click.option("--topic", "topics", multiple=True, help="Only replicas of this topic; may be repeated.")
@click.option("--remove", is_flag=True, help="Delete the files. They may be the last copies of their records.")
def command(bootstrap_server: str, broker_list: str | None, topics: tuple[str, ...], remove: bool) -> None:
    """List the .salvaged files, in which replicas keep records that they have not got back, or remove them.

    Requires Describe on the cluster, and Alter with --remove.
    """
    found: list[tuple[int, SetAsideFile]] = []
    with cluster(bootstrap_server) as client:
        metadata = client.metadata(list(topics) or None)
        if missing := [name for name in topics if name not in metadata.topics or metadata.topics[name].error]:
            raise CommandError(no_topics(missing))
        hosts = {n for topic in metadata.topics.values() for p in topic.partitions.values() for n in p.replicas}
        unlisted = [] if broker_list else [f"broker {each}" for each in sorted(hosts - metadata.brokers.keys())]
        try:
            for broker in chosen_brokers(client, broker_list):
                answer = _ask(client, broker)
                unlisted += [f"{each.log_dir} of broker {broker}" for each in answer.results if each.error_code]
                files = [each for each in answer.set_aside if not topics or each.topic in topics]
                if remove and files:
                    left = {each.path for each in _ask(client, broker, files).set_aside}
                    files = [each for each in files if each.path not in left]
                found += [(broker, each) for each in files]
        finally:
            if found:
                table = [[each.topic, each.partition, broker, each.size, each.path] for broker, each in found]
                rows(["TOPIC", "PARTITION", "BROKER", "BYTES", "FILE"], table)
    if unlisted:
        warn(f"the files of these cannot be reached: {', '.join(unlisted)}")
    total = f"{counted(len(found), 'file')} of {decimal(sum(each.size for _, each in found))}"
    note("Nothing is set aside." if not found else f"Removed {total}." if remove else f"Set aside: {total}.")


def _ask(client: ClusterClient, broker: int, unwanted: Sequence[SetAsideFile] = ()) -> DescribeLogDirsResponse:
    request = DescribeLogDirsRequest(topics=[], include_damage=True, remove_set_aside=list(unwanted))
    response: DescribeLogDirsResponse = client.call_broker(broker, request, TIMEOUT_MS)
    check_code(response.error_code, None, f"the log directories of broker {broker}")
    return response
