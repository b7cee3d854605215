"""``odradek log give-up``: damaged offsets without a good copy are dropped, so that consumers can go on."""

from __future__ import annotations

import re

import click

from odradek.cli._connection.client import bootstrap_option, cluster
from odradek.cli._connection.lost_responses import is_outcome_unknown
from odradek.cli._replicas.reassignments import current_replicas
from odradek.cli._terminal.output import note, rows
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol._replica_tags import GivenUp, GiveUp, carried, tags_of
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import DeleteRecordsRequest

_TIMEOUT_MS = 600_000


@click.command("give-up")
@click.argument("partition", metavar="TOPIC:PARTITION")
@bootstrap_option
@click.option("--force", is_flag=True, help="Also while a replica or the remote store cannot be reached.")
def command(partition: str, bootstrap_server: str, force: bool) -> None:
    """Give up the damaged offsets of a partition that no replica has intact, so that consumers can continue.

    Their records are lost; the damaged bytes are kept in .salvaged files. Whatever another copy has is repaired
    instead. Requires Delete on the topic.
    """
    match = re.fullmatch(r"([^:]+):([0-9]{1,9})", partition)
    if match is None:
        raise CommandError(f"{partition!r} is not TOPIC:PARTITION", exit_code=2)
    tp = TopicPartition(match[1], int(match[2]))
    request = DeleteRecordsRequest(
        unknown_tags=tags_of(GiveUp(topic=tp.topic, partition=tp.partition, is_forced=force))
    )
    with cluster(bootstrap_server) as client:
        current_replicas(client, [tp])  # names one that does not exist
        outcome = carried(client.call_leader(*tp, request, _TIMEOUT_MS), GivenUp)
    if outcome is None:
        raise CommandError(f"the leader of {tp} is Apache Kafka or an earlier release, which cannot give offsets up")
    if outcome.offsets:
        found = [[*tp, each.start, each.end - 1] for each in outcome.offsets]
        rows(["TOPIC", "PARTITION", "FIRST-OFFSET", "LAST-OFFSET"], found)
    if outcome.error_code == ErrorCode.REPLICA_NOT_AVAILABLE:
        raise CommandError(f"{tp}: {outcome.error_message}; bring that copy back, or give it up too with --force")
    if outcome.error_code:
        raise CommandError(f"{tp}: {describe(outcome.error_code, outcome.error_message or None)}")
    if is_outcome_unknown():
        note(f"This report may lack offsets that were given up; see the log of the leader of {tp}.")
    elif not outcome.offsets:
        note(f"Nothing was given up: the leader of {tp} has no damage, or has repaired it.")
