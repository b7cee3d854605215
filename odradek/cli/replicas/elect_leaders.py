"""``odradek elect-leaders``: preferred replicas lead again, or replicas outside the ISR where nothing else is left."""

from __future__ import annotations

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.lost_responses import is_outcome_unknown
from odradek.cli.replicas.reassignment_files import names, read_partitions
from odradek.cli.terminal.option_types import MAX_TIMEOUT_MS, Milliseconds
from odradek.cli.terminal.output import say
from odradek.client.admin.replicas import ELECTIONS, elect_leaders
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode


@click.command("elect-leaders")
@bootstrap_option
@click.option(
    "--type",
    "kind",
    type=click.Choice(list(ELECTIONS)),
    default="preferred",
    show_default=True,
    help="The kind of election.",
)
@click.option("--topic", help="Elect leaders for all partitions of this topic, or only for --partition.")
@click.option("--partition", "-p", type=click.IntRange(0), help="One partition of --topic.")
@click.option(
    "--path-to-json",
    metavar="FILE",
    help='Read the partitions from a JSON file: {"partitions": [{"topic": "t", "partition": 0}]}',
)
@click.option("--all", "all_partitions", is_flag=True, help="Elect leaders for all partitions in the cluster.")
@click.option(
    "--timeout-ms",
    default=30_000,
    show_default=True,
    type=Milliseconds(1, MAX_TIMEOUT_MS),
    help="How long the controller may take for the elections.",
)
def command(
    bootstrap_server: str,
    kind: str,
    topic: str | None,
    partition: int | None,
    path_to_json: str | None,
    all_partitions: bool,
    timeout_ms: int,
) -> None:
    """Elect partition leaders.

    A preferred election makes the first replica the leader if it is in sync. An unclean election gives a leaderless
    partition an out-of-sync replica as its leader, and loses the records that this replica lacks.
    """
    if sum([topic is not None, path_to_json is not None, all_partitions]) != 1:
        raise CommandError("specify exactly one of --topic, --path-to-json and --all", exit_code=2)
    if partition is not None and topic is None:
        raise CommandError("--partition needs --topic", exit_code=2)
    wanted: list[TopicPartition] | None = None if path_to_json is None else read_partitions(path_to_json)
    with cluster(bootstrap_server) as client:
        if topic is not None:
            numbers = client.topic(topic).partitions if partition is None else [partition]
            wanted = [TopicPartition(topic, number) for number in numbers]
        results = elect_leaders(client, wanted, kind, timeout_ms)
    elected, unneeded, failed = [], [], []
    for tp, (code, message) in results.items():
        if code == ErrorCode.ELECTION_NOT_NEEDED:
            unneeded.append(tp)
        elif code:
            failed.append(f"{tp}: {describe(code, message)}")
        else:
            elected.append(tp)
    if elected:
        say(f"Elected {kind} leaders of {names(elected)}.", type=kind, elected=list(map(str, elected)))
    nothing = "No further election was needed" if is_outcome_unknown() else "No election was needed"
    if unneeded:
        say(f"{nothing} for {names(unneeded)}.", type=kind, unneeded=list(map(str, unneeded)))
    if not elected and not unneeded and not failed:
        say(f"{nothing}.", type=kind, elected=[])
    if failed:
        raise CommandError("; ".join(sorted(failed)))
